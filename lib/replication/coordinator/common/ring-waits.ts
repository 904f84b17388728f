/**
 * Delays a write, before it reads or executes, until the ring is ready. After a node joins, W may
 * be unreachable until that node is up. After a layout is retired, members may disagree on who
 * coordinates read-modify-writes. Both states last for a ping or two. A write that times out here
 * has definitely not been applied.
 */
import type { RedisError } from '../../../base/errors.ts';
import { Deferred, type MaybePromise } from '../../../base/later.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { RecordKey } from '../../../storage/records/place.ts';
import type { OperationCounts } from './operation-counts.ts';
import type { OperationSettings } from './parts.ts';
import { tooFew } from './unanswered.ts';

/** The timeout state of a waiting operation. */
export interface WaitLimit {
  /**
   * True once the client has been told that the operation was not applied. It must not run after
   * that.
   */
  isOver: boolean;
  /** Resolves on timeout. Created only when something waits for it. */
  over: Deferred<void> | undefined;
}

export class RingWaits {
  readonly #parts: {
    readonly counts: OperationCounts;
    readonly ring: RingView;
    readonly settings: () => OperationSettings;
  };

  constructor(parts: {
    readonly counts: OperationCounts;
    readonly ring: RingView;
    readonly settings: () => OperationSettings;
  }) {
    this.#parts = parts;
  }

  /**
   * Returns false if W replicas are reachable, and true if they may be once newly joined nodes are
   * up. Throws otherwise.
   */
  mustWait(place: RecordKey, w: number): boolean {
    const { ring, counts } = this.#parts;
    const shortage = this.#shortage(place, w);
    if (shortage === undefined) return false;
    if (ring.awaitsNewcomers) return true;
    counts.writeFailures += 1;
    throw shortage;
  }

  /**
   * Resolves on timeout, or once W replicas are reachable and no live member coordinates under a
   * layout older than `version`. Resolves in the same tick as the change, so that no later write
   * can overtake.
   */
  untilReady(place: RecordKey, w: number, version: number, limit: WaitLimit): MaybePromise<void> {
    const { ring } = this.#parts;
    if (limit.isOver || !(this.mustWait(place, w) || ring.isDisputedFor(version))) return undefined;
    const changed = new Deferred<void>();
    const goOn = (): void => changed.resolve();
    limit.over ??= new Deferred();
    limit.over.listen(goOn, goOn);
    ring.nextChange().listen(goOn, goOn);
    return changed.then(() => this.untilReady(place, w, version, limit));
  }

  /** Returns the error for the client if fewer than W replicas are reachable. */
  #shortage({ slot }: RecordKey, w: number): RedisError | undefined {
    const { ring, settings } = this.#parts;
    for (const owners of ring.ownerSets(slot)) {
      const needed = Math.min(w, owners.length);
      const up = ring.countWritable(owners);
      if (up >= needed) continue;
      const away = owners.filter((owner) => !ring.acceptsWrites(owner));
      const standIns = new Set(
        settings().strict ? [] : away.flatMap((owner) => ring.hintHoldersOf(slot, owner)),
      );
      const usable = [...standIns].filter((member) => ring.acceptsWrites(member)).length;
      const reachable = up + Math.min(usable, away.length);
      if (reachable >= needed) continue;
      return tooFew(needed, reachable);
    }
    return undefined;
  }
}
