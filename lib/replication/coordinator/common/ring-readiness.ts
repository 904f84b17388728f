/**
 * Delays a write, before it reads or executes, until the ring is ready. After a node joins, W may
 * be unreachable until that node is up. After a layout is retired, members may disagree on who
 * coordinates read-modify-writes. Both states last for a ping or two. A write that times out here
 * has definitely not been applied.
 */
import type { RedisError } from '../../../base/errors.ts';
import { Deferred, type MaybePromise } from '../../../base/maybe-promise.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { OperationSettings } from './deps.ts';
import type { OperationCounts } from './operation-counts.ts';
import { tooFewReplicasError } from './quorum-errors.ts';

/** The timeout state of a waiting operation. */
export interface WaitDeadline {
  /**
   * True once the client has been told that the operation was not applied. It must not run after
   * that.
   */
  isExpired: boolean;
  /** Resolves on timeout. Created only when something waits for it. */
  expired: Deferred<void> | undefined;
}

export class RingReadiness {
  readonly #deps: {
    readonly counts: OperationCounts;
    readonly ring: RingView;
    readonly settings: () => OperationSettings;
  };

  constructor(deps: {
    readonly counts: OperationCounts;
    readonly ring: RingView;
    readonly settings: () => OperationSettings;
  }) {
    this.#deps = deps;
  }

  /**
   * Returns false if W replicas are reachable, and true if they may be once newly joined nodes are
   * up. Throws otherwise.
   */
  mustWait(recordKey: RecordKey, w: number): boolean {
    const { ring, counts } = this.#deps;
    const error = this.#quorumError(recordKey, w);
    if (error === undefined) return false;
    if (ring.awaitsNewcomers) return true;
    counts.writeFailures += 1;
    throw error;
  }

  /**
   * Resolves on timeout, or once W replicas are reachable and no live member coordinates under a
   * layout older than `version`. Resolves in the same tick as the change, so that no later write
   * can overtake.
   */
  untilReady(
    recordKey: RecordKey,
    w: number,
    version: number,
    limit: WaitDeadline,
  ): MaybePromise<void> {
    const { ring } = this.#deps;
    if (limit.isExpired || !(this.mustWait(recordKey, w) || ring.isDisputedFor(version)))
      return undefined;
    const changed = new Deferred<void>();
    const wake = (): void => changed.resolve();
    limit.expired ??= new Deferred();
    limit.expired.listen(wake, wake);
    ring.nextChange().listen(wake, wake);
    return changed.then(() => this.untilReady(recordKey, w, version, limit));
  }

  /** Returns the error for the client if fewer than W replicas are reachable. */
  #quorumError({ slot }: RecordKey, w: number): RedisError | undefined {
    const { ring, settings } = this.#deps;
    for (const owners of ring.ownerSets(slot)) {
      const needed = Math.min(w, owners.length);
      const up = ring.countWritable(owners);
      if (up >= needed) continue;
      const unavailable = owners.filter((owner) => !ring.acceptsWrites(owner));
      const fallbacks = new Set(
        settings().strict ? [] : unavailable.flatMap((owner) => ring.hintHoldersOf(slot, owner)),
      );
      const usable = [...fallbacks].filter((member) => ring.acceptsWrites(member)).length;
      const reachable = up + Math.min(usable, unavailable.length);
      if (reachable >= needed) continue;
      return tooFewReplicasError(needed, reachable);
    }
    return undefined;
  }
}
