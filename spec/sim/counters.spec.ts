import { expect } from 'chai';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import {
  counterCommands,
  largestRowBytes,
  maxCounterBytes,
  simulateCounters,
  toCount,
} from './counters.ts';
import type { CommandArg } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';

type Commands = readonly (readonly CommandArg[])[];

/** The commands before a partition, on its two sides, and after it has healed. */
interface Schedule {
  readonly before?: Commands;
  readonly first: Commands;
  readonly second: Commands;
  readonly after?: Commands;
}

/** `['SLEEP', ms]` advances the time. */
async function runAll(ring: SimRing, node: number, commands: Commands = []): Promise<void> {
  for (const words of commands) {
    const isSleep = words[0] === 'SLEEP';
    if (!isSleep)
      expect(`${await ring.run(node, ...words)}`, `${words[0]}`).not.to.match(/^-[A-Z]/);
    await ring.time.advance(isSleep ? Number(words[1]) : 20);
  }
}

async function ownersOf(ring: SimRing): Promise<number[]> {
  const names = (await ring.run(0, 'DYN.RING', 'OWNERS', 'k')) as readonly string[];
  return names.map((name) => Number(name.slice(1)) - 1);
}

/** The `second` side has the coordinator of the key `k`. The first has only an owner or a fallback. */
async function runPartitioned(first: 'owner' | 'fallback', schedule: Schedule): Promise<SimRing> {
  const directives = { quorum: '2 1 1', partitions: '8', 'sloppy-increments': 'yes' };
  const ring = await new SimRing(7, { nodes: 3, directives }).bootstrap();
  const [coordinator = 0, owner = 0] = await ownersOf(ring);
  const isolated = first === 'owner' ? owner : 3 - coordinator - owner;
  await ring.time.advance(1000);
  await runAll(ring, coordinator, schedule.before);
  const setLinks = (change: 'cut' | 'heal'): void => {
    for (const other of ring.present.filter((node) => node !== isolated)) {
      ring[change](isolated, other);
      ring[change](other, isolated);
    }
  };
  setLinks('cut');
  await ring.time.advance(4000);
  await runAll(ring, isolated, schedule.first);
  await runAll(ring, coordinator, schedule.second);
  setLinks('heal');
  await ring.time.advance(15_000);
  await runAll(ring, coordinator, schedule.after);
  return ring;
}

async function expectCount(
  ring: SimRing,
  read: readonly CommandArg[],
  count: number | null,
): Promise<void> {
  for (const node of ring.present) expect(toCount(await ring.run(node, ...read))).to.equal(count);
}

