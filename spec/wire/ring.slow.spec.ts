/** Tests replication, node failures and peer authentication on rings of real processes. */
import { expect } from 'chai';
import { RawClient } from '../support/raw-client.ts';
import { RingProcess, until, useRing } from '../support/ring-process.ts';
import {
  rejectionPrefixes,
  SteadyLoad,
  summarizeErrors,
  valueForKey,
} from '../support/steady-load.ts';

const load = { connections: 10, everyMs: 10, commands: ['SET', 'SET', 'GET', 'GET'] } as const;

/** Returns, for each key, the number of nodes that hold its expected value. */
async function countReplicas(ring: RingProcess, keys: readonly string[]): Promise<number[]> {
  const held = keys.map(() => 0);
  for (const node of ring.nodes) {
    const found = await Promise.all(keys.map((key) => node.local(key)));
    for (const [at, values] of found.entries()) {
      if (values?.[0] === valueForKey(keys[at] ?? '')) held[at] = (held[at] ?? 0) + 1;
    }
  }
  return held;
}

/**
 * Waits until each key has exactly `count` replicas, since replication continues after the reply.
 */
function waitForReplicas(ring: RingProcess, keys: readonly string[], count: number): Promise<void> {
  return until(`each key is on ${count} nodes`, async () => {
    const held = await countReplicas(ring, keys);
    return held.every((found) => found === count);
  });
}

async function writeKeys(ring: RingProcess, count: number, prefix: string): Promise<string[]> {
  const keys = Array.from({ length: count }, (_, index) => `${prefix}:${index}`);
  await Promise.all(
    keys.map((key, at) => ring.node(at % ring.nodes.length).client.set(key, valueForKey(key))),
  );
  return keys;
}

/** Waits until the workload has received the given number of additional successful replies. */
async function waitForProgress({ samples }: SteadyLoad, replies = 300): Promise<void> {
  const from = samples.length;
  const succeeded = () => samples.slice(from).filter(({ error }) => error === '');
  await until(`${replies} more requests succeed`, async () => succeeded().length >= replies);
}

function waitForMembersUp(ring: RingProcess, at: number, count: number): Promise<void> {
  const { name } = ring.node(at);
  return until(`${name} sees ${count} members up`, async () => {
    return Number(await ring.node(at).info('members_up')) === count;
  });
}

describe('a ring of three processes', () => {
  const ring = useRing({ nodes: 3 });

  it('accepts any key on any node and replicates it to all three', async () => {
    const keys = await writeKeys(ring(), 500, 'three');
    for (const { client } of ring().nodes) {
      expect(await client.mget(keys)).to.deep.equal(keys.map(valueForKey));
    }
    await waitForReplicas(ring(), keys, 3);
  });

  it('gives every node all partitions and makes it coordinator of a third of them', async () => {
    const members = await ring().node(2).members();
    expect(members.map(({ name }) => name).sort()).to.deep.equal(['n1', 'n2', 'n3']);
    for (const { partitions, first } of members) {
      expect(partitions).to.equal(1024);
      expect(first).to.be.oneOf([341, 342]);
    }
  });

  it('lets exactly one concurrent SET NX succeed across the nodes', async () => {
    const race = (round: number) =>
      ring().nodes.map(({ client }, at) => client.set(`race:${round}`, at, 'NX'));
    for (let round = 0; round < 50; round += 1) {
      const replies = await Promise.all(race(round));
      expect(replies.filter((reply) => reply === 'OK')).to.have.lengthOf(1);
    }
  });

  it('applies concurrent INCRs from all nodes exactly once', async () => {
    const increments = Array.from({ length: 300 }, (_, at) =>
      ring()
        .node(at % 3)
        .client.incr('counter'),
    );
    const found = (await Promise.all(increments)).sort((a, b) => a - b);
    expect(found).to.deep.equal(found.map((_, at) => at + 1));
  });

  it('rejects garbage on the peer port without repeating warnings, and keeps serving', async () => {
    const node = ring().node(0);
    const before = node.log.length;
    const noise = [Buffer.from('*1\r\n$4\r\nPING\r\n'), Buffer.alloc(100_000, 0xff), Buffer.of(0)];
    for (const bytes of [...noise, ...noise]) {
      const stranger = await RawClient.connect(node.peerPort, { undecoded: true });
      stranger.send(bytes);
      await stranger.readUntilClosed();
    }
    const warnings = node.log.slice(before).match(/"level":"warning".*/g) ?? [];
    expect(warnings.length, warnings.join('\n')).to.be.within(1, noise.length);
    expect(await node.info('members_up')).to.equal('3');
    expect(await node.client.set('after', 'strangers')).to.equal('OK');
  });
});

