/** Tests upgrades from release 5394cea to this build, including a mixed-version ring under load. */
import { expect } from 'chai';
import type { Redis } from 'ioredis';
import { buildRelease } from '../support/released-build.ts';
import { RingProcess, until } from '../support/ring-process.ts';
import { SteadyLoad, summarizeErrors, valueForKey } from '../support/steady-load.ts';

const load = { connections: 6, everyMs: 10, commands: ['SET', 'GET', 'DYN.PUT'] } as const;

/**
 * Runs a transaction containing SADD, which release 5394cea lacks, and returns the reply or error
 * message.
 */
async function outcomeOfMulti(client: Redis): Promise<unknown> {
  const multi = client.multi().set('first', '1').sadd('cart', 'milk').set('last', '1');
  return multi.exec().catch(({ message }) => message);
}

describe('a ring running release 5394cea', () => {
  let released: string | undefined;
  let ring: RingProcess | undefined;

  before(function () {
    released = buildRelease();
    if (released === undefined) {
      console.log(
        '      skipped: the git history of this checkout does not include release 5394cea',
      );
      this.skip();
    }
  });

  afterEach(() => ring?.remove());

  it('can be upgraded node by node under load, and enables new commands once all are upgraded', async () => {
    const isUpgraded = [true, false, false];
    ring = await RingProcess.start({
      nodes: 3,
      program: (index) => (isUpgraded[index] === true ? undefined : released),
    });
    const outdated = (): Promise<string> => (ring as RingProcess).node(0).info('members_outdated');
    expect(await outdated()).to.equal('2');
    const add = (): Promise<unknown> =>
      (ring as RingProcess)
        .node(0)
        .client.sadd('cart', 'milk')
        .catch(({ message }) => message);
    expect(await add()).to.match(/^ERR SADD has to wait until all members run this version; n/);
    const run = ring
      .node(0)
      .client.eval('return 1', 1, 'cart')
      .catch(({ message }) => message);
    expect(await run).to.match(/^ERR EVAL has to wait until all members run this version; n/);
    for (const command of ['DYN.GET', 'DYN.EXPLAIN']) {
      const refused = await ring
        .node(0)
        .client.call(command, 'cart', 'FIELD', 'milk')
        .catch(({ message }) => message);
      expect(refused).to.match(/^ERR DYN\.\w+ with FIELD has to wait until all members run this/);
    }
    const refusedWhole = await outcomeOfMulti(ring.node(0).client);
    expect(refusedWhole).to.match(/^EXECABORT .*: SADD has to wait until all members run this/);
    expect(await ring.node(0).client.get('first')).to.equal(null);
    for (const [index, left] of [
      [1, '1'],
      [2, '0'],
    ] as const) {
      const work = new SteadyLoad(ring.nodes, { ...load, name: `upgrade${index}-` }).start();
      await until('clients have written', async () => work.acknowledged.length > 50);
      await ring.node(index).kill('SIGTERM');
      isUpgraded[index] = true;
      await ring.restart(index);
      await ring.waitUntilAllUp();
      await work.stop();
      // DYN.PUT is never retried, so a write that was forwarded to the stopping node may be
      // uncertain.
      const errors = summarizeErrors(work.samples.filter(({ node }) => node !== index));
      expect(errors.filter((text) => !text.startsWith('DYN.PUT UNCERTAIN'))).to.deep.equal([]);
      expect(work.wrongReplies).to.deep.equal([]);
      expect(await outdated()).to.equal(left);
      for (const { client } of ring.nodes) {
        const found = await client.mget(work.acknowledged);
        expect(found).to.deep.equal(work.acknowledged.map(valueForKey));
      }
    }
    await until('all members are known to support collections', async () => (await add()) === 1);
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
