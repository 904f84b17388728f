/** Tests upgrades from release 5394cea, which cannot share a ring with this build. */

import { expect } from 'chai';
import { buildRelease, oldestRelease } from '../support/released-build.ts';
import { RingProcess, until } from '../support/ring-process.ts';

const steps = /runs release 5394cea.*upgrade every member to 52c81810 first and then to 0\.2\.0/;

describe('a ring running release 5394cea', () => {
  let released: string | undefined;
  let ring: RingProcess | undefined;

  before(function () {
    released = buildRelease(oldestRelease);
    if (released === undefined) {
      console.log(
        '      skipped: the git history of this checkout does not include release 5394cea',
      );
      this.skip();
    }
  });

  afterEach(() => ring?.remove());

  it('is refused by an upgraded member, but can be upgraded while it is stopped', async () => {
    let program = released;
    const directives = ['--request-timeout-ms', '5000'];
    ring = await RingProcess.start({ nodes: 2, directives, program: () => program });
    const node = ring.node(0);
    await node.client.set('key', 'value');

    await node.kill('SIGTERM');
    program = undefined;
    expect(await ring.restart(0).catch(String)).to.match(steps);
    expect(node.child.process.exitCode).to.equal(1);

    program = released;
    await ring.restart(0);
    await ring.waitUntilAllUp();
    expect(await node.local('key')).to.deep.equal(['value']);

    await ring.killAll('SIGTERM');
    program = undefined;
    await ring.restartAllWithoutSeeds();
    expect(await node.client.get('key')).to.equal('value');
    expect(await node.client.sadd('cart', 'milk')).to.equal(1);
  });

  it('cannot be restored member by member, or add a node to an upgraded ring', async () => {
    let program: string | undefined;
    ring = await RingProcess.start({ nodes: 2, program: () => program });
    const node = ring.node(0);
    program = released;
    const joining = await ring.add();
    await until('the join is refused', async () => joining.log.includes('5394cea cannot join'));
    await ring.drop(joining);

    await ring.node(1).kill('SIGTERM');
    await ring.restart(1);
    await until('the member is refused', async () => steps.test(node.log));
    expect(await node.info('members_up')).to.equal('1');
    expect(await ring.node(1).info('members_up')).to.equal('1');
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
