/**
 * Tracks the keys whose writes have not reached W nodes yet. A transaction that has read such a key
 * waits for those writes, because a later read through other nodes could otherwise miss them.
 *
 * Keys are counted in hash buckets. A collision only causes an unnecessary wait.
 */

import { Deferred } from '../../base/maybe-promise.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';

const bucketCount = 2 ** 16;

/** A wait for the commits that were pending in one bucket. Readers of the same state share it. */
interface Wait {
  /** The number of the latest commit when the wait began. */
  readonly lastCommit: number;
  awaitedRows: number;
  readonly replicated: Deferred<void>;
}

type Keyed = readonly { readonly recordKey: RecordKey }[];

export class PendingCommits {
  /** The number of commits that have failed to reach W nodes. */
  failures = 0;
  /** The number of commits that have begun and not ended. */
  size = 0;
  readonly #rowCounts = new Int32Array(bucketCount);
  readonly #waits = new Map<number, Wait[]>();
  #lastCommit = 0;

  /** Returns the commit's number for `end`. */
  begin(rows: Keyed): number {
    for (const { recordKey } of rows) this.#count(bucketOf(recordKey), 1);
    this.size += 1;
    this.#lastCommit += 1;
    return this.#lastCommit;
  }

  /** `error` is undefined if the commit succeeded. */
  end(commit: number, rows: Keyed, error: unknown): void {
    this.size -= 1;
    if (error !== undefined) this.failures += 1;
    for (const { recordKey } of rows) this.#count(bucketOf(recordKey), -1);
    if (this.#waits.size === 0) return;
    // Readers are notified last, because their replies may start further transactions.
    const finished = new Set<Wait>();
    for (const { recordKey } of rows) {
      const waits = this.#waits.get(bucketOf(recordKey));
      if (waits === undefined) continue;
      for (const wait of waits) {
        if (wait.lastCommit < commit) continue;
        wait.awaitedRows -= 1;
        if (wait.awaitedRows === 0 || error !== undefined) finished.add(wait);
      }
      while (waits[0]?.awaitedRows === 0) waits.shift();
      if (waits.length === 0) this.#waits.delete(bucketOf(recordKey));
    }
    for (const { replicated } of finished) {
      if (error === undefined) replicated.resolve();
      else replicated.reject(error);
    }
  }

  /** Waits for the commits that are pending on the key now. Rejects if one of them fails. */
  waitFor(recordKey: RecordKey): Deferred<void> | undefined {
    const bucket = bucketOf(recordKey);
    const awaitedRows = this.#rowCounts[bucket] ?? 0;
    if (awaitedRows === 0) return undefined;
    const waits = this.#waits.get(bucket) ?? [];
    const latest = waits.at(-1);
    if (latest?.awaitedRows === awaitedRows && latest.replicated.pending) return latest.replicated;
    const replicated = new Deferred<void>();
    waits.push({ lastCommit: this.#lastCommit, awaitedRows, replicated });
    this.#waits.set(bucket, waits);
    return replicated;
  }

  #count(bucket: number, change: 1 | -1): void {
    this.#rowCounts[bucket] = (this.#rowCounts[bucket] ?? 0) + change;
  }
}

/** An element has the hash of its key. */
function bucketOf({ hash32 }: RecordKey): number {
  return hash32 & (bucketCount - 1);
}
