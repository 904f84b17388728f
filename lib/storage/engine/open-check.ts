/**
 * Reads the batch rows on open to find the last batch number and count missing batches. LevelDB
 * recovers from a corrupt log by skipping unreadable records, and reports that only in its own LOG
 * file, if at all. Such a loss shows up as a gap in the batch numbers. A lost tail leaves no gap,
 * so it is detected by comparison with `acknowledged`, the last batch that this or the previous
 * process is known to have committed.
 */
import { StoreError } from '../../base/errors.ts';
import { type BatchRow, decodeBatchRow, initialBatchRow } from './batch-row.ts';
import { familyRange, parseBatchKey } from './keys.ts';
import type { Crc32 } from './row.ts';
import type { Storage } from './storage.ts';

export interface BatchCheckResult {
  /** The newest readable row, with its number raised to the highest one known to be used. */
  readonly row: BatchRow;
  /** Number of the newest valid batch row, or 0 if none. */
  readonly lastNumber: number;
  /** How many acknowledged batches are missing. */
  readonly missing: number;
  /** True if there are corrupt batch rows, or rows older than the retention window, to delete. */
  readonly hasStaleRows: boolean;
  readonly problems: readonly string[];
}

const pageRows = 1000;

export async function checkBatchRows(
  storage: Storage,
  acknowledged: number,
  crc32: Crc32,
  tornBatches = 0,
): Promise<BatchCheckResult> {
  const reader = new BatchRowScanner(crc32);
  const problems: string[] = [];
  let readable = true;
  const cursor = storage.cursor({ ...familyRange('batch'), reverse: true });
  try {
    for (;;) {
      const page = await cursor.next(pageRows);
      if (page.length === 0) break;
      for (const { key, value } of page) reader.add(key, value);
    }
  } catch (error) {
    if (!(error instanceof StoreError) || error.code !== 'corrupt') throw error;
    readable = false;
    problems.push(`could not read all batch rows: ${error.message}`);
  } finally {
    await cursor.close();
  }
  const row = reader.newest ?? initialBatchRow;
  const end = Math.max(row.number + tornBatches, acknowledged);
  const missing = readable ? Math.max(0, end - row.first + 1 - reader.present) : 1;
  if (row.number < end) {
    problems.push(`the last batch is ${row.number}, but ${end} was acknowledged`);
  }
  if (readable && missing > 0)
    problems.push(`${missing} of the batches ${row.first} to ${end} are missing`);
  if (reader.damaged > 0) problems.push(`${reader.damaged} of the last batch rows are damaged`);
  return {
    row: { ...row, number: end },
    lastNumber: row.number,
    missing,
    hasStaleRows: reader.strays + reader.damaged > 0,
    problems,
  };
}

/**
 * Inspects all batch rows, newest first. The retention window is taken only from a valid row,
 * because a corrupt one could contain any number.
 */
class BatchRowScanner {
  readonly #crc32: Crc32;
  #belowNumber = Number.POSITIVE_INFINITY;
  newest: BatchRow | undefined;
  /** Number of rows within the retention window of the newest valid row. */
  present = 0;
  /** Number of corrupt rows after the newest valid row. */
  damaged = 0;
  /** Number of rows older than the retention window. */
  strays = 0;

  constructor(crc32: Crc32) {
    this.#crc32 = crc32;
  }

  add(key: Buffer, value: Buffer): void {
    const number = parseBatchKey(key);
    this.newest ??= decodeBatchRow(key, value, this.#crc32);
    if (this.newest === undefined || number === undefined) this.damaged += 1;
    else if (number < this.newest.first) this.strays += 1;
    else if (number < this.#belowNumber) {
      this.#belowNumber = number;
      this.present += 1;
    }
  }
}
