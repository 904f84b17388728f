/** Delivery of popped elements when the coordinator or the client's node fails before the reply. */
import { expect } from 'chai';
import { noop } from '../../lib/base/later.ts';
import { transactionKinds } from '../../lib/replication/transactions/peer-kinds.ts';
import { SimRing } from './sim-ring.ts';

/** Fault times that span a pop, which takes about 5 ms. */
const delaysMs = [0, 1, 2, 3, 4, 5];
const directives = { 'request-timeout-ms': '500' };
/** Time for peers to mark a crashed node as down and resume serving. */
const downMs = 1000;
/** Time within which an undelivered element is requeued. */
const backMs = 6000;

const isOnceAtMost = (left: readonly string[]): boolean => ['', 'job'].includes(left.join());

async function returnedIn(ring: SimRing): Promise<number> {
  let sum = 0;
  for (const node of ring.present) sum += Number((await ring.info(node)).get('elements_returned'));
  return sum;
}

interface Roles {
  /** The coordinator of the key. */
  readonly first: number;
  readonly other: number;
}

const cases: readonly (readonly [string, (roles: Roles) => readonly [at: number, dies: number]])[] =
  [
    ["the client's node crashes", ({ other }) => [other, other]],
    ['the coordinator crashes', ({ first, other }) => [other, first]],
    ["the client's node is the coordinator and crashes", ({ first }) => [first, first]],
  ];

