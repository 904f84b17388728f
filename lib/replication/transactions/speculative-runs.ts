/**
 * Chains the speculative runs of a batch. Once one transaction misses a key, the later ones in that
 * tick cannot produce valid results. They still run, on top of the speculative changes, to discover
 * which keys they will need after their predecessors commit. Twenty workers that each want the next
 * job in a queue thus request twenty different jobs.
 */
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { OpenStagedRecord, StagedRecord } from '../../storage/replica/staged-record.ts';
import type { TransactionView } from './transaction-view.ts';

export class SpeculativeRuns {
  readonly #views: TransactionView[] = [];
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
  readonly open: OpenStagedRecord = (recordKey, flushedBy) => {
    if (this.#views.length === 0) return this.#known(recordKey, flushedBy);
    // The element's key was opened first, so this run is already speculative.
    return recordKey.isElement ? this.guess(recordKey) : undefined;
  };

  /** Returns a record as earlier speculative runs left it, or else the local copy. */
  readonly guess: OpenStagedRecord = (recordKey) => this.#left(recordKey) ?? this.#open(recordKey);

  #left(recordKey: RecordKey): StagedRecord | undefined {
    for (const view of this.#views.toReversed()) {
      const staged = view.opened(recordKey);
      if (staged !== undefined) return staged;
    }
    return undefined;
  }

  keep(view: TransactionView): void {
    this.#views.push(view);
  }

  /** Reverts all speculative changes. Must be called in the same tick. */
  revert(): void {
    for (const view of this.#views.reverse()) view.revert(0);
  }
}
