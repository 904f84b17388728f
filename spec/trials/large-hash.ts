/**
 * Tests a hash with a million fields: command latency compared with a ten-field hash, memory use,
 * and the latency of DEL.
 */
import type { RingNode, RingProcess } from '../support/ring-process.ts';
import { compareCosts, type MeasuredCommands, measureMs, randomBelow } from './costs.ts';
import { readMemoryMb } from './resource-usage.ts';
import { runConcurrently, type Trial, type TrialReport } from './trial.ts';
import type { TrialHarness } from './trial-harness.ts';

/** The shared hash tag gives both keys the same coordinator, so their latencies are comparable. */
const large = '{hash}large';
const small = '{hash}small';
const sizes = { [large]: 1_000_000, [small]: 10 } as const;
type Hash = keyof typeof sizes;

const maxFieldsPerBatch = 1000;
const value = 'x'.repeat(20);
const maxDeleteMs = 10;
/**
 * Memory budget: `cache-bytes`, half as much again for collections, and the node's fixed overhead.
 */
const maxMemoryMb = 256 + 128 + 140;

const field = (hash: Hash): string => `field:${randomBelow(sizes[hash])}`;

const commands: MeasuredCommands<Hash> = {
  HSET: (client, hash) => client.hset(hash, field(hash), value),
  HGET: (client, hash) => client.hget(hash, field(hash)),
  HLEN: (client, hash) => client.hlen(hash),
  'HDEL followed by HSET': async (client, hash) => {
    const name = field(hash);
    await client.hdel(hash, name);
    await client.hset(hash, name, value);
  },
};

async function fill({ client }: RingNode, hash: Hash): Promise<void> {
  const length = Math.min(sizes[hash], maxFieldsPerBatch);
  await runConcurrently(sizes[hash] / length, 2, async (index) => {
    const pairs = Array.from({ length }, (_, at) => [`field:${index * length + at}`, value]);
    await client.call('HSET', hash, ...pairs.flat());
  });
}

async function checkMemoryAndDelete(report: TrialReport, ring: RingProcess): Promise<void> {
  const { client } = ring.node(0);
  const peakMb = Math.max(...ring.nodes.map(({ pid }) => readMemoryMb(pid)));
  report.check(
    peakMb <= maxMemoryMb,
    `each node uses at most ${maxMemoryMb} MB`,
    peakMb.toFixed(0),
  );
  report.check((await client.hlen(large)) === sizes[large], 'no field is missing');
  // Warm up the DEL code path before timing it.
  await client.del(small);
  const tookMs = await measureMs(() => client.del(large));
  report.check(tookMs < maxDeleteMs, `DEL takes under ${maxDeleteMs} ms`, tookMs.toFixed(1));
  const left = await Promise.all(ring.nodes.map((node) => node.client.hlen(large)));
  report.check(
    left.every((count) => count === 0),
    'the hash is empty on every node after DEL',
  );
}

export const largeHashTrials: readonly Trial[] = [1, 3].map((nodes) => ({
  name: `large-hash-${nodes}`,
  summary: `a hash of ${sizes[large]} fields is used and deleted`,

  async run(report: TrialReport, lab: TrialHarness) {
    const ring = await lab.start({ nodes });
    const node = ring.node(0);
    await fill(node, large);
    await fill(node, small);
    await compareCosts(report, node.client, commands, [large, small]);
    await checkMemoryAndDelete(report, ring);
  },
}));
