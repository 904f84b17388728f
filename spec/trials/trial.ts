import type { FaultFixture, TrialHarness } from './trial-harness.ts';

/** A long-running test on a ring of real processes. */
export interface Trial {
  readonly name: string;
  readonly summary: string;
  readonly fixtures?: readonly FaultFixture[];
  /** Records its results in `report`. Throws only if the trial cannot be carried out. */
  run(report: TrialReport, harness: TrialHarness, options: TrialOptions): Promise<void>;
}

/** Command-line options of a trial. */
export interface TrialOptions {
  /** Duration, or undefined for the trial's default. */
  readonly minutes: number | undefined;
  /** Requests per second, for machines that cannot sustain the trial's default rate. */
  readonly rate: number | undefined;
  readonly seed: number;
  /** True if the results table should be written to bench/results. */
  readonly isReported: boolean;
}

/** Prints results as they arrive and counts failed checks, which cause exit status 1. */
export class TrialReport {
  #checks = 0;
  #violations = 0;

  get checks(): number {
    return this.#checks;
  }

  get violations(): number {
    return this.#violations;
  }

  log(text: string): void {
    console.log(`        ${text}`);
  }

  /** Records a check. `found` is printed whether it passes or fails. */
  check(passed: boolean, rule: string, found: unknown = ''): void {
    this.#checks += 1;
    if (!passed) this.#violations += 1;
    console.log(`${passed ? 'kept    ' : 'BROKEN  '}${rule}${found === '' ? '' : `: ${found}`}`);
  }

  /** Records a check that passes if `found` is empty. Otherwise prints the first few violations. */
  checkNone(rule: string, found: readonly string[]): void {
    this.check(found.length === 0, rule, found.length === 0 ? 'none' : summaryOf(found));
  }
}

const maxShown = 5;

function summaryOf(found: readonly string[]): string {
  const more = found.length > maxShown ? `; and ${found.length - maxShown} more` : '';
  return `${found.slice(0, maxShown).join('; ')}${more}`;
}

export function pickRandom<T>(items: readonly T[]): T {
  const item = items[Math.floor(Math.random() * items.length)];
  if (item === undefined) throw new Error('cannot pick from an empty list');
  return item;
}

/**
 * Calls `work` for each index from 0 to `count - 1`, with at most `concurrency` calls in flight.
 */
export async function runConcurrently(
  count: number,
  concurrency: number,
  work: (index: number, worker: number) => Promise<void>,
): Promise<void> {
  let next = 0;
  const worker = async (_: unknown, workerIndex: number): Promise<void> => {
    while (next < count) {
      next += 1;
      await work(next - 1, workerIndex);
    }
  };
  await Promise.all(Array.from({ length: concurrency }, worker));
}
