/** Tests that the blocked clients of a node share their registrations and reads. */

import { expect } from 'chai';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import type { Transport } from '../../lib/cluster/transport/transport.ts';
import { confirmAfterMs, lingerMs } from '../../lib/replication/blocking/key-waits.ts';
import { loadReleasedNode } from './released-program.ts';
import type { CommandArg } from './sim-connection.ts';
import { SimRing, type SimRingOptions } from './sim-ring.ts';
import { simulateWorkers, type WorkerType, workerTypes } from './workers.ts';

const nodes = 5;
const queues = Array.from({ length: 20 }, (_, at) => `queue:${at}`);
const { joinWait: join, wake, leaveWait: leave, acquireLease } = peerKinds;

function createRing(options: Partial<SimRingOptions> = {}): Promise<SimRing> {
  return new SimRing(3, { nodes, network: { delayMs: () => 1 }, ...options }).bootstrap();
}

/** Returns a function that counts the peer requests of the given kinds from now on. */
function countRequests(ring: SimRing): (...kinds: readonly number[]) => number {
  const sent: number[] = [];
  for (const machine of ring.machines) {
    const transport = machine.transport as Transport;
    const call = transport.call.bind(transport);
    transport.call = (peer, kind, ...rest) => {
      sent.push(kind);
      return call(peer, kind, ...rest);
    };
  }
  return (...kinds) => sent.filter((kind) => kinds.includes(kind)).length;
}

/** Starts a command. Its reply is added to `replies` as JSON. */
function block(ring: SimRing, node: number, words: readonly CommandArg[], replies: string[]): void {
  ring.begin(node, ring.session(node), ...words).then((reply) => {
    replies.push(JSON.stringify(reply));
  });
}

/** Leaves every node watching the command's keys, without a blocked client. */
async function warmUp(ring: SimRing, ...words: readonly CommandArg[]): Promise<void> {
  for (const node of ring.present) block(ring, node, words, []);
  await ring.time.advance(300);
}

describe('idle workers that repeat a blocking command', () => {
  const move: WorkerType = {
    add: workerTypes.BRPOP.add,
    take: ([source = ''], ms) => ['BLMOVE', source, 'taken', 'LEFT', 'LEFT', ms / 1000],
  };
  const types: Record<string, WorkerType> = { ...workerTypes, BLMOVE: move };
  for (const [name, type] of Object.entries(types)) {
    for (const strict of ['no', 'yes']) {
      it(`share registrations and reads in ${name}, with quorum-strict ${strict}`, async () => {
        const ring = await createRing({ directives: { 'quorum-strict': strict } });
        for (const key of queues) if (type.create) await ring.run(0, ...type.create(key));
        const jobs: unknown[] = [];
        const work = async (node: number): Promise<void> => {
          let reply: unknown = '*nil';
          while (reply === '*nil')
            reply = await ring.begin(node, ring.session(node), ...type.take(queues, 2000));
          jobs.push(reply);
        };
        const workers = 200;
        for (let at = 0; at < workers; at += 1)
          ring.time.timers().after(10 * at, () => void work(at % nodes));
        await ring.time.advance(3000);
        const count = countRequests(ring);
        const seconds = 4;
        await ring.time.advance(seconds * 1000);
        expect([jobs, count(join, wake, leave)]).to.deep.equal([[], 0]);
        const reads = count(peerKinds.forward, peerKinds.read, acquireLease);
        expect(reads).to.be.at.most(seconds * nodes * queues.length);
        await ring.run(0, ...type.add('queue:0', 'job'));
        await ring.time.advance(100);
        expect(jobs).to.have.length(type.isBroadcast ? workers : 1);
      });
    }
  }
});

