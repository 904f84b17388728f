/**
 * Checks read-your-writes consistency: a connection sees its own writes unless another client has
 * written since. The guarantee applies only if there was no recent fault, the connection uses R + W
 * > N and 2W > N, the key has no hints, and no earlier write to it ended as uncertain.
 */
import { operationsIn } from './dots.ts';
import { changedBy, shown } from './requests.ts';
import type { History, Referee, Running } from './running.ts';
import { roleOf } from './workload.ts';

/** Time after a fault for failure detectors and links to recover and delayed frames to arrive. */
const settlingMs = 3000;

export class OrderJudge {
  readonly #referee: Referee;
  readonly #history: History;

  constructor(referee: Referee, history: History) {
    this.#referee = referee;
    this.#history = history;
  }

  /** Checks `text`, the value that a read of `key` returned. */
  judgeRead(read: Running, key: string, text: string | undefined): void {
    const changes = this.#history.changesOf(key);
    const own = changes.filter((change) => this.#isEarlier(change, read));
    const last = own.at(-1);
    if (last === undefined || !this.#isSettled(key, last, changes)) return;
    const { id } = read.operation;
    const lack = this.#lack(key, { read, own, last, changes, text });
    this.#referee.mark(lack === undefined ? 'own writes read' : 'own writes missed');
    if (lack !== undefined) {
      this.#referee.complain(
        'order',
        `#${id} returned ${shown(text)}, which does not reflect ${lack}`,
      );
    }
  }

  /** Checks that the INCR replies on one connection increase. */
  judgeCount(running: Running): void {
    const { key, id } = running.operation;
    const changes = this.#history.changesOf(key);
    const last = changes.filter((change) => this.#isEarlier(change, running)).at(-1);
    if (last === undefined || !this.#isSettled(key, last, changes)) return;
    if (Number(running.reply) <= Number(last.reply)) {
      this.#referee.complain('order', `#${id} returned ${running.reply} after ${last.reply}`);
    }
  }

  #isEarlier(change: Running, than: Running): boolean {
    return change.connection === than.connection && change.operation.id < than.operation.id;
  }

  #isSettled(key: string, last: Running, changes: readonly Running[]): boolean {
    const { r, w, tracks, begunAtMs, state } = last;
    const { ring, copies, calmSinceMs, layouts } = this.#referee;
    const n = layouts.mostN;
    return (
      state === 'acknowledged' &&
      !tracks &&
      r + w > n &&
      2 * w > n &&
      !this.#history.anyFlush &&
      !this.#history.anyRobbed &&
      calmSinceMs() + settlingMs < begunAtMs &&
      ring.isWhole &&
      changes.every((change) => {
        return change.state !== 'uncertain' && 2 * change.w > n && !change.tracks;
      }) &&
      copies.hintHolders(key).length === 0 &&
      last.hinted.length === 0
    );
  }

  /** True if the written value may have expired. Commands such as APPEND keep an existing TTL. */
  #mayHaveExpired({ operation }: Running): boolean {
    const { ledger, ring } = this.#referee;
    const soonMs = ring.time.wallMs + ring.clockErrorMs;
    return ledger
      .historyOf(operation.key)
      .of(operation.id)
      .some(({ expireAtMs }) => {
        return expireAtMs > 0 && expireAtMs <= soonMs;
      });
  }

  /** Describes a write of this connection that is missing from the value read, if there is one. */
  #lack(
    key: string,
    seen: {
      readonly read: Running;
      readonly own: readonly Running[];
      readonly last: Running;
      readonly changes: readonly Running[];
      readonly text: string | undefined;
    },
  ): string | undefined {
    const { own, last, text = '' } = seen;
    const has = operationsIn(text);
    const role = roleOf(key);
    if (role === 'counter') {
      return Number(text) >= Number(last.reply) ? undefined : `the count ${last.reply}`;
    }
    if (role === 'log') {
      const missing = own.find(({ state, operation }) => {
        return state === 'acknowledged' && !has.includes(operation.id);
      });
      return missing === undefined ? undefined : `#${missing.operation.id}`;
    }
    const { kind, id } = last.operation;
    const isBesides = (other: Running): boolean => {
      return (
        other.connection !== last.connection &&
        other.state !== 'refused' &&
        other.endedAtMs >= last.begunAtMs
      );
    };
    if (seen.changes.some(isBesides)) return undefined;
    if (kind === 'del' || kind === 'getdel') {
      return text === '' ? undefined : `the delete #${id}`;
    }
    const writes = ['set', 'setnx', 'append', 'mset', 'msetnx', 'setrange', 'exchange'];
    if (!writes.includes(kind) || !changedBy(last.operation).includes(key)) return undefined;
    return has.includes(id) || this.#mayHaveExpired(last) ? undefined : `#${id}`;
  }
}
