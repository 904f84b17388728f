/** Helpers for the tests of corrupt rows in a simulated ring. */
import { expect } from 'chai';
import type { SimRing } from './sim-ring.ts';

export async function runCommands(
  ring: SimRing,
  node: number,
  lines: readonly string[],
): Promise<unknown[]> {
  const replies: unknown[] = [];
  for (const line of lines) replies.push(await ring.run(node, ...line.split(' ')));
  return replies;
}

export function corruptRow(ring: SimRing, node: number, name: string | undefined): void {
  const flipped = ring.at(node).disk.flipBit((key) => key.toString('latin1') === name);
  expect(flipped).to.not.equal(undefined);
}

export function lastRowOf(ring: SimRing, node: number, key: string): string | undefined {
  const names = [...ring.at(node).disk.rows.keys()];
  return names
    .filter((name) => name[0] === 'd' && name.includes(key))
    .sort()
    .at(-1);
}

export async function restartNode(ring: SimRing, node: number): Promise<void> {
  await ring.time.run(ring.stop(node));
  await ring.time.run(ring.start(node));
  expect(ring.at(node).startError).to.equal(undefined);
  await ring.time.advance(8000);
}
