/**
 * Checks and satisfies the prerequisites of a write: a quorum read of the key or its elements, the
 * repair of a corrupt record, and the execution of earlier writes to the key. If one is missing,
 * execution aborts before changing anything and is retried once it is available.
 */
import { RedisError, StoreError } from '../../../base/errors.ts';
import type { Deferred } from '../../../base/maybe-promise.ts';
import type { Record } from '../../../model/causal/record.ts';
import { coversDot } from '../../../model/causal/version-vector.ts';
import { holdsCollection } from '../../../model/causal/visibility.ts';
import type { CurrentRecord } from '../../../storage/records/current-record.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import { QuorumRead } from '../reads/quorum-read.ts';
import type { SharedWriteState, WritePlan } from './write-plan.ts';

/**
 * Thrown when a write to a collection executes before its elements have been read from a quorum.
 */
const lacksElements = new Error("the collection's elements must be read first");
/** Thrown when a write has a client context and the local view of a collection may be stale. */
const lacksKey = new Error('the key must be read first');
/** Thrown when an earlier write to the same key has not executed yet (`unexecuted-writes.ts`). */
const comesLater = new Error('an earlier write to the key must execute first');

export class WritePrerequisites {
  readonly #tools: SharedWriteState;
  readonly #recordKey: RecordKey;
  readonly #plan: WritePlan;
  readonly #executed: Deferred<void>;
  /** The write's position in its key's queue, or undefined if it is not queued. */
  #inLine: { readonly behind: Deferred<void> | undefined } | undefined;
  #knowsKey = false;
  /**
   * The epoch in which the elements were read. A new epoch may indicate corrupt rows, and requires
   * a new read.
   */
  #knowsElementsIn: number | undefined;
  #isMended = false;

  /** `executed` resolves once the write has executed. */
  constructor(
    tools: SharedWriteState,
    recordKey: RecordKey,
    plan: WritePlan,
    executed: Deferred<void>,
  ) {
    this.#tools = tools;
    this.#recordKey = recordKey;
    this.#plan = plan;
    this.#executed = executed;
  }

  /**
   * Throws an error for `supply` unless the write can execute now. A write that replaces a
   * collection must supersede all known elements. `remoteRecords` are the records of other owners.
   */
  check(current: CurrentRecord, remoteRecords: readonly Record[], isOwner: boolean): void {
    const records = [current.record, ...remoteRecords];
    const isBehind = isOwner && this.#lacksKey(current);
    const knowsElements = this.#knowsElementsIn === this.#tools.deps.replica.actors.epoch;
    const lacks = isBehind || (isOwner && !knowsElements && records.some(holdsCollection));
    const { unexecuted } = this.#tools;
    if (lacks || unexecuted.hasQueue(this.#recordKey)) {
      this.#inLine ??= { behind: unexecuted.enqueue(this.#recordKey, this.#executed) };
    }
    if (lacks) throw isBehind ? lacksKey : lacksElements;
    if (this.#inLine?.behind?.pending === true) throw comesLater;
  }

  /** Satisfies the prerequisite that `error` reports as missing. Rethrows any other error. */
  async supply(error: unknown, remoteRecords: readonly Record[]): Promise<void> {
    const { deps } = this.#tools;
    const r = this.#plan.r ?? deps.settings().quorum(this.#recordKey.db).r;
    if (error === comesLater) await this.#inLine?.behind;
    else if (error === lacksKey) await this.#catchUp(r);
    else if (error === lacksElements) {
      // Merge the metadata first: elements count as seen only if the local key record is a
      // collection.
      for (const record of remoteRecords) await deps.replica.merge(this.#recordKey, record);
      const { epoch } = deps.replica.actors;
      await this.#confirmElements(r);
      this.#knowsElementsIn = epoch;
    } else if (error instanceof StoreError && error.code === 'corrupt' && !this.#isMended) {
      this.#isMended = true;
      await new QuorumRead(deps, this.#recordKey, r).start();
    } else throw error;
  }

  /**
   * Reads the key from a quorum on a best-effort basis, since a write with a context does not
   * require a read.
   */
  async #catchUp(r: number): Promise<void> {
    const { deps } = this.#tools;
    this.#knowsKey = true;
    try {
      await deps.replica.merge(
        this.#recordKey,
        await new QuorumRead(deps, this.#recordKey, r).start(),
      );
    } catch (error) {
      if (!(error instanceof RedisError)) throw error;
    }
  }

  /**
   * True if the key must be read first. The context may cover a collection that this replica
   * missed, whose elements would survive the write. A collection that has expired locally may also
   * have had its TTL extended.
   */
  #lacksKey({ record }: CurrentRecord): boolean {
    const { context } = this.#plan;
    if (context === undefined || this.#knowsKey) return false;
    return holdsCollection(record) || !context.every((dot) => coversDot(record.vv, dot));
  }

  /**
   * Reads the collection's elements, since unseen elements would survive the write. If R + W <= N,
   * more than R owners are queried when available. A plain write proceeds even with fewer than R
   * responses; otherwise it would go to a fallback, which has none of the elements.
   */
  async #confirmElements(r: number): Promise<void> {
    const { elements, deps } = this.#tools;
    const { n, w } = deps.settings().quorum(this.#recordKey.db);
    for (let count = Math.max(r, n - w + 1); count > 0; count -= 1) {
      const least = Math.min(count, r);
      try {
        if (this.#plan.isPlain === true)
          await elements.confirmForOverwrite(this.#recordKey, count, least);
        else await elements.confirm(this.#recordKey, count, deps.ring.self, least);
        return;
      } catch (error) {
        const areTooFew = error instanceof RedisError && error.code !== 'not-coordinator';
        if (!areTooFew || (count <= r && this.#plan.isPlain !== true)) throw error;
      }
    }
  }
}
