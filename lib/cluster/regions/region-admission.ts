/** Adds a new region to the table: the newcomer asks, and the oldest region decides. */

import { withoutPrefix } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { Worker } from '../../base/runtime/worker.ts';
import type { Identity } from '../membership/identity.ts';
import { isTransientError, type PeerAddress } from '../transport/transport.ts';
import {
  decodeJoin,
  decodeTable,
  encodeJoin,
  encodeOrigin,
  encodeTable,
  type JoinRequest,
  linkKinds,
} from './link-messages.ts';
import type { LinkNetwork } from './link-network.ts';
import type { RegionState } from './region-state.ts';
import { currentRegions, freeNumber, maxRegions, type Region } from './table-core.ts';

export interface RegionAdmissionDeps {
  readonly system: System;
  readonly network: LinkNetwork;
  readonly state: RegionState;
  readonly name: string;
  readonly ringTag: Buffer;
  identity(): Identity;
  /** The region ports of the members. */
  addresses(): readonly PeerAddress[];
  /** Why this ring cannot be linked to another now, or undefined if it can. */
  obstacle(): string | undefined;
}

const joinPeriodMs = 250;
const joinTimeoutMs = 5000;

export class RegionAdmission {
  /** Why this region has not been admitted yet. */
  lastRefusal = '';
  readonly #deps: RegionAdmissionDeps;
  readonly #worker: Worker;

  constructor(deps: RegionAdmissionDeps) {
    this.#deps = deps;
    this.#worker = new Worker(deps.system, 'region-join', () => this.#join());
  }

  start(): void {
    const { identity, network, state } = this.#deps;
    network.transport.handle(linkKinds.describe, () => encodeOrigin(identity()));
    network.transport.handle(linkKinds.join, ({ body }) => {
      this.#admit(decodeJoin(body));
      return encodeTable(state.table);
    });
    if (!state.isFilled) this.#worker.runEvery(joinPeriodMs);
  }

  stop(): Promise<void> {
    return this.#worker.stop();
  }

  /** Any other region replies with its table, which names the oldest one. */
  async #join(): Promise<void> {
    const { addresses, name, network, obstacle, ringTag, state, system } = this.#deps;
    if (state.own !== undefined) return this.#worker.suspend();
    const peers = network.connectedAmong([...(state.others[0]?.addresses ?? network.seeds)]);
    const peer = peers[system.random.below(Math.max(1, peers.length))];
    const problem = obstacle();
    if (peer === undefined || problem !== undefined) {
      this.lastRefusal = problem ?? 'no other region is reachable';
      return;
    }
    const body = encodeJoin({ ringTag, id: state.selfId, name, addresses: addresses() });
    try {
      const reply = network.transport.call(peer, linkKinds.join, body, joinTimeoutMs);
      state.merge({ table: await reply.then(decodeTable) });
      this.lastRefusal = '';
    } catch (error) {
      if (!isTransientError(error)) throw error;
      const reason = error.message.startsWith('ERR ')
        ? withoutPrefix(error.message)
        : error.message;
      if (reason !== this.lastRefusal)
        system.log.warning('this region cannot join yet', { reason });
      this.lastRefusal = reason;
    }
  }

  #admit({ ringTag, id, name, addresses }: JoinRequest): void {
    const { state } = this.#deps;
    if (!ringTag.equals(this.#deps.ringTag))
      throw new RedisError('ERR the seed belongs to a ring with another ring key');
    if (state.own?.isRemoved === true)
      throw new RedisError("ERR the seed's region has been removed");
    if (!state.isOldest || state.table.some((region) => region.id === id)) return;
    const problem = this.#deps.obstacle();
    if (problem !== undefined) throw new RedisError(`ERR in ${this.#deps.name}, ${problem}`);
    const nowMs = state.nowMs();
    const table = state.table.length > 0 ? state.table : [this.#firstEntry(nowMs)];
    if (currentRegions(table).some((region) => region.name === name))
      throw new RedisError(`ERR there is already a region named ${name}; remove it first`);
    const number = freeNumber(table);
    if (number === undefined)
      throw new RedisError(`ERR at most ${maxRegions} regions can be linked`);
    // It must rank behind all others, even if one of them was admitted by a faster clock.
    const admittedAtMs = Math.max(nowMs, ...table.map((region) => region.admittedAtMs + 1));
    const entry = { id, name, number, admittedAtMs, isRemoved: false, addresses, addressesAtMs: 1 };
    state.merge({ table: [...table, entry] });
  }

  #firstEntry(addressesAtMs: number): Region {
    const { addresses, name, state } = this.#deps;
    const entry = { id: state.selfId, name, number: 0, admittedAtMs: 0, isRemoved: false };
    return { ...entry, addresses: addresses(), addressesAtMs };
  }
}
