import { expect } from 'chai';
import { encodeDump } from '../../../lib/redis/rdb/dump.ts';
import type { CommandArg } from '../../sim/sim-connection.ts';
import { SimRing } from '../../sim/sim-ring.ts';

type Request = readonly CommandArg[];

const size = 12_000;
const removedCount = 10_500;
const names = Array.from({ length: size }, (_, at) => `m${at}`);
const id = (ms: number): string =>
  Buffer.from(ms.toString(16).padStart(16, '0').padEnd(32, '0'), 'hex').toString('latin1');

const payloads = {
  list: () => encodeDump({ type: 'list', items: names }),
  set: () => encodeDump({ type: 'set', members: names }),
  hash: () => encodeDump({ type: 'hash', fields: names.map((name) => [name, name]) }),
  zset: () => encodeDump({ type: 'sortedSet', members: names.map((name, at) => [name, at]) }),
  stream: () =>
    encodeDump({
      type: 'stream',
      entries: names.map((name, at) => ({
        id: id(at + 1),
        fields: [Buffer.from('f'), Buffer.from(name)],
      })),
      ...{ lastId: id(size), maxDeletedId: id(0), entriesAdded: size, groups: [] },
    }),
};

interface Case {
  readonly type: keyof typeof payloads;
  readonly removal: Request;
  /** Returns the names, in any order. */
  readonly read: Request;
}

const removed = names.slice(0, removedCount);
const cases: readonly Case[] = [
  { type: 'list', removal: ['LTRIM', 'k', removedCount, -1], read: ['LRANGE', 'k', 0, -1] },
  { type: 'list', removal: ['LPOP', 'k', removedCount], read: ['LRANGE', 'k', 0, -1] },
  { type: 'set', removal: ['SREM', 'k', 'absent', ...removed], read: ['SMEMBERS', 'k'] },
  { type: 'hash', removal: ['HDEL', 'k', 'm0', ...removed], read: ['HKEYS', 'k'] },
  {
    type: 'zset',
    removal: ['ZREMRANGEBYSCORE', 'k', 0, `(${removedCount}`],
    read: ['ZRANGE', 'k', 0, -1],
  },
  {
    type: 'stream',
    removal: ['XTRIM', 'k', 'MAXLEN', size - removedCount],
    read: ['XRANGE', 'k', '-', '+'],
  },
];

describe('removing many elements', () => {
  it('takes a few records in a ring, keeps the TTL and survives a crash of all nodes', async () => {
    const ring = await new SimRing(1, {
      nodes: 3,
      directives: { appendfsync: 'always' },
    }).bootstrap();
    const recordsOf = (node: number): number => ring.at(node).disk.recovered().size;
    for (const { type, removal, read } of cases) {
      await ring.run(0, 'RESTORE', 'k', 1e9, payloads[type](), 'REPLACE');
      const before = recordsOf(1);
      expect(String(await ring.run(1, ...removal))).not.to.match(/^-/);
      expect(recordsOf(1) - before, `${removal[0]}`).to.be.below(1000);
      await ring.time.advance(1000);
      for (const node of ring.present) ring.crash(node, 'power');
      await ring.startAll();
      await ring.time.advance(3000);
      const found = `${await ring.run(2, ...read)}`.match(/m\d+/g) ?? [];
      expect(found.sort(), `${removal[0]}`).to.deep.equal(names.slice(removedCount).sort());
      expect(await ring.run(2, 'TTL', 'k')).to.be.above(0);
    }
  });

  it('takes a few records for a random selection too', async () => {
    const ring = await new SimRing(3, { nodes: 1 }).bootstrap();
    const members = [...names, ...names.map((name) => `${name}+`)];
    await ring.run(0, 'RESTORE', 'k', 0, encodeDump({ type: 'set', members }));
    const popped = (await ring.run(0, 'SPOP', 'k', size)) as string[];
    expect(Number((await ring.info(0)).get('records'))).to.be.below(1000);
    const left = (await ring.run(0, 'SMEMBERS', 'k')) as string[];
    expect([...popped, ...left].sort()).to.deep.equal(members.sort());
  });

  it('includes the writes that other clients make during the copy', async () => {
    const ring = await new SimRing(2, { nodes: 1 }).bootstrap();
    await ring.run(0, 'RESTORE', 'k', 0, payloads.zset());
    const [trimmer, writer] = [ring.connect(0), ring.connect(0)];
    const trimmed = trimmer.send('ZREMRANGEBYRANK', 'k', 0, removedCount - 1);
    const added = writer.send('ZADD', 'k', -1, 'lowest', 1e6, 'm5', 3, 'm11999', 2e6, 'highest');
    const gone = writer.send('ZREM', 'k', 'm7', 'm8', 'm11000');
    expect(await ring.time.run(Promise.all([added, gone]))).to.deep.equal([2, 3]);
    expect(await ring.time.run(trimmed)).to.equal(removedCount);
    const kept = names.slice(removedCount + 1, -1).filter((name) => name !== 'm11000');
    for (const _ of ['cached', 'reloaded']) {
      expect(await ring.run(0, 'ZRANGE', 'k', 0, -1)).to.deep.equal([...kept, 'm5', 'highest']);
      ring.crash(0, 'process');
      await ring.startAll();
    }
  });
});
