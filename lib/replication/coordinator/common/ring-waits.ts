/**
 * What a write waits for before it reads or decides anything: that W can be reached, where a node
 * that has just been let in is still coming up; and that no two nodes name different coordinators
 * of read-modify-writes, where a layout has just been given up. Both last for a ping or two. A
 * write that waits longer than its client has certainly not happened.
 */
import type { RedisError } from '../../../base/errors.ts';
import { Deferred, type Later } from '../../../base/later.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { Place } from '../../../storage/records/place.ts';
import type { OperationCounts } from './operation-counts.ts';
import type { OperationSettings } from './parts.ts';
import { tooFew } from './unanswered.ts';

/** How long it is worth waiting for an operation. */
export interface WaitLimit {
  /** Its client has been told that it did not happen, so it must not. */
  isOver: boolean;
  /** Settles then, if there is a wait for it. */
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
   * Refuses what cannot be held by W. True: it can be once the nodes that have just been let in
   * have come up.
   */
  mustWait(place: Place, w: number): boolean {
    const { ring, counts } = this.#parts;
    const shortage = this.#shortage(place, w);
    if (shortage === undefined) return false;
    if (ring.awaitsNewcomers) return true;
    counts.writeFailures += 1;
    throw shortage;
  }

  /**
   * Settles once W can be reached and no member that is there coordinates by a layout before this
   * one, or the time is over. That is in the very turn of the change, so no later write overtakes.
   */
  untilReady(place: Place, w: number, version: number, limit: WaitLimit): Later<void> {
    const { ring } = this.#parts;
    if (limit.isOver || !(this.mustWait(place, w) || ring.isDisputedFor(version))) return undefined;
    const changed = new Deferred<void>();
    const goOn = (): void => changed.settle();
    limit.over ??= new Deferred();
    limit.over.listen(goOn, goOn);
    ring.nextChange().listen(goOn, goOn);
    return changed.then(() => this.untilReady(place, w, version, limit));
  }

  /** What the client is told if W copies are not possible. */
  #shortage({ slot }: Place, w: number): RedisError | undefined {
    const { ring, settings } = this.#parts;
    for (const owners of ring.ownerSets(slot)) {
      const needed = Math.min(w, owners.length);
      const up = ring.countTaking(owners);
      if (up >= needed) continue;
      const away = owners.filter((owner) => !ring.takesWrites(owner));
      const standIns = new Set(
        settings().strict ? [] : away.flatMap((owner) => ring.standInsOf(slot, owner)),
      );
      const usable = [...standIns].filter((member) => ring.takesWrites(member)).length;
      const reachable = up + Math.min(usable, away.length);
      if (reachable >= needed) continue;
      return tooFew(needed, reachable);
    }
    return undefined;
  }
}
