/** Sloppy writes that reach their owners late, in parts or out of order. */

import { expect } from 'chai';
import { Deferred } from '../../lib/base/maybe-promise.ts';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import { SplitRing } from './split-ring.ts';
import { maxTimestampLeadMs } from './workload-harness.ts';

/** More items than hinted handoff delivers at once. */
const items = Array.from({ length: 200 }, (_, at) => `${1000 - at}`);

describe('the handoff of sloppy writes', () => {
  let split: SplitRing;
  let key: string;
  beforeEach(async () => {
    split = await SplitRing.start(780);
    key = await split.newKey(0);
  });

  /** After a crash, a node has a new actor, and its timestamps run ahead. */
  async function restart(nodes: readonly number[]): Promise<void> {
    const { ring } = split;
    for (const node of nodes) ring.crash(node, 'process');
    await ring.time.run(Promise.all(nodes.map((node) => ring.start(node))));
    await ring.time.advance(2000);
  }

  /** Writes under two actors, by restarting the fallbacks in between. */
  async function addManyItems(): Promise<void> {
    await split.minority(`SADD ${key} ${items.slice(0, 100).join(' ')}`);
    await restart([0, 1]);
    await split.ring.time.advance(maxTimestampLeadMs);
    expect(await split.minority(`SADD ${key} ${items.slice(100).join(' ')}`)).to.equal(100);
  }

  /** Each read resolves the metadata that has arrived so far. */
  async function healWhileReading(): Promise<void> {
    split.reconnect();
    for (let left = 5000; left > 0 && (await split.total('hints_pending')) > 0; left -= 1) {
      await split.majority(`SCARD ${key}`);
      await split.ring.time.advance(2);
    }
    await split.ring.time.advance(5000);
  }

  /** Lets each fallback send one batch of hints to each owner. Returns a function that resumes. */
  function pauseHandoffAfterFirstBatch(): () => void {
    const resumed = new Deferred<void>();
    for (const { transport } of [split.ring.at(0), split.ring.at(1)]) {
      if (transport === undefined) throw new Error('the node is down');
      const call = transport.call.bind(transport);
      const served = new Set<string>();
      transport.call = (peer, kind, ...rest) => {
        if (kind !== peerKinds.commit) return call(peer, kind, ...rest);
        if (served.has(peer)) return resumed.then(() => call(peer, kind, ...rest));
        served.add(peer);
        return call(peer, kind, ...rest);
      };
    }
    return () => resumed.resolve();
  }

  it('does not hide a string behind the later parts of a large collection', async () => {
    await split.majority(`SET ${key} text`);
    await split.split();
    await addManyItems();
    await healWhileReading();
    expect(await split.majority(`GET ${key}`)).to.equal('text');
  });

  it('sends each owner a batch of hints once', async () => {
    const { ring } = split;
    await split.split();
    await split.minority(`HSET ${key} a 1 b 2`);
    let recordMessages = 0;
    for (const { transport } of [ring.at(0), ring.at(1)]) {
      if (transport === undefined) throw new Error('the node is down');
      const call = transport.call.bind(transport);
      transport.call = (peer, kind, ...rest) => {
        if (kind === peerKinds.replicate) recordMessages += 1;
        return call(peer, kind, ...rest);
      };
    }
    for (const kind of [peerKinds.roots, peerKinds.confirmLeaves]) ring.droppedKinds.add(kind);
    split.reconnect();
    while ((await split.total('hints_pending')) > 0) await ring.time.advance(2);
    expect(recordMessages).to.equal(0);
    expect(await split.majority(`HMGET ${key} a b`)).to.deep.equal(['1', '2']);
  });

  it('expires the later parts of a large collection', async () => {
    await split.majority(`SADD ${key} old`, `EXPIRE ${key} 25`);
    await split.split();
    await addManyItems();
    await split.ring.time.advance(25_000);
    await split.minority(`SADD ${key} late`);
    await healWhileReading();
    expect(await split.majority(`SMEMBERS ${key}`)).to.deep.equal(['late']);
  });

  it('keeps the expiry of a collection whose live items are still in hints', async () => {
    const { ring } = split;
    await split.split();
    await split.minority(`SADD ${key} ${items.join(' ')}`, `EXPIRE ${key} 5`);
    await ring.time.advance(8000);
    await split.minority(`SADD ${key} late`, `EXPIRE ${key} 900`);
    // The first batch holds the metadata and only expired items.
    const resume = pauseHandoffAfterFirstBatch();
    split.reconnect();
    for (let reads = 0; reads < 20; reads += 1) {
      await ring.time.advance(500);
      await split.majority(`SCARD ${key}`);
    }
    expect(await split.majority(`SMEMBERS ${key}`)).to.deep.equal([]);
    resume();
    await split.heal();
    await ring.time.advance(5000);
    expect(await split.majority(`SMEMBERS ${key}`)).to.deep.equal(['late']);
    expect(await split.majority(`TTL ${key}`)).to.be.within(800, 900);
  });

  it('does not revive a key that expired minutes ago', async () => {
    await split.majority(`SADD ${key} old`, `EXPIRE ${key} 5`);
    await split.split();
    await split.minority(`SADD ${key} early`);
    await split.ring.time.advance(200_000);
    await split.heal();
    expect(await split.majority(`SMEMBERS ${key}`)).to.deep.equal([]);
  });

  it('keeps the expiry of a key that a restarted owner has written', async () => {
    key = await split.newKey(1);
    await split.majority(`SADD ${key} old`, `EXPIRE ${key} 8`);
    await split.split();
    await split.majority(
      `EXPIRE ${key} 100`,
      `PEXPIREAT ${key} ${await split.majority(`PEXPIRETIME ${key}`)}`,
    );
    await restart([0, 1]);
    expect(await split.minority(`SADD ${key} early`)).to.equal(1);
    await split.ring.time.advance(8000);
    await split.heal();
    expect(await split.majority(`SMEMBERS ${key}`)).to.deep.equal([]);
  });

  const drains = [
    'MULTI;SMEMBERS @;DEL @;EXEC',
    'RENAME @ {@}taken;SMEMBERS {@}taken',
    'SPOP @ 2000',
  ];
  const many = Array.from({ length: 1100 }, (_, at) => at).join(' ');
  const contents = {
    'a new key': [],
    'a large set': [`SADD @ ${many}`],
    'a base snapshot': [`SADD {@}draft ${many}`, 'RENAME {@}draft @'],
  };
  const cases = drains.flatMap((drain) =>
    Object.entries(contents).map(([title, setup]) => ({ drain, title, setup })),
  );
  for (const { drain, title, setup } of cases) {
    it(`keeps an item of ${title} that a later one has overtaken: ${drain}`, async () => {
      const { ring } = split;
      let owners: string[] = [];
      while (owners[0] !== 'n1') {
        key = await split.newKey(1);
        owners = (await split.minority(`DYN.RING OWNERS ${key}`)) as string[];
      }
      await split.majority(...setup.map((command) => command.replaceAll('@', key)));
      await split.split();
      await split.minority(`SADD ${key} first`);
      // The owner now reaches only the other fallback, which then rejoins the majority.
      const fallback = [2, 3, 4].find((node) => !owners.includes(`n${node + 1}`)) ?? 0;
      ring.crash(1, 'process');
      ring.heal(0, fallback);
      ring.heal(fallback, 0);
      await ring.time.advance(4000);
      expect(await split.minority(`SADD ${key} second`)).to.equal(1);
      ring.crash(0, 'process');
      await ring.time.advance(4000);
      const drained = await split.majority(...drain.replaceAll('@', key).split(';'));
      expect(`${drained}`).to.include('second').and.not.include('first');
      split.reconnect();
      await ring.startAll();
      await split.heal();
      expect(await split.majority(`SMEMBERS ${key}`)).to.deep.equal(['first']);
    });
  }
});
