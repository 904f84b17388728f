/**
 * Describes the ring in Sentinel's terms. Fields that have no equivalent here are constants, because
 * typed clients and exporters fail if they are missing.
 */

import { encodeLossless } from '../../base/lossless-utf8.ts';
import type { SentinelMember, SentinelView } from '../../cluster/sentinel/master-election.ts';
import { MapReply } from '../../redis/resp/reply.ts';
import type { InfoFields } from '../core/deps.ts';
import type { Session } from '../session/session.ts';
import type { Settings } from '../settings/settings.ts';
import {
  type AddressResolver,
  addressResolver,
  formatAddress,
  masterNames,
  type SentinelRole,
} from './sentinel-addresses.ts';

const downFlags = {
  master: 's_down,o_down,master,disconnected',
  slave: 's_down,slave,disconnected',
  sentinel: 's_down,sentinel,disconnected',
} as const;

export class SentinelRecords {
  readonly #view: SentinelView;
  readonly #settings: Settings;
  readonly #addressOf: AddressResolver;
  readonly #replicas: readonly SentinelMember[];
  readonly #otherSentinels: readonly SentinelMember[];

  constructor(view: SentinelView, settings: Settings, session: Session) {
    this.#view = view;
    this.#settings = settings;
    this.#addressOf = addressResolver(settings, session);
    this.#replicas = view.members.filter((member) => member !== view.master);
    this.#otherSentinels = view.members.filter(
      (member) => !member.isSelf && this.#addressOf(member, 'sentinel').port > 0,
    );
  }

  master(name: string, master: SentinelMember): MapReply {
    return this.#record(name, master, 'master', [
      ['info-refresh', 0],
      ['role-reported', 'master'],
      ['role-reported-time', 0],
      ['config-epoch', this.#view.epoch],
      ['num-slaves', this.#replicas.length],
      ['num-other-sentinels', this.#otherSentinels.length],
      ['quorum', 1],
      ['failover-timeout', 0],
      ['parallel-syncs', 1],
    ]);
  }

  replicas(): readonly MapReply[] {
    const master = this.#view.master && this.#addressOf(this.#view.master, 'master');
    return this.#replicas.map((member) =>
      this.#record(formatAddress(this.#addressOf(member, 'slave')), member, 'slave', [
        ['info-refresh', 0],
        ['role-reported', 'slave'],
        ['role-reported-time', 0],
        ['master-link-down-time', 0],
        ['master-link-status', member.isAvailable ? 'ok' : 'err'],
        ['master-host', master?.host ?? '?'],
        ['master-port', master?.port ?? 0],
        ['slave-priority', member.ports === undefined ? 0 : 100],
        ['slave-repl-offset', 0],
        ['replica-announced', 1],
      ]),
    );
  }

  sentinels(): readonly MapReply[] {
    return this.#otherSentinels.map((member) =>
      this.#record(member.id, member, 'sentinel', [
        ['last-hello-message', 0],
        ['voted-leader', '?'],
        ['voted-leader-epoch', 0],
      ]),
    );
  }

  /** The `sentinel` section of INFO. */
  infoFields(): InfoFields {
    const { master } = this.#view;
    const names = masterNames(this.#settings);
    const { host, port } = master ? this.#addressOf(master, 'master') : { host: '?', port: 0 };
    const state =
      `status=${master?.isAvailable ? 'ok' : 'odown'},address=${host}:${port},` +
      `slaves=${this.#replicas.length},sentinels=${this.#otherSentinels.length + 1}`;
    return [
      ['sentinel_masters', names.length],
      ['sentinel_tilt', 0],
      ['sentinel_running_scripts', 0],
      ['sentinel_scripts_queue_length', 0],
      ...names.map((name, at) => [`master${at}`, `name=${name},${state}`] as const),
    ];
  }

  #record(name: string, member: SentinelMember, role: SentinelRole, rest: InfoFields): MapReply {
    const { host, port } = this.#addressOf(member, role);
    const fields: InfoFields = [
      ['name', name],
      ['ip', host],
      ['port', port],
      ['runid', member.id],
      ['flags', member.isAvailable ? role : downFlags[role]],
      ['link-pending-commands', 0],
      ['link-refcount', 1],
      ['last-ping-sent', 0],
      ['last-ok-ping-reply', 0],
      ['last-ping-reply', 0],
      ['down-after-milliseconds', this.#settings.number('peer-silence-ms')],
      ...rest,
    ];
    return new MapReply(fields.map(([field, value]) => [field, encodeLossless(String(value))]));
  }
}