describe('unacknowledged pops', () => {
  let ring: SimRing;
  before(async () => {
    ring = await new SimRing(43, { nodes: 3, directives }).found();
  });

  for (const [what, roles] of cases) {
    it(`does not lose a popped element when ${what}`, async () => {
      const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'queue')) as readonly string[];
      const [first = 0, other = 0] = owners.map((name) => Number(name.slice(1)) - 1);
      const [at, dies] = roles({ first, other });
      const witness = [0, 1, 2].find((node) => node !== dies) ?? 0;
      for (const delayMs of delaysMs) {
        await ring.run(witness, 'RPUSH', 'queue', 'job');
        let got: unknown = '*nil';
        const answer = ring.begin(at, ring.session(at), 'BLPOP', 'queue', 1);
        answer.listen((value) => {
          got = value;
        }, noop);
        await ring.time.advance(delayMs);
        ring.crash(dies, 'process');
        await ring.time.advance(downMs);
        await ring.time.run(ring.start(dies));
        await ring.time.advance(backMs);
        const left = await ring.run(witness, 'LRANGE', 'queue', 0, -1);
        // If the client's node crashes after replying but before confirming, the element is
        // requeued.
        if (got === '*nil') expect(left, `after ${delayMs} ms`).to.deep.equal(['job']);
        else {
          expect(got, `after ${delayMs} ms`).to.deep.equal(['queue', 'job']);
          if (at === dies) expect(left, `after ${delayMs} ms`).to.satisfy(isOnceAtMost);
          else expect(left, `after ${delayMs} ms`).to.deep.equal([]);
        }
        await ring.run(witness, 'DEL', 'queue');
      }
    });
  }

  it('does not lose an element when the coordinator and then the other owners crash', async () => {
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'queue')) as readonly string[];
    const [first = 0, ...others] = owners.map((name) => Number(name.slice(1)) - 1);
    for (const delayMs of [0.5, 1, 1.5, 2, 3]) {
      await ring.run(first, 'RPUSH', 'queue', 'job');
      await ring.time.advance(100);
      let got: unknown;
      ring.begin(first, ring.session(first), 'LPOP', 'queue').listen((value) => {
        got = value;
      }, noop);
      await ring.time.advance(delayMs);
      ring.crash(first, 'power');
      await ring.time.advance(700);
      for (const other of others) ring.crash(other, 'process');
      await ring.startAll();
      await ring.time.advance(2 * backMs);
      const left = await ring.run(first, 'LRANGE', 'queue', 0, -1);
      if (got === undefined) expect(left, `after ${delayMs} ms`).to.deep.equal(['job']);
      await ring.run(first, 'DEL', 'queue');
    }
  });

  it('does not lose an element whose removal was stored only on the crashed coordinator', async () => {
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'queue')) as readonly string[];
    const [first = 0, ...others] = owners.map((name) => Number(name.slice(1)) - 1);
    const [witness = 0] = others;
    for (const delayMs of delaysMs) {
      await ring.run(witness, 'RPUSH', 'queue', 'job');
      let got: unknown;
      ring.begin(first, ring.session(first), 'LPOP', 'queue').listen((value) => {
        got = value;
      }, noop);
      await ring.time.advance(delayMs);
      for (const other of others) ring.cut(first, other);
      await ring.time.advance(20);
      ring.crash(first, 'process');
      for (const other of others) ring.mend(first, other);
      await ring.time.advance(downMs);
      await ring.time.run(ring.start(first));
      await ring.time.advance(backMs);
      const left = await ring.run(first, 'LRANGE', 'queue', 0, -1);
      if (got !== 'job') expect(left, `after ${delayMs} ms`).to.deep.equal(['job']);
      await ring.run(witness, 'DEL', 'queue');
    }
  });

  it('does not requeue a delivered element when the coordinator crashes during confirmation', async () => {
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'queue')) as readonly string[];
    const [first = 0, other = 0] = owners.map((name) => Number(name.slice(1)) - 1);
    for (let tenths = 0; tenths <= 16; tenths += 2) {
      await ring.run(other, 'RPUSH', 'queue', 'job');
      const answer = ring.begin(other, ring.session(other), 'LPOP', 'queue');
      answer.listen(() => {
        ring.time.timers().after(tenths / 10, () => ring.crash(first, 'process'));
      }, noop);
      await ring.time.advance(downMs);
      expect(await answer).to.equal('job');
      await ring.time.run(ring.start(first));
      await ring.time.advance(backMs);
      expect(await ring.run(other, 'DEL', 'queue'), `after ${tenths / 10} ms`).to.equal(0);
    }
  });

  it('requeues an undelivered element after all nodes crash', async () => {
    for (const delayMs of delaysMs) {
      await ring.run(0, 'RPUSH', 'queue', 'job');
      const session = ring.session(0);
      session.unackedPops = [];
      ring.begin(0, session, 'LPOP', 'queue').listen(noop, noop);
      await ring.time.advance(10 + delayMs);
      for (const node of ring.present) ring.crash(node, 'process');
      await ring.time.run(Promise.all([0, 1, 2].map((node) => ring.start(node))));
      await ring.time.advance(backMs);
      expect(await ring.run(0, 'LPOP', 'queue', 5), `after ${delayMs} ms`).to.deep.equal(['job']);
    }
  });

  it('requeues an element only once when its coordinator returns after a long outage', async () => {
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'queue')) as readonly string[];
    const [first = 0, other = 0] = owners.map((name) => Number(name.slice(1)) - 1);
    await ring.run(other, 'RPUSH', 'queue', 'job', 'next');
    const session = ring.session(first);
    session.unackedPops = [];
    await ring.time.run(Promise.resolve(ring.begin(first, session, 'LPOP', 'queue')));
    ring.crash(first, 'process');
    await ring.time.advance(downMs);
    expect(await ring.run(other, 'RPOP', 'queue')).to.equal('next');
    await ring.time.advance(backMs);
    expect(await ring.run(other, 'LPOP', 'queue')).to.equal('job');
    await ring.time.run(ring.start(first));
    await ring.time.advance(backMs);
    expect(await ring.run(first, 'LLEN', 'queue')).to.equal(0);
  });

  it('requeues every element of a batch of pops after the coordinator crashes', async () => {
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'queue')) as readonly string[];
    const [first = 0, other = 0] = owners.map((name) => Number(name.slice(1)) - 1);
    const jobs = Array.from({ length: 10 }, (_, at) => `job${at}`);
    await ring.run(other, 'RPUSH', 'queue', ...jobs, 'last');
    const pops = jobs.map(() => {
      const session = ring.session(first);
      session.unackedPops = [];
      return ring.begin(first, session, 'LPOP', 'queue');
    });
    expect(await ring.time.run(Promise.all(pops))).to.deep.equal(jobs);
    ring.crash(first, 'process');
    await ring.time.advance(backMs);
    expect(await ring.run(other, 'LPOP', 'queue', 20)).to.deep.equal([...jobs, 'last']);
    await ring.time.run(ring.start(first));
    await ring.time.advance(backMs);
  });

  it('does not requeue an element into a database that has since been flushed', async () => {
    await ring.run(0, 'RPUSH', 'queue', 'job');
    const session = ring.session(0);
    session.unackedPops = [];
    await ring.time.run(Promise.resolve(ring.begin(0, session, 'LPOP', 'queue')));
    await ring.run(1, 'FLUSHDB');
    await ring.time.advance(backMs);
    expect(await ring.run(1, 'DBSIZE')).to.equal(0);
  });

  it('delivers no element twice during a rolling restart', async () => {
    const got: string[] = [];
    const answers: PromiseLike<unknown>[] = [];
    let isOver = false;
    let restarted = 0;
    const consume = async (): Promise<void> => {
      for (let count = 0; !isOver; count += 1) {
        const [from, to] = [(restarted + 1) % 3, (restarted + 2) % 3];
        const key = `jobs${count % 20}`;
        await ring.begin(from, ring.session(from), 'RPUSH', key, `job${count}`);
        ring.begin(to, ring.session(to), 'LPOP', key).listen((job) => got.push(String(job)), noop);
        await new Promise<void>((settle) => ring.time.timers().after(2, settle));
      }
    };
    answers.push(consume());
    for (restarted of [0, 1, 2]) {
      await ring.time.run(ring.stop(restarted));
      await ring.time.run(ring.start(restarted));
      await ring.time.advance(200);
    }
    isOver = true;
    await ring.time.run(Promise.all(answers));
    await ring.time.advance(backMs);
    for (let key = 0; key < 20; key += 1) {
      got.push(...((await ring.run(0, 'LRANGE', `jobs${key}`, 0, -1)) as string[]));
    }
    const jobs = got.filter((job) => job.startsWith('job'));
    const twice = jobs.filter((job, at) => jobs.indexOf(job) < at);
    expect(jobs.length).to.be.above(50);
    expect(twice).to.deep.equal([]);
  });

  it("does not requeue a delivered element when the client's node stops before confirming it", async () => {
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'last')) as readonly string[];
    const [, other = 0] = owners.map((name) => Number(name.slice(1)) - 1);
    await ring.run(other, 'RPUSH', 'last', 'job');
    ring.withheld.add(transactionKinds.ackPops);
    expect(await ring.run(other, 'LPOP', 'last')).to.equal('job');
    await ring.time.advance(210);
    ring.withheld.clear();
    await ring.time.run(ring.stop(other));
    await ring.time.run(ring.start(other));
    await ring.time.advance(backMs);
    expect(await ring.run(other, 'LRANGE', 'last', 0, -1)).to.deep.equal([]);
  });

  it('delivers each element exactly once when an owner is paused or partitioned', async () => {
    const others = (node: number): readonly number[] => [0, 1, 2].filter((one) => one !== node);
    const ways = {
      'is paused': (node: number) => {
        ring.pause(node);
        return () => ring.resume(node);
      },
      'is partitioned': (node: number) => {
        for (const other of others(node)) {
          ring.cut(node, other);
          ring.cut(other, node);
        }
        return () => {
          for (const other of others(node)) {
            ring.mend(node, other);
            ring.mend(other, node);
          }
        };
      },
    };
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'queue')) as readonly string[];
    const jobs = Array.from({ length: 20 }, (_, at) => `job${at}`);
    for (const [what, begin] of Object.entries(ways)) {
      for (const away of owners.map((name) => Number(name.slice(1)) - 1)) {
        const [at = 0] = others(away);
        await ring.run(at, 'RPUSH', 'queue', ...jobs);
        const got: string[] = [];
        for (const _ of jobs) {
          ring
            .begin(at, ring.session(at), 'LPOP', 'queue')
            .listen((job) => got.push(String(job)), noop);
        }
        await ring.time.advance(4);
        const end = begin(away);
        await ring.time.advance(3000);
        end();
        await ring.time.advance(backMs);
        got.push(...((await ring.run(at, 'LRANGE', 'queue', 0, -1)) as readonly string[]));
        // Some pops return errors while the coordinator is unreachable.
        const had = got.filter((job) => job.startsWith('job'));
        expect(had.sort(), `n${away + 1} ${what}`).to.deep.equal(jobs.toSorted());
        await ring.run(at, 'DEL', 'queue');
      }
    }
  });

  it("does not requeue a delivered element, whenever the coordinator's partition heals", async () => {
    const [name = ''] = (await ring.run(0, 'DYN.RING', 'OWNERS', 'queue')) as readonly string[];
    const first = Number(name.slice(1)) - 1;
    const others = [0, 1, 2].filter((node) => node !== first);
    const [at = 0] = others;
    const pairs = others.flatMap((node) => [[first, node] as const, [node, first] as const]);
    for (let cutMs = 2000; cutMs < 4000; cutMs += 70) {
      await ring.run(at, 'RPUSH', 'queue', 'job');
      expect(await ring.run(at, 'LPOP', 'queue')).to.equal('job');
      for (const pair of pairs) ring.cut(...pair);
      await ring.time.advance(cutMs);
      for (const pair of pairs) ring.mend(...pair);
      await ring.time.advance(backMs);
      expect(await ring.run(at, 'LLEN', 'queue'), `after ${cutMs} ms`).to.equal(0);
    }
  });

  it("restores the key's TTL on requeue, and drops the element if the key has expired", async () => {
    const keys = ring.present.flatMap((node) => [`lasting ${node}`, `brief ${node}`]);
    for (const [at, key] of keys.entries()) {
      const node = Math.floor(at / 2);
      await ring.run(node, 'RPUSH', key, 'reply');
      await ring.run(node, 'PEXPIRE', key, key.startsWith('brief') ? 500 : 600_000);
      const session = ring.session(node);
      session.unackedPops = [];
      await ring.time.run(Promise.resolve(ring.begin(node, session, 'LPOP', key)));
    }
    await ring.time.advance(backMs);
    for (const key of keys) {
      const leftMs = await ring.run(0, 'PTTL', key);
      if (key.startsWith('brief')) expect(leftMs, key).to.equal(-2);
      else expect(leftMs, key).to.be.above(0);
    }
  });

  it('requeues and counts an element once when a blocked client disconnects', async () => {
    for (const among of [ring, await new SimRing(44, { nodes: 1 }).found()]) {
      for (const node of among.present) {
        const before = await returnedIn(among);
        await among.run(node, 'ZADD', 'places', 1, 'a', 2, 'b');
        const session = among.session(node);
        session.unackedPops = [];
        among.begin(node, session, 'BZPOPMIN', 'places', 0).listen(noop, noop);
        session.disconnect();
        await among.time.advance(backMs);
        expect(await among.run(node, 'ZRANGE', 'places', 0, -1)).to.deep.equal(['a', 'b']);
        expect(await returnedIn(among)).to.equal(before + 1);
      }
    }
  });

  it('does not requeue a non-blocking pop whose client disconnects before the reply', async () => {
    for (const among of [ring, await new SimRing(44, { nodes: 1 }).found()]) {
      for (const node of among.present) {
        await among.run(node, 'SADD', 'tickets', 'a');
        const session = among.session(node);
        session.unackedPops = [];
        const popped = among.begin(node, session, 'SPOP', 'tickets');
        session.disconnect();
        await among.time.run(Promise.resolve(popped));
        await among.time.advance(backMs);
        expect(await among.run(node, 'EXISTS', 'tickets'), `node ${node}`).to.equal(0);
      }
    }
  });

  it('delivers or requeues each element exactly once while a node joins', async () => {
    const growing = await new SimRing(5, { nodes: 3, machines: 4, directives }).found();
    const joined = growing.join(3, [0]);
    const keys = Array.from({ length: 10 }, (_, at) => `queue${at}`);
    const had: string[] = [];
    const jobs: string[] = [];
    for (let job = 0; job < 400; job += 1) {
      const key = keys[job % keys.length] ?? '';
      const [node, stays] = [job % 3, job % 2 === 0];
      jobs.push(`job${job}`);
      await growing.run(node, 'RPUSH', key, `job${job}`);
      const session = growing.session(node);
      if (!stays) session.unackedPops = [];
      growing
        .begin(node, session, 'BLPOP', key, 1)
        .listen((answer) => stays && had.push(...String(answer).split(',')), noop);
      if (!stays) session.disconnect();
      await growing.time.advance(5);
    }
    await growing.time.run(joined);
    await growing.time.advance(backMs);
    for (const key of keys) {
      had.push(...((await growing.run(0, 'LRANGE', key, 0, -1)) as readonly string[]));
    }
    expect(had.filter((job) => job.startsWith('job')).sort()).to.deep.equal(jobs.sort());
  });

  it('neither loses nor duplicates elements for clients blocked on a node that has left', async () => {
    const two = await new SimRing(6, { nodes: 2, directives }).found();
    const keys = ['a', 'b', 'c', 'd'];
    const had: string[] = [];
    for (const key of keys) {
      two.begin(1, two.session(1), 'BLPOP', key, 0).listen((answer) => {
        if (Array.isArray(answer)) had.push(answer[1]);
      }, noop);
    }
    await two.run(0, 'DYN.RING', 'LEAVE', 'n2');
    const isOver = async () => (await two.info(0)).get('ring_transition') === '0';
    await two.until(isOver, 60_000, 'the layout change has finished');
    for (const key of keys) await two.run(0, 'RPUSH', key, `${key}1`, `${key}2`);
    await two.time.advance(backMs);
    for (const key of keys) had.push(...((await two.run(0, 'LRANGE', key, 0, -1)) as string[]));
    expect(had.sort()).to.deep.equal(keys.flatMap((key) => [`${key}1`, `${key}2`]));
  });

  it('does not show a popped element again when its paused coordinator resumes', async () => {
    const five = await new SimRing(11, { nodes: 5 }).found();
    const keys: string[] = [];
    for (let at = 0; keys.length < 40; at += 1) {
      const [first] = (await five.run(0, 'DYN.RING', 'OWNERS', `places${at}`)) as readonly string[];
      if (first === 'n5') keys.push(`places${at}`);
    }
    const addAndTake = async (name: string): Promise<void> => {
      for (const key of keys) {
        await five.run(0, 'ZADD', key, 1, name);
        expect(await five.run(1, 'ZPOPMIN', key)).to.have.property('0', name);
      }
    };
    await addAndTake('early');
    five.pause(4);
    await five.time.advance(1500);
    await addAndTake('late');
    five.resume(4);
    for (let round = 0; round < 60; round += 1) {
      await five.time.advance(5);
      const found = keys.map(async (key) => five.begin(2, five.session(2), 'ZRANGE', key, 0, -1));
      const there = (await five.time.run(Promise.all(found))) as readonly (readonly string[])[];
      expect(there.flat(), `${round * 5} ms after resuming`).to.deep.equal([]);
    }
  });
});
