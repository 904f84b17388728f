/**
 * Chains the speculative runs of a batch. Once one transaction misses a key, the later ones in that
 * tick cannot produce valid results. They still run, on top of the speculative changes, to discover
 * which keys they will need after their predecessors commit. Twenty workers that each want the next
 * job in a queue thus request twenty different jobs.
 */
import type { RecordKey } from '../../storage/records/place.ts';
import type { OpenStagedRecord, StagedRecord } from '../../storage/replica/draft.ts';
import type { UnitView } from './unit-view.ts';

export class VoidRuns {
  readonly #views: UnitView[] = [];
  readonly #open: OpenStagedRecord;
  readonly #known: OpenStagedRecord;

  /** `open` opens any key in memory. `known` opens only keys that were read from a quorum. */
  constructor(open: OpenStagedRecord, known: OpenStagedRecord) {
    this.#open = open;
    this.#known = known;
  }

  /**
   * Opens a record for execution. After the first speculative run, every key is reported as
   * missing.
   */
  readonly open: OpenStagedRecord = (place, flushedBy) => {
    if (this.#views.length === 0) return this.#known(place, flushedBy);
    // The element's key was opened first, so this run is already speculative.
    return place.isElement ? this.guess(place) : undefined;
  };

  /** Returns a record as earlier speculative runs left it, or else the local copy. */
  readonly guess: OpenStagedRecord = (place) => this.#left(place) ?? this.#open(place);

  #left(place: RecordKey): StagedRecord | undefined {
    for (const view of this.#views.toReversed()) {
      const draft = view.opened(place);
      if (draft !== undefined) return draft;
    }
    return undefined;
  }

  keep(view: UnitView): void {
    this.#views.push(view);
  }

  /** Reverts all speculative changes. Must be called in the same tick. */
  revert(): void {
    for (const view of this.#views.reverse()) view.revert(0);
  }
}