describe('a key that a node presumes empty', () => {
  it('is no longer watched some time after the last client has left', async () => {
    const ring = await createRing();
    await warmUp(ring, 'BRPOP', ...queues, 0.1);
    await ring.time.advance(lingerMs + 500);
    const count = countRequests(ring);
    for (const key of queues) await ring.run(0, 'RPUSH', key, 'job');
    expect(count(join, wake, leave)).to.equal(0);
  });

  it('gives simultaneous elements to the longest-waiting clients of all nodes', async () => {
    const ring = await createRing();
    await warmUp(ring, 'BRPOP', ...queues, 0.1);
    const replies = [0, 0, 3, 0, 1, 2, 4].map((): string[] => []);
    for (const [at, node] of [0, 0, 3, 0, 1, 2, 4].entries()) {
      block(ring, node, ['BRPOP', ...queues, 0], replies[at] as string[]);
      await ring.time.advance(10);
    }
    await ring.run(1, 'RPUSH', 'queue:7', 'a', 'b', 'c', 'd');
    await ring.time.advance(100);
    expect(replies.map(({ length }) => length)).to.deep.equal([1, 1, 1, 1, 0, 0, 0]);
  });

  for (const timeout of [0.001, 0]) {
    it(`fails with WRONGTYPE although the wakeup is lost (timeout ${timeout})`, async () => {
      const ring = await createRing();
      await warmUp(ring, 'BRPOP', ...queues, 0.1);
      ring.droppedKinds.add(wake);
      await ring.run(0, 'SET', 'queue:7', 'text');
      const replies: string[] = [];
      for (const node of ring.present) block(ring, node, ['BRPOP', ...queues, timeout], replies);
      await ring.time.advance(confirmAfterMs + 500);
      expect(replies.filter((reply) => reply.includes('WRONGTYPE'))).to.have.length(nodes);
    });
  }

  const readGroup = workerTypes.XREADGROUP.take;
  for (const change of ['XGROUP DESTROY log g', 'DEL log', 'FLUSHALL']) {
    it(`unblocks its consumers after ${change}, and fails later ones with NOGROUP`, async () => {
      const ring = await createRing();
      await ring.run(0, ...workerTypes.XREADGROUP.create('log'));
      await warmUp(ring, ...readGroup(['log'], 100));
      const [early, late]: [string[], string[]] = [[], []];
      for (const node of ring.present) block(ring, node, readGroup(['log'], 0), early);
      await ring.time.advance(20);
      await ring.run(0, ...change.split(' '));
      for (const node of ring.present) block(ring, node, readGroup(['log'], 0), late);
      await ring.time.advance(100);
      expect(early.filter((reply) => /no longer exists/.test(reply))).to.have.length(nodes);
      expect(late.filter((reply) => /NOGROUP No such key/.test(reply))).to.have.length(nodes);
    });
  }

  it('delivers the entries of a group that was rewound', async () => {
    const ring = await createRing();
    for (const job of ['a', 'b', 'c']) await ring.run(0, 'XADD', 'log', '*', 'job', job);
    await ring.run(0, ...workerTypes.XREADGROUP.create('log'));
    await warmUp(ring, ...readGroup(['log'], 100));
    await ring.run(0, 'XGROUP', 'SETID', 'log', 'g', 0);
    const replies: string[] = [];
    block(ring, 0, readGroup(['log'], 0), replies);
    await ring.time.advance(confirmAfterMs + 500);
    for (const _ of ['b', 'c']) block(ring, 0, readGroup(['log'], 0), replies);
    await ring.time.advance(100);
    expect(replies).to.have.length(3);
  });

  it('is not confirmed by a single replica when R + W <= N', async () => {
    const ring = await createRing({ quorum: [3, 1, 1] });
    ring.droppedKinds.add(wake).add(peerKinds.commit);
    for (const node of ring.present) {
      await warmUp(ring, 'BRPOP', `q${node}`, 0.1);
      await ring.run(0, 'RPUSH', `q${node}`, 'job');
      expect(await ring.run(node, 'BRPOP', `q${node}`, 0.001)).to.deep.equal([`q${node}`, 'job']);
    }
  });
});

describe('a consumer that is blocked in XREADGROUP CLAIM', () => {
  const streams = ['a', 'b', 'c', 'd', 'e'];
  const claim = (minIdleMs: number, blockMs: number): CommandArg[] => [
    ...['XREADGROUP', 'GROUP', 'g', 'claimer', 'CLAIM', minIdleMs, 'BLOCK', blockMs, 'STREAMS'],
    ...streams,
    ...streams.map(() => '>'),
  ];
  let ring: SimRing;
  let replies: string[];
  beforeEach(async () => {
    [ring, replies] = [await createRing(), []];
    for (const key of streams) await ring.run(0, ...workerTypes.XREADGROUP.create(key));
    await ring.run(0, 'XADD', 'd', '7-7', 'job', 'abandoned');
    await ring.run(0, ...workerTypes.XREADGROUP.take(['d'], 1));
    await warmUp(ring, ...workerTypes.XREADGROUP.take(streams, 100));
  });

  it('claims an idle entry at once, although the streams are presumed empty', async () => {
    expect(JSON.stringify(await ring.run(1, ...claim(100, 1)))).to.contain('abandoned');
  });

  it('is the only one to receive an entry that becomes idle later', async () => {
    for (const node of ring.present) block(ring, node, claim(2000, 0), replies);
    await ring.time.advance(1000);
    expect(replies).to.deep.equal([]);
    await ring.time.advance(1500);
    expect(replies).to.have.length(1);
    expect(replies[0]).to.contain('abandoned');
  });

  it('receives a new entry, and otherwise nil at its timeout', async () => {
    for (const node of [1, 2]) block(ring, node, claim(60_000, 1000), replies);
    await ring.time.advance(250);
    await ring.run(0, 'XADD', 'b', '*', 'job', 'fresh');
    await ring.time.advance(600);
    expect(replies).to.have.length(1);
    expect(replies[0]).to.contain('fresh');
    await ring.time.advance(300);
    expect(replies.slice(1)).to.deep.equal(['"*nil"']);
  });
});

