/** Scripts that use keys which they have not declared (rule: undeclared keys). */

import { expect } from 'chai';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import { TransactionView } from '../../lib/replication/transactions/transaction-view.ts';
import { SimRing } from './sim-ring.ts';

const increment = "return redis.call('INCR', ARGV[1])";

describe('a script with an undeclared key', () => {
  let ring: SimRing;
  /** Hash tags of different slots that the first node coordinates. */
  let own: string[];
  let foreign: string;

  beforeEach(async () => {
    ring = await new SimRing(1, { nodes: 3 }).bootstrap();
    await ring.time.advance(6000);
    own = [];
    for (let at = 0; at < 30; at += 1) {
      const [coordinator] = (await ring.run(0, 'DYN.RING', 'OWNERS', `{${at}}`)) as string[];
      if (coordinator === 'n1') own.push(`{${at}}`);
      else foreign = `{${at}}`;
      await ring.run(0, 'INCR', `{${at}}`);
    }
  });

  async function evaluate(script: string, key = '') {
    const { prototype } = TransactionView;
    const { endRun } = prototype;
    let runs = 0;
    prototype.endRun = function (this: TransactionView) {
      runs += 1;
      endRun.call(this);
    };
    try {
      return { reply: await ring.run(0, 'EVAL', script, 1, `${own[0]}declared`, key), runs };
    } finally {
      prototype.endRun = endRun;
    }
  }

  it('runs once in its own slot, and in another slot of its coordinator', async () => {
    expect(await evaluate(increment, own[0])).to.deep.equal({ reply: 2, runs: 1 });
    expect(await evaluate(increment, own[1])).to.deep.equal({ reply: 2, runs: 1 });
    expect((await ring.info(0)).get('locks_held')).to.equal('0');
  });

  it("runs again for another coordinator's key", async () => {
    expect(await evaluate(increment, foreign)).to.deep.equal({ reply: 2, runs: 2 });
  });

  it('runs once on a large collection', async () => {
    const key = `${own[0]}large`;
    for (let page = 0; page < 6; page += 1)
      await ring.run(0, 'RPUSH', key, ...Array.from({ length: 1000 }, (_, at) => at));
    const push = "return redis.call('RPUSH', ARGV[1], 'x')";
    expect(await evaluate(push, key)).to.deep.equal({ reply: 6001, runs: 1 });
  });

  it('is isolated from concurrent commands on that key', async () => {
    const key = own[1] ?? '';
    const replies = Array.from({ length: 40 }, (_, at) =>
      at % 2 === 0
        ? ring.connect(at % 3).send('EVAL', increment, 1, own[0] ?? '', key)
        : ring.connect(at % 3).send('INCR', key),
    );
    const expected = replies.map((_, at) => at + 2);
    expect(await ring.time.run(Promise.all(replies))).to.have.members(expected);
  });

  it('keeps later commands on that key waiting until it has committed', async () => {
    const key = own[1] ?? '';
    for (const peer of ['n2', 'n3']) ring.network.hold('n1', peer);
    const first = ring.connect(0).send('EVAL', increment, 1, own[0] ?? '', key);
    await ring.time.advance(5);
    const second = ring.connect(0).send('INCR', key);
    await ring.time.advance(5);
    for (const peer of ['n2', 'n3']) ring.network.release('n1', peer);
    expect(await ring.time.run(Promise.all([first, second]))).to.deep.equal([2, 3]);
  });

  it('sees a write that its coordinator has missed', async () => {
    const key = `${own[0]}missed`;
    await ring.time.run(ring.stop(0));
    await ring.run(1, 'INCRBY', key, 10);
    for (const kind of [peerKinds.replicate, peerKinds.commit, peerKinds.roots])
      ring.droppedKinds.add(kind);
    await ring.time.run(ring.start(0));
    await ring.time.advance(8000);
    expect((await evaluate(increment, key)).reply).to.equal(11);
  });
});
