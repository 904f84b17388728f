import type { Equipment, Lab } from './lab.ts';

/** A long-running test on a ring of real processes. */
export interface Trial {
  readonly name: string;
  readonly summary: string;
  readonly equipment?: readonly Equipment[];
  /** Records its results in `report`. Throws only if the trial cannot be carried out. */
  run(report: Report, lab: Lab, wish: Wish): Promise<void>;
}

/** Command-line options of a trial. */
export interface Wish {
  /** Duration, or undefined for the trial's default. */
  readonly minutes: number | undefined;
  /** Requests per second, for machines that cannot sustain the trial's default rate. */
  readonly rate: number | undefined;
  readonly seed: number;
  /** True if the results table should be written to bench/results. */
  readonly isReported: boolean;
}

/** Prints results as they arrive and counts failed checks, which cause exit status 1. */
export class Report {
  #violations = 0;

  get violations(): number {
    return this.#violations;
  }

  note(text: string): void {
    console.log(`        ${text}`);
  }

  /** Records a check. `found` is printed whether it passes or fails. */
  check(isKept: boolean, rule: string, found: unknown = ''): void {
    if (!isKept) this.#violations += 1;
    console.log(`${isKept ? 'kept    ' : 'BROKEN  '}${rule}${found === '' ? '' : `: ${found}`}`);
  }

  /** Records a check that passes if `found` is empty. Otherwise prints the first few violations. */
  none(rule: string, found: readonly string[]): void {
    this.check(found.length === 0, rule, found.length === 0 ? 'none' : summaryOf(found));
  }
}

const shownMax = 5;

function summaryOf(found: readonly string[]): string {
  const more = found.length > shownMax ? `; and ${found.length - shownMax} more` : '';
  return `${found.slice(0, shownMax).join('; ')}${more}`;
}

export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

export function pick<T>(items: readonly T[]): T {
  const item = items[Math.floor(Math.random() * items.length)];
  if (item === undefined) throw new Error('cannot pick from an empty list');
  return item;
}

/**
 * Calls `work` for each index from 0 to `count - 1`, with at most `concurrency` calls in flight.
 */
export async function times(
  count: number,
  together: number,
  work: (index: number, worker: number) => Promise<void>,
): Promise<void> {
  let next = 0;
  const worker = async (_: unknown, own: number): Promise<void> => {
    while (next < count) {
      next += 1;
      await work(next - 1, own);
    }
  };
  await Promise.all(Array.from({ length: together }, worker));
}
