/** Delivery of popped elements when the coordinator or the client's node fails before the reply. */

import { expect } from 'chai';
import { noop } from '../../lib/base/maybe-promise.ts';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import { SimRing } from './sim-ring.ts';

/** Fault times that span a pop, which takes about 5 ms. */
const delaysMs = [0, 1, 2, 3, 4, 5];
const directives = { 'request-timeout-ms': '500' };
/** Time for peers to mark a crashed node as down and resume serving. */
const downMs = 1000;
/** Time within which an undelivered element is requeued. */
const requeueMs = 6000;

const isOnceAtMost = (left: readonly string[]): boolean => ['', 'job'].includes(left.join());

async function countRequeued(ring: SimRing): Promise<number> {
  let sum = 0;
  for (const node of ring.present) sum += Number((await ring.info(node)).get('elements_returned'));
  return sum;
}

interface Roles {
  /** The coordinator of the key. */
  readonly coordinator: number;
  readonly other: number;
}

const cases: readonly (readonly [string, (roles: Roles) => readonly [at: number, dies: number]])[] =
  [
    ["the client's node crashes", ({ other }) => [other, other]],
    ['the coordinator crashes', ({ coordinator, other }) => [other, coordinator]],
    [
      "the client's node is the coordinator and crashes",
      ({ coordinator }) => [coordinator, coordinator],
    ],
  ];

