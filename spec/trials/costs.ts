/** Checks that commands are about as fast on a large collection as on a small one. */
import type { Redis } from 'ioredis';
import { median } from '../../bench/table.ts';
import { type Report, times } from './trial.ts';

/** The commands to measure, keyed by their label in the report. */
export type Commands<Key> = Readonly<Record<string, (client: Redis, key: Key) => Promise<unknown>>>;

const rounds = 9;
const callsEach = 1000;
const costShareMax = 1.3;

export function below(count: number): number {
  return Math.floor(Math.random() * count);
}

export async function msOf(work: () => Promise<unknown>): Promise<number> {
  const beganMs = performance.now();
  await work();
  return performance.now() - beganMs;
}

export async function compareCosts<Key>(
  report: Report,
  client: Redis,
  commands: Commands<Key>,
  [large, small]: readonly [Key, Key],
): Promise<void> {
  for (const [name, call] of Object.entries(commands)) {
    const cost = (key: Key): Promise<number> =>
      msOf(() => times(callsEach, 1, async () => void (await call(client, key))));
    const shares: number[] = [];
    while (shares.length < rounds) shares.push((await cost(large)) / (await cost(small)));
    const share = median(shares);
    const rule = `${name} takes at most ${costShareMax} times as long on the large collection`;
    report.check(share <= costShareMax, rule, share.toFixed(2));
  }
}