describe('XREAD clients that are blocked on one stream', () => {
  it('share one read per node for each entry', async () => {
    const ring = await createRing();
    const replies: string[] = [];
    const readers = 1000;
    for (let at = 0; at < readers; at += 1)
      block(ring, at % nodes, ['XREAD', 'BLOCK', 60_000 + at, 'STREAMS', 'log', '$'], replies);
    await ring.time.advance(100);
    const reads = async (): Promise<number> => {
      let sum = 0;
      for (const node of ring.present) sum += Number((await ring.info(node)).get('writes'));
      return sum;
    };
    const before = await reads();
    await ring.run(0, 'XADD', 'log', '1-1', 'n', '1');
    await ring.time.advance(100);
    expect(replies).to.have.length(readers);
    expect([...new Set(replies)]).to.deep.equal(['[["log",[["1-1",["n","1"]]]]]']);
    expect((await reads()) - before).to.be.within(1, 1 + nodes);
    const calls = (await ring.info(0, 'commandstats')).get('cmdstat_xread');
    expect(calls).to.match(new RegExp(`^calls=${readers / nodes},`));
  });

  it('do not share a read across databases, counts or IDs', async () => {
    const ring = await createRing();
    const other = ring.connect(0);
    await ring.time.run(other.send('SELECT', 1));
    const replies = [
      other.send('XREAD', 'BLOCK', 500, 'STREAMS', 'log', 0),
      ring.connect(0).send('XREAD', 'BLOCK', 500, 'STREAMS', 'log', 0),
      ring.connect(0).send('XREAD', 'COUNT', 1, 'BLOCK', 500, 'STREAMS', 'log', 0),
      ring.connect(0).send('XREAD', 'BLOCK', 500, 'STREAMS', 'log', 1),
    ];
    await ring.time.advance(100);
    const addTwo = "for id = 1, 2 do redis.call('xadd', KEYS[1], id, 'n', id) end";
    await ring.run(1, 'EVAL', addTwo, 1, 'log');
    const results = await ring.time.run(Promise.all(replies));
    expect(results.map((reply) => JSON.stringify(reply).match(/\d-0/g))).to.deep.equal([
      null,
      ['1-0', '2-0'],
      ['1-0'],
      ['2-0'],
    ]);
  });
});

describe('blocked clients in a ring with members on version 0.3.0', () => {
  for (const [name, type] of Object.entries<WorkerType>(workerTypes)) {
    it(`are all served in ${name}, whichever version coordinates the key`, async function () {
      const release = await loadReleasedNode();
      if (release === undefined) this.skip();
      const program = (index: number) => (index % 2 === 0 ? undefined : release);
      const ring = await createRing({ nodes: 4, program });
      for (const key of queues) if (type.create) await ring.run(0, ...type.create(key));
      const random = ring.time.stream('clients');
      for (const key of queues.slice(0, 12)) {
        const replies: string[] = [];
        const take = type.take([key, 'queue:19'], 0);
        await warmUp(ring, ...type.take([key, 'queue:19'], 100));
        const quitter = ring.session(random.below(4));
        void ring.begin(Number(quitter.localAddress.slice(1)) - 1, quitter, ...take);
        await ring.time.advance(50);
        quitter.disconnect();
        for (let at = 0; at < 6; at += 1) {
          const later = (run: () => void) => ring.time.timers().after(random.below(30), run);
          later(() => block(ring, at % 4, take, replies));
          later(() => block(ring, random.below(4), type.add(key, `job ${at}`), []));
        }
        await ring.time.advance(300);
        expect(
          replies.filter((reply) => reply.includes('job')),
          key,
        ).to.have.length(6);
      }
    });
  }
});

describe('the worker workload', () => {
  for (const seed of [1, 2, 3]) {
    it(`passes with seed ${seed}`, async () => {
      expect((await simulateWorkers(seed)).failures).to.deep.equal([]);
    });
  }
});

describe('a woken client that pops a newer element in strict mode', () => {
  it('leaves the older element to another client', async () => {
    const ring = await createRing({ directives: { 'quorum-strict': 'yes' } });
    for (let gapMs = 0; gapMs < 12; gapMs += 1) {
      const key = `stack:${gapMs}`;
      const replies: string[] = [];
      for (const node of ring.present) block(ring, node, ['BLPOP', key, 0], replies);
      await ring.time.advance(300);
      for (const node of ring.present) {
        block(ring, node, ['LPUSH', key, node], []);
        await ring.time.advance(gapMs / 2);
      }
      await ring.time.advance(500);
      expect(replies, key).to.have.length(nodes);
    }
  });
});
