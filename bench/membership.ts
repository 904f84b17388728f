/**
 * Benchmarks gossip membership with many simulated nodes in one process, in virtual time:
 *
 *   npm run bench:membership [-- --nodes 10,100,1000] [--seed 1]
 *
 *   rest      bytes per second that an idle node sends and receives, including frame headers
 *   change    time for a change to one node's metadata to reach all nodes, and bytes per node
 *   kill      time from kill -9 until all others report the node down; they see its links break
 *   freeze    the same for a stalled process, which only probes can detect
 *   suspected healthy nodes that any node suspected during 30 s of 5% message loss
 *   down      healthy nodes that any node declared down in the same period
 */
import {
  createMemberEntry,
  GossipHarness,
  type GossipNode,
  testNodeId,
} from '../spec/cluster/gossip/gossip-harness.ts';
import { parseOptions } from '../spec/support/script-options.ts';

const { values } = parseOptions(import.meta.url, {
  nodes: { type: 'string', default: '10,100,1000' },
  seed: { type: 'string', default: '1' },
});
const idleMs = 30_000;
const startMs = 10_000;
const limitMs = 120_000;
const lossMs = 30_000;
const lossRate = 0.05;

const columns = ['nodes', 'rest', 'change', 'kill', 'freeze', 'suspected', 'down', 'run'];
console.log(row(columns));
console.log(row(['', 'B/node/s', 's (KB/node)', 's', 's', 'healthy', 'healthy', 's']));
for (const text of values.nodes.split(',')) await measure(Number(text), Number(values.seed));

async function measure(count: number, seed: number): Promise<void> {
  const startedAtMs = performance.now();
  const harness = new GossipHarness({ count, seed, hints: true });
  harness.start();
  await harness.time.advance(startMs);

  harness.bytes = 0;
  await harness.time.advance(idleMs);
  const idleBytes = (2 * harness.bytes) / count / (idleMs / 1000);

  harness.bytes = 0;
  harness.changes.length = 0;
  const metadata = { ...createMemberEntry(0).info, name: 'renamed' };
  harness.node(0).running.updateSelf({ info: metadata });
  const changeMs = await harness.until(() => harness.changes.length >= count, limitMs);
  await harness.time.advance(startMs);
  const spentMs = changeMs + startMs;
  const changeBytes = (2 * harness.bytes) / count - (idleBytes * spentMs) / 1000;

  const killed = harness.node(1);
  const killMs = await untilDown(harness, killed, () => harness.kill(killed));
  const frozen = harness.node(2);
  const freezeMs = await untilDown(harness, frozen, () => harness.pause(frozen));
  await harness.time.advance(startMs);

  harness.changes.length = 0;
  harness.loss = lossRate;
  await harness.time.advance(lossMs);
  console.log(
    row([
      String(count),
      idleBytes.toFixed(0),
      `${seconds(changeMs)} (${(changeBytes / 1024).toFixed(1)})`,
      seconds(killMs),
      seconds(freezeMs),
      String(countFalsePositives(harness, 'suspect')),
      String(countFalsePositives(harness, 'down')),
      seconds(performance.now() - startedAtMs),
    ]),
  );
}

async function untilDown(
  harness: GossipHarness,
  victim: GossipNode,
  injectFailure: () => void,
): Promise<number> {
  injectFailure();
  const others = harness.running.filter((node) => node !== victim);
  return harness.until(
    () => others.every((node) => node.stateOf(victim.index) === 'down'),
    limitMs,
  );
}

function countFalsePositives(harness: GossipHarness, state: string): number {
  const victims = new Set([testNodeId(1), testNodeId(2)]);
  const found = harness.changes.filter(
    ({ entry }) => entry.state === state && !victims.has(entry.id),
  );
  return new Set(found.map(({ entry }) => entry.id)).size;
}

function seconds(ms: number): string {
  return (ms / 1000).toFixed(1);
}

function row(cells: readonly string[]): string {
  return cells.map((cell) => cell.padStart(12)).join('');
}
