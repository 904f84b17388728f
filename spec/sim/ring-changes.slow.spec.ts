/** Scenario tests for membership and layout changes in a running ring. */
import { expect } from 'chai';
import { createPlan } from './plan.ts';
import type { SimPlan } from './plan-types.ts';
import { changesRing } from './ring-changes.ts';
import { SimRing } from './sim-ring.ts';
import { SimStorage } from './sim-storage.ts';
import { simulate } from './simulate.ts';

const changeTimeoutMs = 20_000;
const healTimeoutMs = 30_000;
const runs = 12;

interface Status {
  readonly version: number;
  readonly transition: number;
  readonly members: readonly {
    readonly name: string;
    readonly weight: number;
    readonly state: string;
    readonly partitions: number;
  }[];
}

function statusOf(ring: SimRing, node: number): Promise<Status> {
  return ring.run(node, 'DYN.RING', 'STATUS') as Promise<Status>;
}

/** Waits until all nodes report this layout version, no change in progress and all members up. */
async function awaitLayout(ring: SimRing, version: number): Promise<void> {
  const wanted = ring.present.map((node) => `${ring.at(node).host} up`).join();
  const allAgree = async (): Promise<boolean> => {
    for (const node of ring.present) {
      if (!ring.at(node).isUp) return false;
      const status = await statusOf(ring, node);
      const members = status.members.map(({ name, state }) => `${name} ${state}`).sort();
      if (status.version !== version || status.transition !== 0) return false;
      if (members.join() !== wanted) return false;
    }
    return true;
  };
  await ring.until(
    allAgree,
    changeTimeoutMs,
    `all nodes report layout ${version} with members ${wanted}`,
  );
}

async function refutationCounts(ring: SimRing): Promise<number[]> {
  const counts: number[] = [];
  for (const node of ring.present) {
    counts.push(Number((await ring.info(node)).get('suspicions_refuted')));
  }
  return counts;
}

function partition(ring: SimRing, side: readonly number[], other: readonly number[]): () => void {
  const links = side.flatMap((a) => other.flatMap((b) => [[a, b] as const, [b, a] as const]));
  for (const [a, b] of links) ring.cut(a, b);
  return () => {
    for (const [a, b] of links) ring.heal(a, b);
  };
}

/** Returns `count` plans that include a ring change. */
function changingPlans(count: number): SimPlan[] {
  const plans: SimPlan[] = [];
  for (let seed = 2_000_000; plans.length < count; seed += 1) {
    const plan = createPlan(seed);
    if (changesRing(plan)) plans.push(plan);
  }
  return plans;
}