for (const [name, commands] of Object.entries(counterCommands)) {
  const add = (amount: number) => commands.add('k', amount);
  const set = (value: number) => commands.set('k', value);
  const remove = commands.remove('k');
  const read = commands.read('k');
  const fillers = name === 'string' ? [] : Array.from({ length: 4000 }, (_, at) => at);
  const copy = [
    [...commands.set('{k}source', 10), ...fillers],
    ['COPY', '{k}source', 'k'],
  ];
  const anywhere: readonly (readonly [string, Schedule, number | null])[] = [
    ['adds up when both sides create it', { first: [add(1), add(2)], second: [add(4)] }, 7],
    ['adds fractions', { before: [add(1)], first: [add(0.25)], second: [add(-2.5)] }, -1.25],
    ['counts a plain value once', { before: [set(10)], first: [add(1)], second: [add(2)] }, 13],
    ['counts a copied value once', { before: copy, first: [add(1)], second: [add(2)] }, 13],
    ['adds to a copied value', { before: copy, first: [add(1)], second: [], after: [add(2)] }, 13],
    [
      'drops the old total when it is set',
      { before: [add(1000)], first: [set(100)], second: [] },
      100,
    ],
    [
      'adds later increments to a new value',
      { before: [add(1000)], first: [set(100)], second: [add(3)], after: [add(1)] },
      104,
    ],
    [
      'keeps increments that a removal missed',
      { before: [add(10)], first: [add(3)], second: [remove] },
      3,
    ],
    [
      'expires with all increments made in time',
      { before: [add(10), ['EXPIRE', 'k', 6]], first: [add(1)], second: [['SLEEP', 3000]] },
      null,
    ],
    [
      'starts again after it has expired',
      { before: [add(10), ['EXPIRE', 'k', 2]], first: [add(1)], second: [] },
      1,
    ],
  ];
  const onOwners: typeof anywhere = [
    ['drops a removed total', { before: [add(10)], first: [remove], second: [add(3)] }, 3],
    ['drops a removed plain value', { before: [set(10)], first: [remove], second: [add(3)] }, 3],
    [
      'drops the total of a deleted key',
      { before: [set(5), add(10)], first: [['DEL', 'k']], second: [add(3)] },
      3,
    ],
    [
      'adds up after a removal',
      { before: [add(10)], first: [remove, add(1)], second: [add(3)] },
      4,
    ],
    ['stays removed', { before: [add(10)], first: [remove], second: [add(3), remove] }, null],
    [
      'starts again after a flush',
      { before: [add(10), ['FLUSHDB']], first: [add(1)], second: [add(2)] },
      3,
    ],
    [
      'survives if one side extends its expiry',
      {
        before: [add(10), ['EXPIRE', 'k', 6]],
        first: [add(1)],
        second: [['EXPIRE', 'k', 900], ['SLEEP', 3000], add(2)],
      },
      13,
    ],
  ];
  for (const side of ['owner', 'fallback'] as const) {
    describe(`a ${name} counter with a partitioned ${side}`, () => {
      for (const [title, schedule, count] of side === 'owner'
        ? [...anywhere, ...onOwners]
        : anywhere) {
        it(title, async () => {
          const ring = await runPartitioned(side, schedule);
          await expectCount(ring, read, count);
          await expectCount(ring, ['EXISTS', 'k'], count === null ? 0 : 1);
          expect(await ring.run(0, 'KEYS', 'k')).to.deep.equal(count === null ? [] : ['k']);
        });
      }

      for (const when of ['before', 'first', 'second'] as const) {
        it(`keeps an expiry from the ${when} step`, async () => {
          const schedule = { before: [add(1)], first: [add(1)], second: [add(1)] };
          const ring = await runPartitioned(side, {
            ...schedule,
            [when]: [add(1), ['EXPIRE', 'k', 900]],
          });
          await expectCount(ring, read, 3);
          expect(await ring.run(0, 'TTL', 'k')).to.be.within(800, 900);
        });
      }
    });
  }
}

describe('a string counter with concurrent siblings', () => {
  const incr = ['INCRBY', 'k', 5];

  it('shows its sum to every command', async () => {
    const ring = await runPartitioned('owner', { first: [incr], second: [incr] });
    expect(await ring.run(0, 'DYN.GET', 'k')).to.have.deep.property('1', ['10']);
    expect(await ring.run(0, 'MGET', 'k', 'k')).to.deep.equal(['10', '10']);
    expect(await ring.run(0, 'STRLEN', 'k')).to.equal(2);
    await runAll(ring, 0, [
      ['COPY', 'k', 'copy'],
      ['SET', 'plain', 10],
    ]);
    expect(await ring.run(0, 'DUMP', 'k')).to.deep.equal(await ring.run(0, 'DUMP', 'plain'));
    await runAll(ring, 0, [
      ['EXPIRE', 'k', 900],
      ['APPEND', 'k', 0],
    ]);
    expect(await ring.run(0, 'MGET', 'k', 'copy')).to.deep.equal(['100', '10']);
  });

  it('leaves only concurrent increments behind when it is renamed', async () => {
    const ring = await runPartitioned('owner', {
      before: [incr, incr],
      first: [['RENAME', 'k', '{k}new']],
      second: [incr],
    });
    expect(await ring.run(0, 'MGET', 'k', '{k}new')).to.deep.equal(['5', '10']);
  });

  it('is hidden by a value that is not a number', async () => {
    const ring = await runPartitioned('owner', { first: [['SET', 'k', 'text']], second: [incr] });
    expect(await ring.run(0, 'DYN.GET', 'k')).to.have.deep.property('1', ['text', '5']);
  });

  it('saturates at 64 bits', async () => {
    const large = [['INCRBY', 'k', '9000000000000000000']];
    const ring = await runPartitioned('owner', {
      first: large,
      second: large,
      after: [['DECR', 'k']],
    });
    expect(await ring.run(0, 'GET', 'k')).to.equal('9223372036854775806');
  });
});

