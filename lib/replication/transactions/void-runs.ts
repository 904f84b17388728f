/**
 * Units that run one after another in one turn, and the first of them that lacks a key. Those
 * behind it cannot be right any more. They run all the same, on what the void runs have left, to
 * learn which keys they need once those before them have happened: twenty workers that each want
 * the next job of a queue name twenty jobs, and not the same one.
 */
import type { Place } from '../../storage/records/place.ts';
import type { Draft, OpenDraft } from '../../storage/replica/draft.ts';
import type { UnitView } from './unit-view.ts';

export class VoidRuns {
  readonly #views: UnitView[] = [];
  readonly #open: OpenDraft;
  readonly #known: OpenDraft;

  /** `open`: any key that is in memory; `known`: those of which a quorum has been read. */
  constructor(open: OpenDraft, known: OpenDraft) {
    this.#open = open;
    this.#known = known;
  }

  /** What a unit may decide on. */
  readonly open: OpenDraft = (place, flushedBy) => {
    if (this.#views.length === 0) return this.#known(place, flushedBy);
    // Its key was opened before.
    return place.isElement ? this.guess(place) : undefined;
  };

  /** See `Ground`. */
  readonly guess: OpenDraft = (place) => this.#left(place) ?? this.#open(place);

  #left(place: Place): Draft | undefined {
    for (const view of this.#views.toReversed()) {
      const draft = view.opened(place);
      if (draft !== undefined) return draft;
    }
    return undefined;
  }

  keep(view: UnitView): void {
    this.#views.push(view);
  }

  /** Call it in the same turn. */
  revert(): void {
    for (const view of this.#views.reverse()) view.revert(0);
  }
}
