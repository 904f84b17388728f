/** Tests upgrades from the releases that cannot share a ring with this build. */

import { expect } from 'chai';
import {
  buildRelease,
  latestRelease,
  oldestRelease,
  protocol1Release,
  protocol2Release,
} from '../support/released-build.ts';
import { type RingNode, RingProcess, until } from '../support/ring-process.ts';

const steps = `0.2.0, commit ${protocol2Release} -> 0.3.0, commit ${latestRelease} -> this version`;
const directives = ['--request-timeout-ms', '5000'];

async function expectRefusal(node: RingNode, reason: RegExp): Promise<void> {
  await until(`${node.name} exits`, async () => node.child.process.exitCode !== null);
  await until('the reason is printed', async () => reason.test(node.child.stderr));
  expect(node.child.process.exitCode).to.equal(1);
  expect(node.log).not.to.include('ready to accept connections');
}

/** Starts a member that will lack a quorum, and may therefore fail the usual readiness check. */
function startIsolated(node: RingNode): Promise<void> {
  node.spawn([]);
  return until(`${node.name} has started`, async () => node.log.includes('ready to accept'));
}

for (const release of [oldestRelease, protocol1Release, protocol2Release]) {
  describe(`a ring running release ${release}`, () => {
    let released: string | undefined;
    let ring: RingProcess | undefined;
    let other: RingProcess | undefined;

    before(function () {
      released = buildRelease(release);
      if (released === undefined) this.skip();
    });

    afterEach(async () => {
      await ring?.remove();
      await other?.remove();
      other = undefined;
    });

    it('is refused by an upgraded member, but can be upgraded while it is stopped', async () => {
      let program = released;
      ring = await RingProcess.start({ nodes: 2, directives, program: () => program });
      const node = ring.node(0);
      const hasCollections = release !== oldestRelease;
      await node.client.set('key', 'value');
      if (hasCollections) await node.client.sadd('cart', 'milk');

      await node.kill('SIGKILL');
      program = undefined;
      node.spawn([]);
      await expectRefusal(node, /member n2 runs a release older than 0.3.0/);
      expect(node.child.stderr).to.include(steps);

      // Without its peer, the node cannot repair anything that its directory has lost.
      await ring.node(1).kill('SIGTERM');
      program = released;
      await ring.restart(0, '--quorum', '3', '1', '1');
      expect(await node.local('key')).to.deep.equal(['value']);
      if (hasCollections) expect(await node.client.smembers('cart')).to.deep.equal(['milk']);
      await ring.restart(1);
      await ring.waitUntilAllUp();

      await ring.killAll('SIGTERM');
      program = undefined;
      await ring.restartAllWithoutSeeds();
      expect(await node.client.get('key')).to.equal('value');
      expect(await node.client.sadd('cart', 'milk')).to.equal(hasCollections ? 0 : 1);
    });

    it('is refused as a seed, and the directory can still join with that release', async () => {
      let program = released;
      ring = await RingProcess.start({ nodes: 1, program: () => program });
      program = undefined;
      const joining = await ring.add();
      await expectRefusal(joining, /the seed at \S+ runs a release older than 0.3.0/);
      expect(joining.child.stderr).to.include(steps);
      program = released;
      await ring.restart(1);
      await ring.waitUntilAllUp();
    });

    it('is refused by DYN.RING JOIN, and does not stop a node of another ring', async () => {
      ring = await RingProcess.start({ nodes: 1, program: () => released });
      other = await RingProcess.start({ nodes: 1 });
      const node = other.node(0);
      const { host, peerPort } = ring.node(0);
      const reply = await node.client.call('DYN.RING', 'JOIN', host, peerPort).catch(String);
      expect(reply).to.include(steps);
      expect(await node.client.set('key', 'value')).to.equal('OK');
      await node.kill('SIGTERM');
      await other.restart(0, '--seeds', ring.seeds);
      await until('the seed is refused', async () => node.log.includes(steps));
      expect(await node.client.get('key')).to.equal('value');
    });

    it('does not stop a node that is waiting for other seeds', async () => {
      let program: string | undefined;
      ring = await RingProcess.start({ nodes: 1, program: () => program });
      await ring.node(0).kill('SIGTERM');
      const waiting = await ring.add();
      program = released;
      const stray = await ring.add();
      await until('the stray node is refused', async () => waiting.log.includes(steps));
      await ring.drop(stray);
      program = undefined;
      await ring.restart(0);
      await ring.waitUntilAllUp();
    });

    it('counts as down once a member has served with this build, unless it is the majority', async () => {
      let program = released;
      ring = await RingProcess.start({ nodes: 3, directives, program: () => program });
      const node = ring.node(0);
      const start = (member: RingNode, build: string | undefined): Promise<void> => {
        program = build;
        return startIsolated(member);
      };
      await ring.killAll('SIGTERM');
      await start(node, undefined);
      await start(ring.node(2), released);
      await until('the member is refused', async () => node.log.includes(steps));

      await node.kill('SIGTERM');
      await start(node, undefined);
      await until('the member is refused again', async () => node.log.includes(steps));
      expect(await node.info('members_up')).to.equal('1');

      await node.kill('SIGTERM');
      await start(ring.node(1), released);
      program = undefined;
      node.spawn([]);
      await expectRefusal(node, /member n[23] runs a release older than 0.3.0/);
    });

    it('can be upgraded, downgraded and upgraded again while it holds only strings', async () => {
      let program = released;
      ring = await RingProcess.start({ nodes: 1, program: () => program });
      const node = ring.node(0);
      for (const [count, next] of [undefined, released, undefined].entries()) {
        await node.client.mset({ [`key${count}`]: 'text', gone: '1' });
        await node.client.pipeline().incr('count').expire('key0', 1000).del('gone').exec();
        await node.kill('SIGTERM');
        program = next;
        await ring.restart(0);
        await ring.waitUntilAllUp();
        expect(await node.client.get('count')).to.equal(`${count + 1}`);
        expect(await node.client.get(`key${count}`)).to.equal('text');
        expect(await node.client.dbsize()).to.equal(count + 2);
        expect(await node.client.ttl('key0')).to.be.above(0);
      }
    });
  });
}

describe('a single node that has inlined a collection', () => {
  let ring: RingProcess | undefined;
  after(() => ring?.remove());

  it('keeps its data when 0.2.0 refuses to open the directory', async function () {
    const released = buildRelease(protocol2Release);
    if (released === undefined) this.skip();
    let program: string | undefined = released;
    ring = await RingProcess.start({ nodes: 1, program: () => program });
    const node = ring.node(0);
    const restartWith = async (next: string | undefined): Promise<void> => {
      await node.kill('SIGTERM');
      program = next;
      node.spawn([]);
    };
    await node.client.hset('user', { name: 'a', city: 'b' });
    await restartWith(undefined);
    await until('the rows are converted', async () => node.log.includes('are now stored inline'));
    await restartWith(released);
    await expectRefusal(node, /format/);
    await restartWith(undefined);
    await ring.waitUntilAllUp();
    expect(await node.client.hgetall('user')).to.deep.equal({ name: 'a', city: 'b' });
  });
});
