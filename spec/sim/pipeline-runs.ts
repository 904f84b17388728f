/**
 * Differential test for pipelining. Connections to one node pipeline commands on disjoint keys
 * while other nodes pause, restart, join or leave. The same commands are then run sequentially on a
 * single node and the replies are compared.
 */
import { noop } from '../../lib/base/later.ts';
import { type Random, sleepFor } from '../../lib/base/runtime/ports.ts';
import { type SeededRandom, stream } from './seeded-random.ts';
import type { Word } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';

const sendingMs = 1500;
const everyMs = 20;
const connections = 3;

/**
 * Placeholders: `K` and `L` are keys with the same hash tag, `N` is a unique number, `M` is 0 to 3.
 */
const vocabularies: readonly string[] = [
  'SET K N, SET K N, SET K N, SET K N, GET K',
  'SET K N, GET K, INCR K, INCR K, APPEND K 0, DEL K, SET K N NX, GETSET K N, EXISTS K',
  'APPEND K N, APPEND K M, SETBIT K N 1, SETRANGE K M N, BITFIELD K INCRBY u8 M N, GET K, DEL K',
  'HSET K M N, HINCRBY K M 1, HGET K M, HDEL K M, HLEN K',
  'HSET K M N, EXPIRE K 1000, PERSIST K, EXPIRE K 1000 NX, DEL K, SETNX K N, SET K N, GET K',
  'RPUSH K N, RPUSH K N, LPOP K, LLEN K, LINDEX K -1, LMOVE K L LEFT RIGHT, LRANGE L 0 -1',
  'ZADD K N M, ZINCRBY K 1 M, ZPOPMIN K, ZRANGE K 0 -1, ZREM K M',
  'SET K N, HSET L M N, DEL K L, MSET K N L N, MGET K L, RENAME K L, COPY L K REPLACE, TYPE K',
  "EVAL return(redis.call('incr',KEYS[1])) 1 K, EVAL return(redis.call('incr',KEYS[2])) 2 L K, GET K",
];

function standStill(ring: SimRing, node: number): void {
  ring.pause(node);
  ring.time.timers().after(640, () => ring.resume(node));
}

/** Disturbances that are mild enough for no node to be marked down. */
const events: Readonly<Record<string, (ring: SimRing) => unknown>> = {
  nothing: noop,
  'one node pauses': (ring) => standStill(ring, 1),
  'two nodes pause': (ring) => [1, 2].map((node) => standStill(ring, node)),
  'a node restarts': (ring) => ring.stop(1).then(() => ring.start(1)),
  'a node joins': (ring) => ring.join(4, ring.present),
  'a node leaves': (ring) => ring.begin(0, ring.session(0), 'DYN.RING', 'LEAVE', 'n2'),
};

interface Sent {
  readonly words: readonly Word[];
  readonly reply: PromiseLike<unknown>;
}

async function send(ring: SimRing, random: SeededRandom, name: string): Promise<readonly Sent[]> {
  const connection = ring.connect(0);
  const lines = random.pick(vocabularies).split(', ');
  const [keys, together] = [random.between(1, 6), random.pick([1, 3, 8])];
  const sent: Sent[] = [];
  for (let ms = 0; ms < sendingMs; ms += everyMs) {
    for (let count = 0; count < together; count += 1) {
      const tag = `{${name}${random.below(keys)}}`;
      const filled: Record<string, Word> = {
        ...{ K: `${tag}k`, L: `${tag}l` },
        ...{ N: sent.length + 1, M: random.below(4) },
      };
      const words = random
        .pick(lines)
        .split(' ')
        .map((word) => filled[word] ?? word);
      sent.push({ words, reply: connection.send(...words) });
    }
    await sleepFor(ring.time.timers(), everyMs);
  }
  return sent;
}

/** Returns, for each connection, the first reply that differs from a single node's. */
export async function differencesOf(seed: number): Promise<readonly string[]> {
  const random = stream(seed, 'pipelines');
  const wayMs = random.pick([1, 5, 20]);
  let mostMs = 1;
  const delayMs = (network: Random): number => network.below(200 * mostMs) / 100;
  const options = { nodes: 4, machines: 5, directives: { partitions: '16' }, network: { delayMs } };
  const ring = await new SimRing(seed, options).found();
  // Raise the latency gradually, because a sudden jump would look like an unresponsive peer.
  for (; mostMs < wayMs; mostMs += 4) await ring.time.advance(100);
  const all = Object.entries(events);
  const [what, happen] = all[seed % all.length] ?? ['nothing', noop];
  ring.time.timers().after(random.between(100, 400), () => happen(ring));
  const names = Array.from({ length: connections }, (_, at) => `c${at}-`);
  const histories = await ring.time.run(Promise.all(names.map((name) => send(ring, random, name))));

  const alone = await new SimRing(seed, { nodes: 1 }).found();
  const differences: string[] = [];
  for (const history of histories) {
    const replies = await ring.time.run(Promise.all(history.map(({ reply }) => reply)));
    for (const [at, { words }] of history.entries()) {
      const [told, due] = [replies[at], await alone.run(0, ...words)].map((r) => JSON.stringify(r));
      if (told === due) continue;
      differences.push(`while ${what}: request ${at}, ${words.join(' ')}: ${told}, not ${due}`);
      break;
    }
  }
  return differences;
}