describe('unacknowledged pops', () => {
  let ring: SimRing;
  before(async () => {
    ring = await new SimRing(43, { nodes: 3, directives }).bootstrap();
  });

  for (const [label, roles] of cases) {
    it(`does not lose a popped element when ${label}`, async () => {
      const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'queue')) as readonly string[];
      const [coordinator = 0, other = 0] = owners.map((name) => Number(name.slice(1)) - 1);
      const [at, victim] = roles({ coordinator, other });
      const witness = [0, 1, 2].find((node) => node !== victim) ?? 0;
      for (const delayMs of delaysMs) {
        await ring.run(witness, 'RPUSH', 'queue', 'job');
        let received: unknown = '*nil';
        const reply = ring.begin(at, ring.session(at), 'BLPOP', 'queue', 1);
        reply.listen((value) => {
          received = value;
        }, noop);
        await ring.time.advance(delayMs);
        ring.crash(victim, 'process');
        await ring.time.advance(downMs);
        await ring.time.run(ring.start(victim));
        await ring.time.advance(requeueMs);
        const left = await ring.run(witness, 'LRANGE', 'queue', 0, -1);
        // If the client's node crashes after replying but before confirming, the element is
        // requeued.
        if (received === '*nil') expect(left, `after ${delayMs} ms`).to.deep.equal(['job']);
        else {
          expect(received, `after ${delayMs} ms`).to.deep.equal(['queue', 'job']);
          if (at === victim) expect(left, `after ${delayMs} ms`).to.satisfy(isOnceAtMost);
          else expect(left, `after ${delayMs} ms`).to.deep.equal([]);
        }
        await ring.run(witness, 'DEL', 'queue');
      }
    });
  }

  it('does not lose an element when the coordinator and then the other owners crash', async () => {
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'queue')) as readonly string[];
    const [coordinator = 0, ...others] = owners.map((name) => Number(name.slice(1)) - 1);
    for (const delayMs of [0.5, 1, 1.5, 2, 3]) {
      await ring.run(coordinator, 'RPUSH', 'queue', 'job');
      await ring.time.advance(100);
      let received: unknown;
      ring.begin(coordinator, ring.session(coordinator), 'LPOP', 'queue').listen((value) => {
        received = value;
      }, noop);
      await ring.time.advance(delayMs);
      ring.crash(coordinator, 'power');
      await ring.time.advance(700);
      for (const other of others) ring.crash(other, 'process');
      await ring.startAll();
      await ring.time.advance(2 * requeueMs);
      const left = await ring.run(coordinator, 'LRANGE', 'queue', 0, -1);
      if (received === undefined) expect(left, `after ${delayMs} ms`).to.deep.equal(['job']);
      await ring.run(coordinator, 'DEL', 'queue');
    }
  });

  it('does not lose an element whose removal was stored only on the crashed coordinator', async () => {
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'queue')) as readonly string[];
    const [coordinator = 0, ...others] = owners.map((name) => Number(name.slice(1)) - 1);
    const [witness = 0] = others;
    for (const delayMs of delaysMs) {
      await ring.run(witness, 'RPUSH', 'queue', 'job');
      let received: unknown;
      ring.begin(coordinator, ring.session(coordinator), 'LPOP', 'queue').listen((value) => {
        received = value;
      }, noop);
      await ring.time.advance(delayMs);
      for (const other of others) ring.cut(coordinator, other);
      await ring.time.advance(20);
      ring.crash(coordinator, 'process');
      for (const other of others) ring.heal(coordinator, other);
      await ring.time.advance(downMs);
      await ring.time.run(ring.start(coordinator));
      await ring.time.advance(requeueMs);
      const left = await ring.run(coordinator, 'LRANGE', 'queue', 0, -1);
      if (received !== 'job') expect(left, `after ${delayMs} ms`).to.deep.equal(['job']);
      await ring.run(witness, 'DEL', 'queue');
    }
  });

  it('does not requeue a delivered element when the coordinator crashes during confirmation', async () => {
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'queue')) as readonly string[];
    const [coordinator = 0, other = 0] = owners.map((name) => Number(name.slice(1)) - 1);
    for (let tenths = 0; tenths <= 16; tenths += 2) {
      await ring.run(other, 'RPUSH', 'queue', 'job');
      const reply = ring.begin(other, ring.session(other), 'LPOP', 'queue');
      reply.listen(() => {
        ring.time.timers().after(tenths / 10, () => ring.crash(coordinator, 'process'));
      }, noop);
      await ring.time.advance(downMs);
      expect(await reply).to.equal('job');
      await ring.time.run(ring.start(coordinator));
      await ring.time.advance(requeueMs);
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
      await ring.time.advance(requeueMs);
      expect(await ring.run(0, 'LPOP', 'queue', 5), `after ${delayMs} ms`).to.deep.equal(['job']);
    }
  });

  it('requeues an element only once when its coordinator returns after a long outage', async () => {
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'queue')) as readonly string[];
    const [coordinator = 0, other = 0] = owners.map((name) => Number(name.slice(1)) - 1);
    await ring.run(other, 'RPUSH', 'queue', 'job', 'next');
    const session = ring.session(coordinator);
    session.unackedPops = [];
    await ring.time.run(Promise.resolve(ring.begin(coordinator, session, 'LPOP', 'queue')));
    ring.crash(coordinator, 'process');
    await ring.time.advance(downMs);
    expect(await ring.run(other, 'RPOP', 'queue')).to.equal('next');
    await ring.time.advance(requeueMs);
    expect(await ring.run(other, 'LPOP', 'queue')).to.equal('job');
    await ring.time.run(ring.start(coordinator));
    await ring.time.advance(requeueMs);
    expect(await ring.run(coordinator, 'LLEN', 'queue')).to.equal(0);
  });

  it('requeues every element of a batch of pops after the coordinator crashes', async () => {
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'queue')) as readonly string[];
    const [coordinator = 0, other = 0] = owners.map((name) => Number(name.slice(1)) - 1);
    const jobs = Array.from({ length: 10 }, (_, at) => `job${at}`);
    await ring.run(other, 'RPUSH', 'queue', ...jobs, 'last');
    const pops = jobs.map(() => {
      const session = ring.session(coordinator);
      session.unackedPops = [];
      return ring.begin(coordinator, session, 'LPOP', 'queue');
    });
    expect(await ring.time.run(Promise.all(pops))).to.deep.equal(jobs);
    ring.crash(coordinator, 'process');
    await ring.time.advance(requeueMs);
    expect(await ring.run(other, 'LPOP', 'queue', 20)).to.deep.equal([...jobs, 'last']);
    await ring.time.run(ring.start(coordinator));
    await ring.time.advance(requeueMs);
  });

  it('does not requeue an element into a database that has since been flushed', async () => {
    await ring.run(0, 'RPUSH', 'queue', 'job');
    const session = ring.session(0);
    session.unackedPops = [];
    await ring.time.run(Promise.resolve(ring.begin(0, session, 'LPOP', 'queue')));
    await ring.run(1, 'FLUSHDB');
    await ring.time.advance(requeueMs);
    expect(await ring.run(1, 'DBSIZE')).to.equal(0);
  });

  for (const others of [[], ['later']]) {
    it(`does not requeue an element into a key that a client has deleted, with ${others.length} more`, async () => {
      await ring.run(0, 'RPUSH', 'queue', 'job', ...others);
      const session = ring.session(0);
      session.unackedPops = [];
      await ring.time.run(Promise.resolve(ring.begin(0, session, 'LPOP', 'queue')));
      expect(await ring.run(1, 'DEL', 'queue')).to.equal(others.length);
      // A pop that follows the delete is still requeued.
      await ring.run(0, 'RPUSH', 'queue', 'next');
      await ring.time.run(Promise.resolve(ring.begin(0, session, 'LPOP', 'queue')));
      await ring.time.advance(requeueMs);
      expect(await ring.run(1, 'LPOP', 'queue', 5)).to.deep.equal(['next']);
    });
  }

  // The restarted owner's clock is ahead, and its turn to requeue comes before that of the last owner.
  it('does not requeue into a deleted key a pop that a restarted owner has recovered', async () => {
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'queue')) as readonly string[];
    const [coordinator = 0, restarted = 0, last = 0] = owners.map(
      (name) => Number(name.slice(1)) - 1,
    );
    await ring.run(coordinator, 'RPUSH', 'queue', 'job', 'next');
    await ring.time.advance(100);
    ring.crash(restarted, 'power');
    const session = ring.session(coordinator);
    session.unackedPops = [];
    const reply = ring.begin(coordinator, session, 'LPOP', 'queue');
    expect(await ring.time.run(Promise.resolve(reply))).to.equal('job');
    // The other owners take the coordinator for dead, and recover its proposal.
    const hostOf = (node: number) => ring.at(node).host;
    for (const other of [restarted, last]) ring.network.hold(hostOf(coordinator), hostOf(other));
    await ring.time.run(ring.start(restarted));
    await ring.time.advance(400);
    for (const other of [restarted, last]) ring.network.release(hostOf(coordinator), hostOf(other));
    await ring.untilAllConnected();
    expect(await ring.run(coordinator, 'DEL', 'queue')).to.equal(1);
    ring.crash(coordinator, 'process');
    await ring.time.advance(requeueMs);
    await ring.time.run(ring.start(coordinator));
    await ring.time.advance(2 * requeueMs);
    expect(await ring.run(last, 'LRANGE', 'queue', 0, -1)).to.deep.equal([]);
  });

  it('delivers no element twice during a rolling restart', async () => {
    const received: string[] = [];
    const consumers: PromiseLike<unknown>[] = [];
    let isDone = false;
    let restarted = 0;
    const consume = async (): Promise<void> => {
      for (let count = 0; !isDone; count += 1) {
        const [from, to] = [(restarted + 1) % 3, (restarted + 2) % 3];
        const key = `jobs${count % 20}`;
        await ring.begin(from, ring.session(from), 'RPUSH', key, `job${count}`);
        ring
          .begin(to, ring.session(to), 'LPOP', key)
          .listen((job) => received.push(String(job)), noop);
        await new Promise<void>((resolve) => ring.time.timers().after(2, resolve));
      }
    };
    consumers.push(consume());
    for (restarted of [0, 1, 2]) {
      await ring.time.run(ring.stop(restarted));
      await ring.time.run(ring.start(restarted));
      await ring.time.advance(200);
    }
    isDone = true;
    await ring.time.run(Promise.all(consumers));
    await ring.time.advance(requeueMs);
    for (let key = 0; key < 20; key += 1) {
      received.push(...((await ring.run(0, 'LRANGE', `jobs${key}`, 0, -1)) as string[]));
    }
    const jobs = received.filter((job) => job.startsWith('job'));
    const twice = jobs.filter((job, at) => jobs.indexOf(job) < at);
    expect(jobs.length).to.be.above(50);
    expect(twice).to.deep.equal([]);
  });

  it("does not requeue a delivered element when the client's node stops before confirming it", async () => {
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'last')) as readonly string[];
    const [, other = 0] = owners.map((name) => Number(name.slice(1)) - 1);
    await ring.run(other, 'RPUSH', 'last', 'job');
    ring.droppedKinds.add(peerKinds.ackPops);
    expect(await ring.run(other, 'LPOP', 'last')).to.equal('job');
    await ring.time.advance(210);
    ring.droppedKinds.clear();
    await ring.time.run(ring.stop(other));
    await ring.time.run(ring.start(other));
    await ring.time.advance(requeueMs);
    expect(await ring.run(other, 'LRANGE', 'last', 0, -1)).to.deep.equal([]);
  });

  it('delivers each element exactly once when an owner is paused or partitioned', async () => {
    const others = (node: number): readonly number[] => [0, 1, 2].filter((one) => one !== node);
    const faults = {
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
            ring.heal(node, other);
            ring.heal(other, node);
          }
        };
      },
    };
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'queue')) as readonly string[];
    const jobs = Array.from({ length: 20 }, (_, at) => `job${at}`);
    for (const [label, begin] of Object.entries(faults)) {
      for (const victim of owners.map((name) => Number(name.slice(1)) - 1)) {
        const [at = 0] = others(victim);
        await ring.run(at, 'RPUSH', 'queue', ...jobs);
        const received: string[] = [];
        for (const _ of jobs) {
          ring
            .begin(at, ring.session(at), 'LPOP', 'queue')
            .listen((job) => received.push(String(job)), noop);
        }
        await ring.time.advance(4);
        const end = begin(victim);
        await ring.time.advance(3000);
        end();
        await ring.time.advance(requeueMs);
        received.push(...((await ring.run(at, 'LRANGE', 'queue', 0, -1)) as readonly string[]));
        // Some pops return errors while the coordinator is unreachable.
        const delivered = received.filter((job) => job.startsWith('job'));
        expect(delivered.sort(), `n${victim + 1} ${label}`).to.deep.equal(jobs.toSorted());
        await ring.run(at, 'DEL', 'queue');
      }
    }
  });

  it("does not requeue a delivered element, whenever the coordinator's partition heals", async () => {
    const [name = ''] = (await ring.run(0, 'DYN.RING', 'OWNERS', 'queue')) as readonly string[];
    const coordinator = Number(name.slice(1)) - 1;
    const others = [0, 1, 2].filter((node) => node !== coordinator);
    const [at = 0] = others;
    const pairs = others.flatMap((node) => [
      [coordinator, node] as const,
      [node, coordinator] as const,
    ]);
    for (let cutMs = 2000; cutMs < 4000; cutMs += 70) {
      await ring.run(at, 'RPUSH', 'queue', 'job');
      expect(await ring.run(at, 'LPOP', 'queue')).to.equal('job');
      for (const pair of pairs) ring.cut(...pair);
      await ring.time.advance(cutMs);
      for (const pair of pairs) ring.heal(...pair);
      await ring.time.advance(requeueMs);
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
    await ring.time.advance(requeueMs);
    for (const key of keys) {
      const leftMs = await ring.run(0, 'PTTL', key);
      if (key.startsWith('brief')) expect(leftMs, key).to.equal(-2);
      else expect(leftMs, key).to.be.above(0);
    }
  });

  it('requeues and counts an element once when a blocked client disconnects', async () => {
    for (const cluster of [ring, await new SimRing(44, { nodes: 1 }).bootstrap()]) {
      for (const node of cluster.present) {
        const before = await countRequeued(cluster);
        await cluster.run(node, 'ZADD', 'places', 1, 'a', 2, 'b');
        const session = cluster.session(node);
        session.unackedPops = [];
        cluster.begin(node, session, 'BZPOPMIN', 'places', 0).listen(noop, noop);
        session.disconnect();
        await cluster.time.advance(requeueMs);
        expect(await cluster.run(node, 'ZRANGE', 'places', 0, -1)).to.deep.equal(['a', 'b']);
        expect(await countRequeued(cluster)).to.equal(before + 1);
      }
    }
  });

  it('does not requeue a non-blocking pop whose client disconnects before the reply', async () => {
    for (const cluster of [ring, await new SimRing(44, { nodes: 1 }).bootstrap()]) {
      for (const node of cluster.present) {
        await cluster.run(node, 'SADD', 'tickets', 'a');
        const session = cluster.session(node);
        session.unackedPops = [];
        const popped = cluster.begin(node, session, 'SPOP', 'tickets');
        session.disconnect();
        await cluster.time.run(Promise.resolve(popped));
        await cluster.time.advance(requeueMs);
        expect(await cluster.run(node, 'EXISTS', 'tickets'), `node ${node}`).to.equal(0);
      }
    }
  });

  it('delivers or requeues each element exactly once while a node joins', async () => {
    const growing = await new SimRing(5, { nodes: 3, machines: 4, directives }).bootstrap();
    const joined = growing.join(3, [0]);
    const keys = Array.from({ length: 10 }, (_, at) => `queue${at}`);
    const delivered: string[] = [];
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
        .listen((reply) => stays && delivered.push(...String(reply).split(',')), noop);
      if (!stays) session.disconnect();
      await growing.time.advance(5);
    }
    await growing.time.run(joined);
    await growing.time.advance(requeueMs);
    for (const key of keys) {
      delivered.push(...((await growing.run(0, 'LRANGE', key, 0, -1)) as readonly string[]));
    }
    expect(delivered.filter((job) => job.startsWith('job')).sort()).to.deep.equal(jobs.sort());
  });

  it('neither loses nor duplicates elements for clients blocked on a node that has left', async () => {
    const two = await new SimRing(6, { nodes: 2, directives }).bootstrap();
    const keys = ['a', 'b', 'c', 'd'];
    const delivered: string[] = [];
    for (const key of keys) {
      two.begin(1, two.session(1), 'BLPOP', key, 0).listen((reply) => {
        if (Array.isArray(reply)) delivered.push(reply[1]);
      }, noop);
    }
    await two.run(0, 'DYN.RING', 'LEAVE', 'n2');
    const isDone = async () => (await two.info(0)).get('ring_transition') === '0';
    await two.until(isDone, 60_000, 'the layout change has finished');
    for (const key of keys) await two.run(0, 'RPUSH', key, `${key}1`, `${key}2`);
    await two.time.advance(requeueMs);
    for (const key of keys)
      delivered.push(...((await two.run(0, 'LRANGE', key, 0, -1)) as string[]));
    expect(delivered.sort()).to.deep.equal(keys.flatMap((key) => [`${key}1`, `${key}2`]));
  });

  it('does not show a popped element again when its paused coordinator resumes', async () => {
    const five = await new SimRing(11, { nodes: 5 }).bootstrap();
    const keys: string[] = [];
    for (let at = 0; keys.length < 40; at += 1) {
      const [coordinator] = (await five.run(
        0,
        'DYN.RING',
        'OWNERS',
        `places${at}`,
      )) as readonly string[];
      if (coordinator === 'n5') keys.push(`places${at}`);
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
      const members = (await five.time.run(Promise.all(found))) as readonly (readonly string[])[];
      expect(members.flat(), `${round * 5} ms after resuming`).to.deep.equal([]);
    }
  });
});
