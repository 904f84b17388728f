/**
 * Measures failure detection in simulated rings of complete nodes, in one process and virtual time:
 *
 *   npm run bench:membership [-- --nodes 10,100] [--seed 1]
 *
 *   idle      peer messages of all kinds, including replies, that a node sends per second
 *   freeze    time from the stall of an idle node until all others have marked it down
 *   run       real time that the simulation took
 */
import { LargeRing } from '../spec/sim/large-ring.ts';
import { parseOptions } from '../spec/support/script-options.ts';

const { values } = parseOptions(import.meta.url, {
  nodes: { type: 'string', default: '10,100' },
  seed: { type: 'string', default: '1' },
});
/** Covers a round of anti-entropy. */
const idleMs = 60_000;

printRow(['nodes', 'idle', 'freeze', 'run']);
printRow(['', 'msg/node/s', 's', 's']);
for (const nodes of values.nodes.split(',')) {
  const startedAtMs = performance.now();
  const ring = await LargeRing.start(Number(values.seed), Number(nodes));
  const messages = await ring.measureIdleMessages(idleMs);
  const freezeMs = await ring.freeze(1);
  printRow([
    nodes,
    messages.toFixed(1),
    seconds(freezeMs),
    seconds(performance.now() - startedAtMs),
  ]);
}

function seconds(ms: number): string {
  return (ms / 1000).toFixed(1);
}

function printRow(cells: readonly string[]): void {
  console.log(cells.map((cell) => cell.padStart(12)).join(''));
}
