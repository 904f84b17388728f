/**
 * Checks read-your-writes consistency: a connection sees its own writes unless another client has
 * written since. The guarantee applies only if there was no recent fault, the connection uses R + W
 * > N and 2W > N, the key has no hints, and no earlier write to it ended as uncertain.
 */

import type { CheckerContext, OperationHistory } from './checker-context.ts';
import type { TrackedOperation } from './checker-deps.ts';
import { operationIdsIn } from './key-history.ts';
import { formatReply, keysChangedBy } from './requests.ts';
import { roleOf } from './workload.ts';

/** Time after a fault for failure detectors and links to recover and delayed frames to arrive. */
const settlingMs = 3000;

export class ReadYourWritesChecker {
  readonly #checks: CheckerContext;
  readonly #history: OperationHistory;

  constructor(checks: CheckerContext, history: OperationHistory) {
    this.#checks = checks;
    this.#history = history;
  }

  /** Checks `text`, the value that a read of `key` returned. */
  checkRead(read: TrackedOperation, key: string, text: string | undefined): void {
    const changes = this.#history.changesOf(key);
    const own = changes.filter((change) => this.#isEarlier(change, read));
    const last = own.at(-1);
    if (last === undefined || !this.#guaranteeApplies(key, last, changes)) return;
    const { id } = read.operation;
    const missingWrite = this.#findMissingWrite(key, { read, own, last, changes, text });
    this.#checks.mark(missingWrite === undefined ? 'own writes read' : 'own writes missed');
    if (missingWrite !== undefined) {
      this.#checks.reportViolation(
        'order',
        `#${id} returned ${formatReply(text)}, which does not reflect ${missingWrite}`,
      );
    }
  }

  /** Checks that the INCR replies on one connection increase. */
  checkCounter(running: TrackedOperation): void {
    const { key, id } = running.operation;
    const changes = this.#history.changesOf(key);
    const last = changes.filter((change) => this.#isEarlier(change, running)).at(-1);
    if (last === undefined || !this.#guaranteeApplies(key, last, changes)) return;
    if (Number(running.reply) <= Number(last.reply)) {
      this.#checks.reportViolation('order', `#${id} returned ${running.reply} after ${last.reply}`);
    }
  }

  #isEarlier(change: TrackedOperation, than: TrackedOperation): boolean {
    return change.connection === than.connection && change.operation.id < than.operation.id;
  }

  #guaranteeApplies(
    key: string,
    last: TrackedOperation,
    changes: readonly TrackedOperation[],
  ): boolean {
    const { r, w, tracks, startedAtMs, state } = last;
    const { ring, copies, faultFreeSinceMs, layouts } = this.#checks;
    const n = layouts.maxN;
    return (
      state === 'acknowledged' &&
      !tracks &&
      r + w > n &&
      2 * w > n &&
      !this.#history.anyFlush &&
      !this.#history.anyDataLoss &&
      faultFreeSinceMs() + settlingMs < startedAtMs &&
      ring.allUp &&
      changes.every((change) => {
        return change.state !== 'uncertain' && 2 * change.w > n && !change.tracks;
      }) &&
      copies.hintHolders(key).length === 0 &&
      last.hintHolders.length === 0
    );
  }

  /** True if the written value may have expired. Commands such as APPEND keep an existing TTL. */
  #mayHaveExpired({ operation }: TrackedOperation): boolean {
    const { ledger, ring } = this.#checks;
    const soonMs = ring.time.wallMs + ring.clockErrorMs;
    return ledger
      .historyOf(operation.key)
      .writesOf(operation.id)
      .some(({ expireAtMs }) => {
        return expireAtMs > 0 && expireAtMs <= soonMs;
      });
  }

  /** Describes a write of this connection that is missing from the value read, if there is one. */
  #findMissingWrite(
    key: string,
    seen: {
      readonly read: TrackedOperation;
      readonly own: readonly TrackedOperation[];
      readonly last: TrackedOperation;
      readonly changes: readonly TrackedOperation[];
      readonly text: string | undefined;
    },
  ): string | undefined {
    const { own, last, text = '' } = seen;
    const presentIds = operationIdsIn(text);
    const role = roleOf(key);
    if (role === 'counter') {
      return Number(text) >= Number(last.reply) ? undefined : `the count ${last.reply}`;
    }
    if (role === 'log') {
      const missing = own.find(({ state, operation }) => {
        return state === 'acknowledged' && !presentIds.includes(operation.id);
      });
      return missing === undefined ? undefined : `#${missing.operation.id}`;
    }
    const { kind, id } = last.operation;
    const mayInterfere = (other: TrackedOperation): boolean => {
      return (
        other.connection !== last.connection &&
        other.state !== 'refused' &&
        other.endedAtMs >= last.startedAtMs
      );
    };
    if (seen.changes.some(mayInterfere)) return undefined;
    if (kind === 'del' || kind === 'getdel') {
      return text === '' ? undefined : `the delete #${id}`;
    }
    const writes = ['set', 'setnx', 'append', 'mset', 'msetnx', 'setrange', 'exchange'];
    if (!writes.includes(kind) || !keysChangedBy(last.operation).includes(key)) return undefined;
    return presentIds.includes(id) || this.#mayHaveExpired(last) ? undefined : `#${id}`;
  }
}
