/**
 * Differential test for pipelining. Connections to one node pipeline commands on disjoint keys
 * while other nodes pause, restart, join or leave. The same commands are then run sequentially on a
 * single node and the replies are compared.
 */
import { noop } from '../../lib/base/maybe-promise.ts';
import { type Random, sleepFor } from '../../lib/base/runtime/interfaces.ts';
import { randomStream, type SeededRandom } from './seeded-random.ts';
import type { CommandArg } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';

const sendingMs = 1500;
const everyMs = 20;
const connections = 3;

/**
 * Placeholders: `K` and `L` are keys with the same hash tag, `N` is a unique number, `M` is 0 to 3.
 */
const commandMixes: readonly string[] = [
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

function stall(ring: SimRing, node: number): void {
  ring.pause(node);
  ring.time.timers().after(640, () => ring.resume(node));
}

/** Disturbances that are mild enough for no node to be marked down. */
const events: Readonly<Record<string, (ring: SimRing) => unknown>> = {
  nothing: noop,
  'one node pauses': (ring) => stall(ring, 1),
  'two nodes pause': (ring) => [1, 2].map((node) => stall(ring, node)),
  'a node restarts': (ring) => ring.stop(1).then(() => ring.start(1)),
  'a node joins': (ring) => ring.join(4, ring.present),
  'a node leaves': (ring) => ring.begin(0, ring.session(0), 'DYN.RING', 'LEAVE', 'n2'),
};

interface Sent {
  readonly words: readonly CommandArg[];
  readonly reply: PromiseLike<unknown>;
}

async function send(ring: SimRing, random: SeededRandom, name: string): Promise<readonly Sent[]> {
  const connection = ring.connect(0);
  const lines = random.pick(commandMixes).split(', ');
  const [keys, burstSize] = [random.between(1, 6), random.pick([1, 3, 8])];
  const sent: Sent[] = [];
  for (let ms = 0; ms < sendingMs; ms += everyMs) {
    for (let count = 0; count < burstSize; count += 1) {
      const tag = `{${name}${random.below(keys)}}`;
      const placeholders: Record<string, CommandArg> = {
        ...{ K: `${tag}k`, L: `${tag}l` },
        ...{ N: sent.length + 1, M: random.below(4) },
      };
      const words = random
        .pick(lines)
        .split(' ')
        .map((word) => placeholders[word] ?? word);
      sent.push({ words, reply: connection.send(...words) });
    }
    await sleepFor(ring.time.timers(), everyMs);
  }
  return sent;
}

/** Returns, for each connection, the first reply that differs from a single node's. */
export async function findPipelineDifferences(seed: number): Promise<readonly string[]> {
  const random = randomStream(seed, 'pipelines');
  const targetLatencyMs = random.pick([1, 5, 20]);
  let latencyMs = 1;
  const delayMs = (network: Random): number => network.below(200 * latencyMs) / 100;
  const options = { nodes: 4, machines: 5, directives: { partitions: '16' }, network: { delayMs } };
  const ring = await new SimRing(seed, options).bootstrap();
  // Raise the latency gradually, because a sudden jump would look like an unresponsive peer.
  for (; latencyMs < targetLatencyMs; latencyMs += 4) await ring.time.advance(100);
  const all = Object.entries(events);
  const [eventName, trigger] = all[seed % all.length] ?? ['nothing', noop];
  ring.time.timers().after(random.between(100, 400), () => trigger(ring));
  const names = Array.from({ length: connections }, (_, at) => `c${at}-`);
  const histories = await ring.time.run(Promise.all(names.map((name) => send(ring, random, name))));

  const singleNode = await new SimRing(seed, { nodes: 1 }).bootstrap();
  const differences: string[] = [];
  for (const history of histories) {
    const replies = await ring.time.run(Promise.all(history.map(({ reply }) => reply)));
    for (const [at, { words }] of history.entries()) {
      const [actual, expected] = [replies[at], await singleNode.run(0, ...words)].map((r) =>
        JSON.stringify(r),
      );
      if (actual === expected) continue;
      differences.push(
        `while ${eventName}: request ${at}, ${words.join(' ')}: ${actual}, not ${expected}`,
      );
      break;
    }
  }
  return differences;
}