describe('ring changes', () => {
  it('adds a node under load without failing or losing a write', async () => {
    const ring = await new SimRing(21, { nodes: 3, machines: 4 }).bootstrap();
    const session = ring.session(1);
    void ring.join(3, [0, 2]);
    let written = 0;
    for (; !ring.at(3).isUp || written < 200; written += 1) {
      const reply = ring.begin(1, session, 'SET', `k${written}`, written);
      expect(await ring.time.run(reply), `k${written}`).to.equal('+OK');
      await ring.time.advance(5);
    }
    await awaitLayout(ring, 2);
    const { members } = await statusOf(ring, 0);
    expect(members.map(({ partitions }) => partitions)).to.deep.equal([48, 48, 48, 48]);
    for (let at = 0; at < written; at += 1) {
      expect(await ring.run(3, 'GET', `k${at}`), `k${at}`).to.equal(String(at));
    }
    await ring.until(
      async () => (await ring.run(2, 'DBSIZE')) === written,
      changeTimeoutMs,
      'former owners have dropped their records',
    );
  });

  it('combines two nearly simultaneous joins into one layout change', async () => {
    const ring = await new SimRing(22, { nodes: 3, machines: 5 }).bootstrap();
    void ring.join(3, [0]);
    await ring.time.advance(100);
    void ring.join(4, [1]);
    await awaitLayout(ring, 2);
  });

  it('drops a node from the membership even if it stops right after leaving', async () => {
    const ring = await new SimRing(30, { nodes: 4 }).bootstrap();
    for (let at = 0; at < 200; at += 1) await ring.run(0, 'SET', `k${at}`, at);
    expect(await ring.run(0, 'DYN.RING', 'LEAVE', 'n4')).to.equal('+OK');
    const hasLeft = async (): Promise<boolean> => {
      const { version, transition } = await statusOf(ring, 3);
      return version === 2 && transition === 0;
    };
    await ring.until(hasLeft, changeTimeoutMs, 'n4 owns nothing');
    await ring.time.run(ring.stop(3));
    ring.leave(3);
    await awaitLayout(ring, 2);
    for (let at = 0; at < 200; at += 1)
      expect(await ring.run(1, 'GET', `k${at}`)).to.equal(`${at}`);
    await ring.time.run(ring.start(3));
    await ring.time.advance(5000);
    expect(await ring.run(3, 'GET', 'k1')).to.match(/^-CLUSTERDOWN this node has left its ring/);
    await awaitLayout(ring, 2);
  });

  it('transfers missed writes to the last member before the ring shrinks to it', async () => {
    const directives = { 'hint-quota-bytes': '0', partitions: '8' };
    const ring = await new SimRing(31, { nodes: 3, directives }).bootstrap();
    const keys = Array.from({ length: 40 }, (_, at) => `k${at}`);
    await ring.time.run(ring.stop(2));
    for (const key of keys) await ring.run(0, 'INCRBY', key, 100);
    await ring.time.run(ring.start(2));
    for (const [node, name] of ['n1', 'n2'].entries()) {
      const leaves = async () => (await ring.run(node, 'DYN.RING', 'LEAVE', name)) === '+OK';
      await ring.until(leaves, changeTimeoutMs, `${name} begins to leave`);
      const hasLeft = async (): Promise<boolean> => {
        const { version, transition } = await statusOf(ring, 2);
        return version === node + 2 && transition === 0;
      };
      await ring.until(hasLeft, changeTimeoutMs, `${name} owns nothing`);
      ring.crash(node, 'power');
    }
    await ring.time.advance(2000);
    for (const key of keys) expect(await ring.run(2, 'INCR', key), key).to.equal(101);
  });

  it('grows from one node to three and survives the loss of the original node', async () => {
    const ring = await new SimRing(23, { nodes: 1, machines: 3 }).bootstrap();
    for (let at = 0; at < 50; at += 1) {
      expect(await ring.run(0, 'SET', `k${at}`, at)).to.equal('+OK');
    }
    void ring.join(1, [0]);
    await awaitLayout(ring, 2);
    void ring.join(2, [0, 1]);
    await awaitLayout(ring, 3);
    expect(await ring.run(2, 'DYN.QUORUM')).to.deep.equal({ r: 2, w: 2, n: 3 });
    ring.crash(0, 'power');
    await ring.time.advance(1500);
    for (let at = 0; at < 50; at += 1) {
      expect(await ring.run(2, 'GET', `k${at}`), `k${at}`).to.equal(String(at));
      expect(await ring.run(1, 'SET', `k${at}`, 'after')).to.equal('+OK');
    }
  });

  it('refuses writes on a member that restarts with an empty disk', async () => {
    const ring = await new SimRing(31, { nodes: 1, machines: 3 }).bootstrap();
    for (const joiner of [1, 2]) void ring.join(joiner, [0]);
    await awaitLayout(ring, 2);
    const { disk, host } = ring.at(0);
    for (const downMs of [100, 20_000]) {
      ring.crash(0, 'process');
      await ring.time.advance(downMs);
      disk.copyFrom(new SimStorage(ring.time.timers(), ring.time.stream('another disk')));
      await ring.time.run(ring.start(0));
      const reply = await ring.run(0, 'SET', 'k', 'v');
      expect(reply).to.match(/^-CLUSTERDOWN this node has lost its data/);
      expect(reply).to.contain(`--replace-node ${host}`);
    }
  });

  it('adopts a layout even if the first attempt to store it fails', async () => {
    const ring = await new SimRing(28, { nodes: 3 }).bootstrap();
    const { disk } = ring.at(1);
    disk.failedBatches = 'lose';
    disk.onBatch = (changes) => {
      if (!changes.some(({ key }) => key.includes('ring-'))) return;
      disk.onBatch = undefined;
      disk.failBatches = 1;
    };
    expect(await ring.run(0, 'DYN.RING', 'WEIGHT', 'n3', 2)).to.equal('+OK');
    await awaitLayout(ring, 2);
    expect(disk.onBatch).to.equal(undefined);
    ring.crash(1, 'process');
    await ring.startAll();
    expect(await ring.run(1, 'DYN.RING', 'WEIGHT', 'n3', 3)).to.equal('+OK');
    await awaitLayout(ring, 3);
  });

  it('unblocks a layout change when the dead joiner that it waits for is removed', async () => {
    const ring = await new SimRing(29, { nodes: 3, machines: 5 }).bootstrap();
    void ring.join(3, [0]);
    await ring.until(
      async () => (await statusOf(ring, 0)).transition !== 0,
      changeTimeoutMs,
      'a change has begun',
    );
    ring.crash(3, 'power');
    const stateOf = async (name: string): Promise<string | undefined> => {
      const { members } = await statusOf(ring, 1);
      return members.find((member) => member.name === name)?.state;
    };
    await ring.until(
      async () => (await stateOf('n4')) === 'down',
      changeTimeoutMs,
      'the joiner is marked down',
    );
    expect((await statusOf(ring, 1)).transition).to.not.equal(0);
    expect(await ring.run(1, 'DYN.RING', 'REMOVE', 'n4')).to.equal('+OK');
    ring.leave(3);
    await awaitLayout(ring, 3);
    void ring.join(4, [1]);
    await awaitLayout(ring, 4);
  });

  for (const isPartitioned of [false, true]) {
    const where = isPartitioned ? 'on both sides of a network partition' : 'simultaneously';
    it(`accepts exactly one of two changes requested ${where}`, async () => {
      const ring = await new SimRing(24, { nodes: 5 }).bootstrap();
      const heal = isPartitioned ? partition(ring, [0, 1], [2, 3, 4]) : (): void => {};
      const replies = await ring.time.run(
        Promise.all(
          [0, 4].map((node, index) =>
            ring.begin(node, ring.session(node), 'DYN.RING', 'WEIGHT', 'n3', 2 + index),
          ),
        ),
      );
      if (isPartitioned) {
        expect(replies[0]).to.match(/^-UNAVAILABLE need 3 of 5 members to agree/);
        expect(replies[1]).to.equal('+OK');
      } else {
        expect(replies.filter((reply) => reply === '+OK').length).to.equal(1);
        expect(replies.find((reply) => reply !== '+OK')).to.match(
          /^-ERR another change is in progress/,
        );
      }
      heal();
      await awaitLayout(ring, 2);
      const weights = new Set<number | undefined>();
      for (const node of ring.present) {
        const { members } = await statusOf(ring, node);
        weights.add(members.find(({ name }) => name === 'n3')?.weight);
      }
      expect([...weights]).to.deep.equal([2 + replies.indexOf('+OK')]);
    });
  }

  it('reconverges within 30 s after a two-minute partition, with at most one refutation per node', async () => {
    const ring = await new SimRing(25, { nodes: 5 }).bootstrap();
    const heal = partition(ring, [0, 1], [2, 3, 4]);
    await ring.time.advance(120_000);
    const { members } = await statusOf(ring, 0);
    expect(members.map(({ state }) => state)).to.have.members(['up', 'up', 'down', 'down', 'down']);
    heal();
    await ring.time.advance(healTimeoutMs);
    await awaitLayout(ring, 1);
    for (const count of await refutationCounts(ring)) expect(count).to.be.at.most(1);
  });

  it('keeps a member that was paused for a minute', async () => {
    const ring = await new SimRing(26, { nodes: 3 }).bootstrap();
    ring.pause(1);
    await ring.time.advance(60_000);
    expect((await statusOf(ring, 0)).members.map(({ state }) => state)).to.include('down');
    ring.resume(1);
    await ring.time.advance(healTimeoutMs);
    await awaitLayout(ring, 1);
    expect(await refutationCounts(ring)).to.deep.equal([0, 1, 0]);
  });

  it('refuses writes on a node while a copy of its data directory is running', async () => {
    const ring = await new SimRing(27, { nodes: 3 }).bootstrap();
    const copy = ring.clone(1);
    void copy.start();
    await ring.until(() => copy.isUp, changeTimeoutMs, 'the copy runs');
    await ring.time.advance(5000);
    expect(await ring.run(1, 'SET', 'k', 'v')).to.match(/^-/);
    expect(await ring.run(0, 'SET', 'k', 'v')).to.equal('+OK');
    ring.discard(copy);
    ring.crash(1, 'process');
    await ring.startAll();
    await ring.time.advance(5000);
    expect(await ring.run(1, 'SET', 'k', 'w')).to.equal('+OK');
    await awaitLayout(ring, 1);
  });

  it('replies to every write in time while a clone of a member starts', async () => {
    const ring = await new SimRing(1, { nodes: 5 }).bootstrap();
    await ring.time.run(ring.stop(1));
    const copy = ring.clone(1);
    await ring.time.run(ring.start(1));
    await ring.time.advance(1000);
    void copy.start();
    let waiting = 0;
    for (let at = 0; at < 750; at += 1) {
      const node = at % 5;
      const answered = (): void => {
        waiting -= 1;
      };
      waiting += 1;
      ring.begin(node, ring.session(node), 'SET', `k${at}`, at).then(answered, answered);
      if (node === 4) await ring.time.advance(2);
    }
    await ring.time.advance(1000);
    expect(waiting).to.equal(0);
  });

  it('serves collection commands on a joiner that has never reached a dead member', async () => {
    const ring = await new SimRing(5, { nodes: 3, machines: 4 }).bootstrap();
    ring.cut(3, 2);
    ring.cut(2, 3);
    void ring.join(3, [0, 1]);
    const isAdmitted = async () => (await statusOf(ring, 0)).version > 1;
    await ring.until(isAdmitted, changeTimeoutMs, 'the joiner is a member');
    ring.crash(2, 'process');
    await ring.until(() => ring.at(3).isUp, changeTimeoutMs, 'the joiner accepts clients');
    expect(await ring.run(3, 'HSET', 'k', 'field', 'value')).to.equal(1);
  });

  it("does not discard a node's records because its clone has written more", async () => {
    const ring = await new SimRing(28, { nodes: 2 }).bootstrap();
    await ring.run(0, 'SET', 'k', 'v');
    await ring.time.advance(1000);
    const copy = ring.clone(0);
    ring.crash(1, 'process');
    ring.cut(0, 1);
    ring.cut(1, 0);
    void copy.start();
    await ring.time.run(ring.start(1));
    await ring.until(() => copy.isUp, changeTimeoutMs, 'the copy runs');
    for (let at = 0; at < 50; at += 1) await ring.run(1, 'SET', `k${at}`, 'v');
    await ring.time.advance(2000);
    ring.heal(0, 1);
    ring.heal(1, 0);
    await ring.time.advance(10_000);
    expect(ring.trace.lines.join('\n')).to.not.match(/deleted all local records/);
    expect(await ring.run(0, 'SET', 'k', 'v')).to.match(/two processes run as this node/);
  });

  it('preserves all invariants under random joins, leaves and removals', async () => {
    for (const plan of changingPlans(runs)) {
      const { failures, trace } = await simulate(plan);
      const traceTail = failures.length === 0 ? '' : trace.slice(-60).join('\n');
      const repeat = `npm run sim -- --seed ${plan.seed}`;
      expect(failures, `${repeat}\n${traceTail}\n`).to.deep.equal([]);
    }
  });
});