describe('counters in a healthy ring', () => {
  it('reply like the plain values of a single node', async () => {
    const single = await new SimRing(9, { nodes: 1 }).bootstrap();
    const ring = await new SimRing(9, { nodes: 3 }).bootstrap();
    const random = ring.time.stream('commands');
    const amounts = [
      '1',
      '-7',
      '0',
      '0.1',
      '-0.0',
      '3.0e3',
      '1.0e-20',
      '1.7e308',
      '1.0e4000',
      'inf',
      '-inf',
      'text',
      '9223372036854775807',
      '-9223372036854775808',
    ];
    for (let left = 1000; left > 0; left -= 1) {
      const [key, { add, set, remove, read }] = random.pick(Object.entries(counterCommands));
      const words = random.pick([add, add, add, add, set, remove, read])(key, random.pick(amounts));
      expect(await ring.run(left % 3, ...words), words.join(' ')).to.deep.equal(
        await single.run(0, ...words),
      );
    }
  });

  it('are replaced by a SET on a coordinator that has missed increments', async () => {
    const ring = await new SimRing(9, {
      nodes: 3,
      directives: { 'hint-quota-bytes': '0' },
    }).bootstrap();
    const [coordinator = 0, other = 0] = await ownersOf(ring);
    ring.droppedKinds.add(peerKinds.roots);
    await ring.time.run(ring.stop(coordinator));
    await runAll(ring, other, [['INCRBY', 'k', 1000]]);
    await ring.startAll();
    await ring.time.advance(15_000);
    expect(await ring.run(coordinator, 'DYN.GET', 'k', 'LOCAL')).to.have.deep.property('1', []);
    await runAll(ring, coordinator, [['SET', 'k', 5]]);
    await expectCount(ring, ['GET', 'k'], 5);
  });
});

describe('counters after 100 crashes', () => {
  for (const nodes of [1, 3]) {
    it(`shrink below ${maxCounterBytes} bytes on ${nodes} nodes without another write`, async () => {
      const ring = await new SimRing(8, { nodes, directives: { partitions: '8' } }).bootstrap();
      const counters = Object.entries({ ...counterCommands, chunked: counterCommands.field });
      const fields = Array.from({ length: 4000 }, (_, at) => at);
      await runAll(ring, 0, [
        ['HSET', 'source', 'n', 0, ...fields],
        ['RENAME', 'source', 'chunked'],
      ]);
      for (let round = 0; round < 100; round += 1) {
        await runAll(
          ring,
          0,
          counters.map(([key, { add }]) => add(key, 1)),
        );
        for (const node of ring.present) ring.crash(node, 'process');
        await ring.startAll();
      }
      expect(largestRowBytes(ring)).to.be.above(1000);
      await ring.until(() => largestRowBytes(ring) < maxCounterBytes, 150_000, 'the rows shrink');
      for (const node of ring.present) ring.crash(node, 'process');
      await ring.startAll();
      for (const [key, { read }] of counters) await expectCount(ring, read(key), 100);
    });
  }
});

describe('the counter workload', () => {
  for (const seed of [1, 2, 3, 4]) {
    it(`loses no increment with seed ${seed}`, async () => {
      expect((await simulateCounters(seed)).failures).to.deep.equal([]);
    });
  }
});