describe('a ring that is restarted node by node', () => {
  const ring = useRing({ nodes: 3 });

  it('rejects no request on the other nodes during a rolling restart', async () => {
    for (const index of [0, 1]) {
      const others = ring().nodes.filter((_, other) => other !== index);
      const work = new SteadyLoad(others, { ...load, name: `restart${index}` }).start();
      await ring().node(index).kill('SIGTERM');
      await ring().restart(index);
      const isServing = async () => (await ring().node(index).info('serving')) === '1';
      await until(`n${index + 1} is serving`, isServing);
      await work.stop();
      const refused = work.samples.filter(({ error }) => rejectionPrefixes.has(error));
      expect(summarizeErrors(refused)).to.deep.equal([]);
      expect(work.wrongReplies).to.deep.equal([]);
    }
  });

  it('replies to PING with CLUSTERDOWN on a node that cannot reach a quorum', async () => {
    await Promise.all([ring().node(0).kill('SIGKILL'), ring().node(1).kill('SIGKILL')]);
    const client = await RawClient.connect(ring().node(2).port);
    const reply = 'CLUSTERDOWN need 2 replicas, 1 reachable';
    await until('PING returns CLUSTERDOWN', async () =>
      String(await client.command('PING')).includes(reply),
    );
    expect(await ring().node(2).info('serving')).to.equal('0');
    await ring().restart(0);
    await until('PING is answered', async () => (await client.command('PING')) === 'PONG');
    await client.close();
  });
});

describe('a ring of five processes', () => {
  const ring = useRing({ nodes: 5 });

  it('stores each key on exactly three nodes', async () => {
    await waitForReplicas(ring(), await writeKeys(ring(), 300, 'five'), 3);
  });

  it('keeps serving on the other nodes when one is killed, and catches it up after its restart', async () => {
    const work = new SteadyLoad(ring().nodes, { ...load, name: 'kill' }).start();
    await waitForProgress(work);
    await ring().node(2).kill('SIGKILL');
    await waitForMembersUp(ring(), 0, 4);
    await waitForProgress(work);
    await work.stop();
    await ring().restart(2);
    const others = work.samples.filter(({ node }) => node !== 2);
    expect(summarizeErrors(others)).to.deep.equal([]);
    expect(work.wrongReplies).to.deep.equal([]);
    await ring().waitForHintDelivery();
    await ring().waitUntilAllUp();
    await waitForReplicas(ring(), work.acknowledged, 3);
  });

  it('keeps serving on the other nodes when one is paused, and catches it up when it resumes', async () => {
    const work = new SteadyLoad(ring().nodes, { ...load, name: 'pause' }).start();
    await waitForProgress(work);
    await ring().node(1).kill('SIGSTOP');
    await waitForMembersUp(ring(), 0, 4);
    await waitForProgress(work);
    await ring().node(1).kill('SIGCONT');
    await work.stop();
    const others = work.samples.filter(({ node }) => node !== 1);
    expect(summarizeErrors(others)).to.deep.equal([]);
    expect(work.wrongReplies).to.deep.equal([]);
    await ring().waitForHintDelivery();
    await waitForReplicas(ring(), work.acknowledged, 3);
  });

  it('recovers its membership and every acknowledged write after all nodes are killed', async () => {
    const work = new SteadyLoad(ring().nodes, { ...load, name: 'kill-all', everyMs: 0 }).start();
    await waitForProgress(work);
    await ring().killAll('SIGKILL');
    await work.stop();
    await ring().restartAllWithoutSeeds();
    const found = await ring().node(4).client.mget(work.acknowledged);
    expect(found).to.deep.equal(work.acknowledged.map(valueForKey));
  });
});

describe('a ring of two processes', () => {
  it('survives the loss of either node with quorum 2 1 1, and restores both replicas afterwards', async () => {
    const ring = await RingProcess.start({ nodes: 2, directives: ['--quorum', '2', '1', '1'] });
    const keys: string[] = [];
    for (const [dead, survivor] of [
      [0, 1],
      [1, 0],
    ] as const) {
      await ring.node(dead).kill('SIGKILL');
      const { client } = ring.node(survivor);
      for (let index = 0; index < 50; index += 1) {
        const key = `two:${dead}:${index}`;
        expect(await client.set(key, valueForKey(key))).to.equal('OK');
        expect(await client.get(key)).to.equal(valueForKey(key));
        keys.push(key);
      }
      await ring.restart(dead);
      await ring.waitForHintDelivery();
      await ring.waitUntilAllUp();
      await waitForReplicas(ring, keys, 2);
    }
    await ring.remove();
  });

  it('warns that the default quorum tolerates no failure, and suggests quorum 2 1 1', async () => {
    const ring = await RingProcess.start({ nodes: 2 });
    for (const { log } of ring.nodes) expect(log).to.match(/"level":"warning".*quorum 2 1 1/);
    await ring.remove();
  });
});

describe('a peer port with a secret', () => {
  const ring = useRing({ nodes: 2, directives: ['--peer-secret', 'open sesame'] });

  for (const [what, reason, directives] of [
    ['the wrong secret', /"level":"warning".*secret/, ['--peer-secret', 'wrong']],
    ['no secret', /"level":"warning".*secret/, []],
    [
      'a different cluster name',
      /"level":"warning".*cluster.name/,
      ['--peer-secret', 'open sesame', '--cluster-name', 'other'],
    ],
  ] as const) {
    it(`rejects a node with ${what} and logs the reason on both sides`, async () => {
      const node = ring().node(0);
      const stranger = await RingProcess.spawnNonMember(ring(), directives);
      await until(
        'both nodes log the reason',
        async () => reason.test(node.log) && reason.test(stranger.log),
      );
      await stranger.kill('SIGKILL');
      expect(await node.members()).to.have.lengthOf(2);
      expect(await ring().node(1).client.set('still', 'fine')).to.equal('OK');
    });
  }
});
