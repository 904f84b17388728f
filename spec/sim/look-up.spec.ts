/** Access to collections that far exceed the cache, on a single node and in a ring. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import type { CommandArg } from './sim-connection.ts';
import { SimNode } from './sim-node.ts';
import { SimRing } from './sim-ring.ts';

const range = (length: number): number[] => Array.from({ length }, (_, at) => at);

const kinds = {
  h: { add: (key: string, name: string, n: number) => ['HSET', key, name, n], read: 'HGET' },
  s: { add: (key: string, name: string) => ['SADD', key, name], read: 'SISMEMBER' },
  z: { add: (key: string, name: string, n: number) => ['ZADD', key, n, name], read: 'ZSCORE' },
};

/** Selects hash, set or sorted set commands by the first letter of the key. */
const kindOf = (key: string) => kinds[key[0] as keyof typeof kinds];

function populateCommand(key: string, size: number): CommandArg[] {
  const { add } = kindOf(key);
  const more = range(size - 1).flatMap((at) => add(key, `e${at + 1}`, at + 1).slice(2));
  return [...add(key, 'e0', 0), ...more];
}

/** Restarts all nodes, which empties their collection caches. */
async function restart(ring: SimRing): Promise<void> {
  for (const node of ring.present) await ring.time.run(ring.stop(node));
  await ring.startAll();
  await ring.time.advance(5000);
}

/** Starts counting the rows that all nodes read through storage cursors. */
function countRows(ring: SimRing): { rows: number } {
  const count = { rows: 0 };
  for (const { disk } of ring.machines) {
    const cursorOf = disk.cursor.bind(disk);
    disk.cursor = (within) => {
      const cursor = cursorOf(within);
      const next = async (limit: number) => {
        const rows = await cursor.next(limit);
        count.rows += rows.length;
        return rows;
      };
      return { next, close: () => cursor.close() };
    };
  }
  return count;
}

const name = fc.constantFrom('e0', 'e1', 'new', 'newer');
const small = fc.nat(3);
const command = (...words: (string | fc.Arbitrary<CommandArg>)[]): fc.Arbitrary<CommandArg[]> =>
  fc.tuple(...words.map((word) => (typeof word === 'string' ? fc.constant(word) : word)));
const [hash, anyKey] = [fc.constantFrom('h1', 'h2'), fc.constantFrom('h1', 'h2', 's', 'z')];

const byName = fc.oneof(
  command('HSET', anyKey, name, small, name, small),
  command('HSETNX', hash, name, small),
  command('HINCRBY', hash, name, small),
  command('HMGET', hash, name, name),
  command('HGET', anyKey, name),
  command('SADD', 's', name, name),
  command('SISMEMBER', 's', name),
  command('ZADD', 'z', fc.constantFrom('NX', 'XX', 'GT'), 'CH', small, name),
  command('ZINCRBY', 'z', small, name),
  command('ZSCORE', 'z', name),
);
const onWhole = fc.oneof(
  command('HLEN', hash),
  command('HDEL', hash, name),
  command('SCARD', 's'),
  command('ZRANK', 'z', name),
  command('DEL', anyKey),
  command('EXPIRE', anyKey, '100000'),
  command('COPY', 'h1', 'h2', 'REPLACE'),
);
const request = fc.oneof(
  { arbitrary: byName.map((one) => [one]), weight: 8 },
  { arbitrary: onWhole.map((one) => [one]), weight: 2 },
  fc.array(byName, { maxLength: 3 }).map((some) => [['MULTI'], ...some, ['EXEC']]),
);
const pipeline = fc.array(request, { minLength: 4, maxLength: 12 }).map((all) => all.flat());
const fullReads = [
  ['HGETALL', 'h1'],
  ['HGETALL', 'h2'],
  ['SCARD', 's'],
  ['ZRANGE', 'z', 0, -1, 'WITHSCORES'],
];

for (const nodes of [1, 3]) {
  const options = { nodes, directives: { partitions: '16' } };

  describe(`uncached collections on ${nodes === 1 ? 'one node' : 'a ring'}`, () => {
    it('reads and writes single elements without loading the whole collection', async () => {
      const ring = await new SimRing(1, options).bootstrap();
      const size = 300;
      const keys = range(4 * nodes).flatMap((at) => [`h${at}`, `s${at}`, `z${at}`]);
      for (const key of keys) await ring.run(0, ...populateCommand(key, size));
      await restart(ring);
      const use = async (key: string, at: number, round: number): Promise<void> => {
        const { add, read } = kindOf(key);
        const name = `new${round}`;
        expect(await ring.run(at % nodes, ...add(key, name, 7)), key).to.equal(1);
        expect(await ring.run(round % nodes, read, key, name), key).to.be.ok;
      };
      for (const [at, key] of keys.entries()) await use(key, at, 1);
      const count = countRows(ring);
      for (const [at, key] of keys.entries()) await use(key, at, 2);
      expect(count.rows / keys.length).to.be.below(size / 10);
    });

    it('caches a frequently used collection even after many others have filled the cache', async () => {
      const ring = await new SimRing(2, options).bootstrap();
      const keys = range(40 * nodes).map((at) => `h${at}`);
      for (const key of keys) await ring.run(0, ...populateCommand(key, 100));
      await restart(ring);
      for (const key of keys.slice(1)) await ring.run(0, 'HLEN', key);
      for (const _ of range(100)) await ring.run(0, 'HGET', 'h0', 'e0');
      const count = countRows(ring);
      expect(await ring.run(0, 'HLEN', 'h0')).to.equal(100);
      expect(count.rows).to.be.below(100);
    });

    it('gives the same pipeline replies for uncached collections as for cached ones', async () => {
      const pipelines = fc.array(pipeline, { minLength: 2, maxLength: 4 });
      const property = fc.property(fc.nat(), pipelines, async (seed, all) => {
        const ring = await new SimRing(seed, options).bootstrap();
        const warm = await new SimNode(seed).start();
        const session = warm.session();
        const compare = async (commands: readonly CommandArg[][]): Promise<void> => {
          const connection = ring.connect(seed % nodes);
          const replies = commands.map((words) => connection.send(...words));
          for (const [at, words] of commands.entries()) {
            const expected = await warm.time.run(warm.begin(session, ...words));
            expect(await ring.time.run(replies[at]), `${at}: ${words}`).to.deep.equal(expected);
          }
        };
        await compare(['h1', 'h2', 's', 'z'].map((key) => populateCommand(key, 3)));
        for (const commands of all) {
          await restart(ring);
          await compare([...commands, ...fullReads]);
        }
      });
      await fc.assert(property, { numRuns: 30 / nodes });
    });
  });
}
