/** A hash of a million fields: what commands cost beside one of ten, its memory, and its DEL. */
import type { RingNode, RingProcess } from '../support/ring-process.ts';
import { below, type Commands, compareCosts, msOf } from './costs.ts';
import type { Lab } from './lab.ts';
import { type Report, type Trial, times } from './trial.ts';
import { memoryOf } from './vitals.ts';

/** One hash tag: the same node decides on both, so a request takes the same way. */
const large = '{hash}large';
const small = '{hash}small';
const sizes = { [large]: 1_000_000, [small]: 10 } as const;
type Hash = keyof typeof sizes;

const fieldsTogetherMax = 1000;
const value = 'x'.repeat(20);
const deleteMsMax = 10;
/** As docs/operating.md says: `cache-bytes`, half of it for collections, and the rest of a node. */
const memoryMbMax = 256 + 128 + 140;

const field = (hash: Hash): string => `field:${below(sizes[hash])}`;

const commands: Commands<Hash> = {
  HSET: (client, hash) => client.hset(hash, field(hash), value),
  HGET: (client, hash) => client.hget(hash, field(hash)),
  HLEN: (client, hash) => client.hlen(hash),
  'HDEL, with an HSET that puts it back,': async (client, hash) => {
    const name = field(hash);
    await client.hdel(hash, name);
    await client.hset(hash, name, value);
  },
};

async function fill({ client }: RingNode, hash: Hash): Promise<void> {
  const length = Math.min(sizes[hash], fieldsTogetherMax);
  await times(sizes[hash] / length, 2, async (index) => {
    const pairs = Array.from({ length }, (_, at) => [`field:${index * length + at}`, value]);
    await client.call('HSET', hash, ...pairs.flat());
  });
}

async function checkEnd(report: Report, ring: RingProcess): Promise<void> {
  const { client } = ring.node(0);
  const mostMb = Math.max(...ring.nodes.map(({ pid }) => memoryOf(pid)));
  report.check(mostMb <= memoryMbMax, `a node takes at most ${memoryMbMax} MB`, mostMb.toFixed(0));
  report.check((await client.hlen(large)) === sizes[large], 'all fields are there');
  // The first one compiles the code.
  await client.del(small);
  const tookMs = await msOf(() => client.del(large));
  report.check(tookMs < deleteMsMax, `DEL takes under ${deleteMsMax} ms`, tookMs.toFixed(1));
  const left = await Promise.all(ring.nodes.map((node) => node.client.hlen(large)));
  report.check(
    left.every((count) => count === 0),
    'no node shows a field afterwards',
  );
}

export const largeHashTrials: readonly Trial[] = [1, 3].map((nodes) => ({
  name: `large-hash-${nodes}`,
  summary: `a hash of ${sizes[large]} fields is used and deleted`,

  async run(report: Report, lab: Lab) {
    const ring = await lab.start({ nodes });
    const node = ring.node(0);
    await fill(node, large);
    await fill(node, small);
    await compareCosts(report, node.client, commands, [large, small]);
    await checkEnd(report, ring);
  },
}));
