/**
 * Tracks the damage found since storage was opened: missing batches detected on open, and
 * mismatches found by the background scan. So that each problem is reported only once, the stored
 * totals are corrected from the scan and the batch rows around a gap are deleted.
 */
import { StoreError } from '../../base/errors.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { BackgroundScan, type ScanOptions, type ScanResult } from './background-scan.ts';
import { areTotalsZero } from './batch-row.ts';
import type { GroupCommit } from './group-commit.ts';
import { batchKey, familyRange } from './keys.ts';
import type { BatchCheckResult } from './open-check.ts';
import type { KeyRange, Storage } from './storage.ts';

export interface IntegrityResult {
  /** True if nothing is lost, reverted or corrupt. */
  readonly intact: boolean;
}

const purgeRows = 1000;
/**
 * Corrupt batch rows at least this far ahead of the current batch are deleted. Closer ones will
 * soon be overwritten.
 */
const numbersAhead = 1000;

export class IntegrityCheck {
  readonly #storage: Storage;
  readonly #system: System;
  readonly #commit: GroupCommit;
  readonly #options: ScanOptions;
  #scan: BackgroundScan | undefined;
  #finished: Promise<void> = Promise.resolve();
  /** Whether another scan must follow the current one. */
  #rescanRequested = false;
  degraded = false;
  /** True from `suspect` until a scan has counted the lost records. */
  isSuspect = false;
  lostRecords = 0;

  constructor(storage: Storage, system: System, commit: GroupCommit, options: ScanOptions) {
    this.#storage = storage;
    this.#system = system;
    this.#commit = commit;
    this.#options = options;
  }

  get running(): boolean {
    return this.#scan !== undefined;
  }

  /** Records the missing batches and other problems found on open. */
  recordOpenCheck(check: BatchCheckResult): void {
    this.lostRecords += check.missing;
    for (const problem of check.problems) this.reportProblem(problem);
  }

  reportProblem(problem: string): void {
    this.degraded = true;
    this.#system.log.warning('storage integrity check failed', { problem });
  }

  /** Starts the background scan. Storage must already accept writes. */
  start(check: BatchCheckResult, onResult: (verdict: IntegrityResult) => void): void {
    const scan = new BackgroundScan(this.#system, this.#options);
    this.#scan = scan;
    this.#finished = this.#run(scan, check, onResult);
  }

  /** Rescans storage to rebuild counters that can no longer be maintained incrementally. */
  recount(): void {
    this.#rescanRequested = this.running;
    if (this.#rescanRequested) return;
    const row = this.#commit.committed;
    const check = { row, lastNumber: row.number, missing: 0, hasStaleRows: false, problems: [] };
    this.start(check, () => {});
  }

  /** Reports damage that may have cost records. A scan must follow. */
  suspect(problem: string): void {
    this.reportProblem(problem);
    this.isSuspect = true;
  }

  async stop(): Promise<void> {
    this.#rescanRequested = false;
    this.#scan?.stop();
    this.#scan = undefined;
    await this.#finished;
  }

  /**
   * Commits an empty batch to store the totals that the scan is compared with. The scan takes its
   * snapshot before the next batch starts.
   */
  async #run(
    scan: BackgroundScan,
    check: BatchCheckResult,
    onResult: (verdict: IntegrityResult) => void,
  ): Promise<void> {
    const started = await succeeds(this.#commit.write([], []));
    const result = started ? await scan.run(this.#storage) : undefined;
    if (this.#scan !== scan) return;
    this.#scan = undefined;
    if (result !== undefined) this.#reportScanResult(result);
    if (result !== undefined && !this.#rescanRequested) this.isSuspect = false;
    onResult({ intact: result !== undefined && !this.degraded });
    if (result !== undefined) await this.#applyCorrections(result, check);
    if (this.#rescanRequested) this.recount();
  }

  #reportScanResult({ sums, unreadable, corrupt }: ScanResult): void {
    const lost = areTotalsZero(sums) ? 0 : Math.max(1, -sums.count);
    this.lostRecords += lost + unreadable;
    if (lost > 0) this.reportProblem(`at least ${lost} records are missing or stale`);
    if (corrupt > 0) this.reportProblem(`${corrupt} records are corrupt`);
    if (unreadable > 0) this.reportProblem(`${unreadable} key ranges are unreadable`);
  }

  /**
   * Corrects the stored totals and deletes stale batch rows. If this fails, the next open reports
   * the same damage again.
   */
  async #applyCorrections(result: ScanResult, check: BatchCheckResult): Promise<void> {
    const { sums, counters, number: sinceNumber } = result;
    const hasGaps = check.missing > 0 || check.hasStaleRows;
    if (areTotalsZero(sums) && counters.size === 0 && !hasGaps) return;
    const first = hasGaps ? check.row.number + 1 : 1;
    if (!(await succeeds(this.#commit.correct({ sums, counters, sinceNumber, first })))) return;
    this.#system.log.notice('corrected the stored record totals', { records: sums.count });
    if (!hasGaps) return;
    const { from, to } = familyRange('batch');
    await this.#purge({ from, to: batchKey(first), keysOnly: true });
    const ahead = batchKey(this.#commit.committed.number + numbersAhead);
    await this.#purge({ from: ahead, to, keysOnly: true });
  }

  async #purge(range: KeyRange): Promise<void> {
    try {
      const cursor = this.#storage.cursor(range);
      try {
        for (;;) {
          const page = await cursor.next(purgeRows);
          if (page.length === 0) return;
          const changes = page.map(({ key }) => ({ key, row: undefined, previous: undefined }));
          if (!(await succeeds(this.#commit.write(changes, [])))) return;
        }
      } finally {
        await cursor.close();
      }
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
    }
  }
}

async function succeeds(write: PromiseLike<void>): Promise<boolean> {
  try {
    await write;
    return true;
  } catch (error) {
    if (error instanceof StoreError) return false;
    throw error;
  }
}
