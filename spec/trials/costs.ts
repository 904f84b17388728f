/** Checks that commands are about as fast on a large collection as on a small one. */
import type { Redis } from 'ioredis';
import { median } from '../../bench/table.ts';
import { runConcurrently, type TrialReport } from './trial.ts';

/** The commands to measure, keyed by their label in the report. */
export type MeasuredCommands<Key> = Readonly<
  Record<string, (client: Redis, key: Key) => Promise<unknown>>
>;

const rounds = 9;
const callsEach = 1000;
const maxCostRatio = 1.3;

export function randomBelow(count: number): number {
  return Math.floor(Math.random() * count);
}

export async function measureMs(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return performance.now() - startMs;
}

export async function compareCosts<Key>(
  report: TrialReport,
  client: Redis,
  commands: MeasuredCommands<Key>,
  [large, small]: readonly [Key, Key],
): Promise<void> {
  for (const [name, call] of Object.entries(commands)) {
    const cost = (key: Key): Promise<number> =>
      measureMs(() => runConcurrently(callsEach, 1, async () => void (await call(client, key))));
    const ratios: number[] = [];
    while (ratios.length < rounds) ratios.push((await cost(large)) / (await cost(small)));
    const ratio = median(ratios);
    const rule = `${name} takes at most ${maxCostRatio} times as long on the large collection`;
    report.check(ratio <= maxCostRatio, rule, ratio.toFixed(2));
  }
}
