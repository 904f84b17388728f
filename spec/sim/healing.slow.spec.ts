/** Background maintenance: anti-entropy, tombstone purging and version vector pruning. */

import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

const keys = Array.from({ length: 40 }, (_, index) => `key${index}`);

async function sumOf(ring: SimRing, field: string): Promise<number> {
  let sum = 0;
  for (const node of ring.present) sum += Number((await ring.info(node)).get(field) ?? 0);
  return sum;
}

async function setAll(ring: SimRing, node = 0): Promise<void> {
  for (const key of keys) expect(await ring.run(node, 'SET', key, 'v')).to.equal('+OK');
}

async function deleteAll(ring: SimRing, node = 0): Promise<void> {
  for (const key of keys) expect(await ring.run(node, 'DEL', key)).to.equal(1);
}

/** True if DYN.EXPLAIN reports the same version on all owners of every key. */
async function areEqual(ring: SimRing): Promise<boolean> {
  for (const key of keys) {
    const { owners } = (await ring.run(0, 'DYN.EXPLAIN', key)) as {
      readonly owners: readonly { readonly version: unknown }[];
    };
    const versions = owners.map(({ version }) => version);
    if (new Set(versions).size !== 1) return false;
  }
  return true;
}

describe('background repair and cleanup', () => {
  it('repairs a node that missed all writes, without hints or reads', async () => {
    const ring = await new SimRing(1, {
      nodes: 3,
      directives: { 'hint-quota-bytes': '0' },
    }).bootstrap();
    await setAll(ring);
    ring.crash(2, 'process');
    await ring.time.advance(1000);
    for (const key of keys) await ring.run(0, 'SET', key, 'w');
    await ring.run(1, 'DEL', 'key1');
    await ring.run(1, 'SET', 'new', 'w');
    expect(await sumOf(ring, 'hints_pending')).to.equal(0);
    await ring.startAll();
    await ring.until(() => areEqual(ring), 10_000, 'all replicas are equal');
    const sent = await sumOf(ring, 'sync_records_sent');
    // The stale node sends its own versions too, if it happens to start the exchange.
    const sentByStale = Number((await ring.info(2)).get('sync_records_sent'));
    expect(sentByStale).to.be.at.most(keys.length);
    expect(sent - sentByStale).to.be.within(41, 60);
    await ring.time.advance(120_000);
    expect(await sumOf(ring, 'sync_records_sent'), 'after convergence').to.equal(sent);
  });

  it('reuses Merkle trees after a clean stop and rebuilds them after a crash', async () => {
    const ring = await new SimRing(7, { nodes: 3 }).bootstrap();
    await setAll(ring);
    const rebuilding = async () => Number((await ring.info(2)).get('trees_rebuilding'));
    await ring.time.run(ring.stop(2));
    await ring.time.run(ring.start(2));
    expect(await rebuilding()).to.equal(0);
    await ring.startAll();
    await ring.run(2, 'SET', 'key1', 'w');
    ring.crash(2, 'process');
    void ring.start(2);
    await ring.until(() => ring.at(2).isUp, 5000, 'the node is up');
    await ring.until(async () => (await rebuilding()) === 0, 5000, 'the Merkle trees are rebuilt');
    await ring.time.advance(70_000);
    expect(await sumOf(ring, 'sync_records_sent')).to.equal(0);
  });

  it('starts maintaining Merkle trees when a second node joins', async () => {
    const ring = await new SimRing(8, { nodes: 1, machines: 2 }).bootstrap();
    await setAll(ring);
    await ring.time.run(ring.join(1, [0]));
    await ring.until(
      async () => (await sumOf(ring, 'records')) === 80,
      20_000,
      'both nodes hold all records',
    );
    await ring.until(
      async () => (await sumOf(ring, 'sync_exchanges')) > 0,
      20_000,
      'anti-entropy has run',
    );
    expect(await sumOf(ring, 'sync_records_sent')).to.equal(0);
  });

  it('sends no anti-entropy records for keys that merely expire', async () => {
    const ring = await new SimRing(2, { nodes: 3, offsetsMs: [0, 40, -40] }).bootstrap();
    for (const key of keys) await ring.run(0, 'SET', key, 'v', 'PX', 3000);
    await ring.time.advance(20_000);
    const sent = await sumOf(ring, 'sync_records_sent');
    await ring.time.advance(150_000);
    expect(await sumOf(ring, 'tombstones')).to.equal(0);
    expect(await sumOf(ring, 'sync_records_sent')).to.equal(sent);
  });

  it('purges tombstones only once every owner is up and has the delete', async () => {
    const ring = await new SimRing(3, { nodes: 4 }).bootstrap();
    await setAll(ring);
    ring.crash(3, 'process');
    await ring.time.advance(1000);
    await deleteAll(ring);
    await ring.time.advance(120_000);
    expect(await sumOf(ring, 'tombstones_reaped'), 'while a member is down').to.equal(0);
    expect(await sumOf(ring, 'tombstones')).to.be.above(0);
    await ring.startAll();
    await ring.until(
      async () => (await sumOf(ring, 'records')) === 0,
      300_000,
      'all records are purged',
    );
    expect(await sumOf(ring, 'tombstones')).to.equal(0);
    for (const node of ring.present) expect(await ring.run(node, 'KEYS', '*')).to.deep.equal([]);
    await ring.time.advance(65_000);
    expect(await sumOf(ring, 'records'), 'purged records do not reappear').to.equal(0);
  });

  it('keeps tombstones while a leaving node that still holds data is unreachable', async () => {
    const ring = await new SimRing(8, { nodes: 4 }).bootstrap();
    const others = [0, 1, 2];
    await setAll(ring);
    expect(await ring.run(0, 'DYN.RING', 'LEAVE', 'n4')).to.equal('+OK');
    const hasLeft = async (): Promise<boolean> => {
      const layouts = await Promise.all(ring.present.map((node) => ring.info(node)));
      return layouts.every((info) => info.get('ring_transition') === '0');
    };
    while (!(await hasLeft())) await ring.time.advance(1);
    for (const other of others) {
      ring.cut(3, other);
      ring.cut(other, 3);
    }
    expect(Number((await ring.info(3)).get('records'))).to.be.above(0);
    await ring.time.advance(2000);
    await deleteAll(ring);
    await ring.time.advance(120_000);
    for (const other of others) {
      ring.heal(3, other);
      ring.heal(other, 3);
    }
    await ring.time.advance(20_000);
    for (const node of others) expect(await ring.run(node, 'KEYS', '*')).to.deep.equal([]);
    await ring.until(
      async () => (await sumOf(ring, 'records')) === 0,
      300_000,
      'all records are purged',
    );
  });

  it("purges expired keys even if one owner's clock is minutes behind", async () => {
    const ring = await new SimRing(4, { nodes: 3, offsetsMs: [0, -150_000, 0] }).bootstrap();
    for (const key of keys) await ring.run(0, 'SET', key, 'v', 'PX', 3000);
    await ring.until(
      async () => (await sumOf(ring, 'records')) === 0,
      140_000,
      'all records are purged',
    );
  });

  it('purges expired keys without the grace period if they were written only once', async () => {
    const ring = await new SimRing(4, { nodes: 3 }).bootstrap();
    for (const key of keys) await ring.run(0, 'SET', key, 'v', 'PX', 3000);
    await ring.run(0, 'SET', 'again', 'older', 'PX', 60_000);
    await ring.run(0, 'SET', 'again', 'v', 'PX', 3000);
    await ring.until(
      async () => (await sumOf(ring, 'records')) === 3,
      15_000,
      'the keys written once are purged',
    );
    await ring.time.advance(60_000);
    expect(await sumOf(ring, 'records')).to.equal(3);
    await ring.until(
      async () => (await sumOf(ring, 'records')) === 0,
      60_000,
      'the overwritten key is purged',
    );
  });

  it('rebuilds a node restored from a stale backup without resurrecting deleted keys', async () => {
    const ring = await new SimRing(6, { nodes: 4 }).bootstrap();
    await setAll(ring);
    await ring.run(0, 'SET', 'kept', 'old');
    await ring.time.advance(2000);
    const { disk, host } = ring.at(2);
    const backup = ring.clone(2);
    await deleteAll(ring);
    await ring.until(
      async () => (await sumOf(ring, 'records')) === 3,
      300_000,
      'the deleted keys are purged',
    );
    await ring.run(0, 'SET', 'kept', 'new');
    await ring.run(0, 'SET', 'more', 'new');
    await ring.time.advance(2000);
    ring.crash(2, 'process');
    disk.copyFrom(backup.disk);
    ring.discard(backup);
    expect(disk.rows.size).to.be.above(10);
    await ring.startAll();
    const isRebuilt = async (): Promise<boolean> => {
      const pending = await sumOf(ring, 'transfer_partitions_pending');
      return pending === 0 && (await sumOf(ring, 'records')) === 6;
    };
    await ring.until(isRebuilt, 60_000, 'the node is rebuilt');
    for (const node of ring.present) {
      expect(await ring.run(node, 'KEYS', '*')).to.have.members(['kept', 'more']);
      expect(await ring.run(node, 'GET', 'kept')).to.equal('new');
      expect(await ring.run(node, 'GET', 'key1')).to.equal(null);
    }
    expect(ring.trace.lines.join('\n')).to.contain(`${host}     log: deleted all local records`);
    expect((await ring.info(2)).get('storage_state')).to.equal('degraded');
  });

  it('rebuilds a node with a stale disk even if it crashes repeatedly during startup', async () => {
    const ring = await new SimRing(9, { nodes: 3 }).bootstrap();
    await ring.run(0, 'MSET', 'a', 1, 'b', 1);
    await ring.time.advance(2000);
    const { disk } = ring.at(2);
    const backup = ring.clone(2);
    await ring.run(0, 'DEL', 'a', 'b');
    await ring.until(
      async () => (await sumOf(ring, 'records')) === 0,
      300_000,
      'all records are purged',
    );
    await ring.time.advance(100_000);
    ring.crash(2, 'process');
    disk.copyFrom(backup.disk);
    ring.discard(backup);
    for (let kills = 0; kills < 5; kills += 1) {
      void ring.start(2);
      await ring.time.advance(1500);
      ring.crash(2, 'process');
    }
    await ring.startAll();
    await ring.time.advance(10_000);
    expect(await sumOf(ring, 'records')).to.equal(0);
  });

  it('discards stale data even if the restored node first adopts a layout and restarts', async () => {
    const ring = await new SimRing(9, { nodes: 3 }).bootstrap();
    await ring.run(0, 'MSET', 'a', 1, 'b', 1);
    await ring.time.advance(2000);
    const backup = ring.clone(2);
    expect(await ring.run(0, 'DYN.RING', 'WEIGHT', 'n1', 2)).to.equal('+OK');
    await ring.run(0, 'DEL', 'a', 'b');
    await ring.until(
      async () => (await sumOf(ring, 'records')) === 0,
      300_000,
      'all records are purged',
    );
    await ring.time.advance(100_000);
    for (const node of [1, 2]) ring.crash(node, 'process');
    ring.at(2).disk.copyFrom(backup.disk);
    ring.discard(backup);
    void ring.start(2);
    await ring.time.advance(10_000);
    ring.crash(2, 'process');
    await ring.startAll();
    await ring.time.advance(60_000);
    expect(await sumOf(ring, 'records')).to.equal(0);
    expect(await ring.run(2, 'MGET', 'a', 'b')).to.deep.equal([null, null]);
  });

  it('keeps tombstones on the last remaining member until it has merged its own hints', async () => {
    const ring = await new SimRing(9, { nodes: 2, directives: { quorum: '2 1 1' } }).bootstrap();
    const keys = Array.from({ length: 1500 }, (_, at) => `key ${at}`);
    ring.crash(1, 'process');
    await ring.time.advance(3000);
    for (const key of keys) await ring.run(0, 'HSET', key, 'field', 1);
    expect(await ring.run(0, 'CONFIG', 'SET', 'hint-quota-bytes', 1)).to.equal('+OK');
    for (const key of keys) await ring.run(0, 'DEL', key);
    await ring.time.advance(30_000);
    expect(await ring.run(0, 'DYN.RING', 'REMOVE', 'n2', 'FORCE')).to.equal('+OK');
    await ring.time.advance(120_000);
    expect(await ring.run(0, 'KEYS', '*')).to.have.length(0);
    expect((await ring.info(0)).get('tombstones')).to.equal('0');
  });

  it('does not resurrect keys from a stale disk through a freshly restarted peer', async () => {
    const ring = await new SimRing(9, { nodes: 4 }).bootstrap();
    const keys = Array.from({ length: 30 }, (_, at) => `key ${at}`);
    // The backup will hold both the node's own records and hints for n2.
    ring.crash(1, 'process');
    await ring.time.advance(2000);
    for (const key of keys) await ring.run(0, 'SET', key, 'old');
    await ring.time.advance(2000);
    const backup = ring.clone(2);
    await ring.startAll();
    await ring.run(0, 'DEL', ...keys);
    await ring.until(
      async () => (await sumOf(ring, 'records')) === 0,
      300_000,
      'all records are purged',
    );
    await ring.time.advance(100_000);
    ring.crash(2, 'process');
    ring.at(2).disk.copyFrom(backup.disk);
    ring.discard(backup);
    ring.crash(1, 'process');
    await ring.time.run(ring.start(1));
    await ring.startAll();
    await ring.time.advance(10_000);
    expect(await sumOf(ring, 'records')).to.equal(0);
  });

  it('prunes retired actors from long version vectors', async () => {
    const ring = await new SimRing(5, { nodes: 3 }).bootstrap();
    const actors = async (): Promise<number> => {
      const context = String(await ring.run(0, 'DYN.CONTEXT', 'GET', 'cart'));
      return ((await ring.run(0, 'DYN.CONTEXT', 'DESCRIBE', context)) as unknown[]).length;
    };
    const [owner] = (await ring.run(0, 'DYN.RING', 'OWNERS', 'cart')) as readonly string[];
    const coordinator = ring.machines.findIndex(({ host }) => host === owner);
    for (let round = 0; round < 12; round += 1) {
      expect(await ring.run(round % 3, 'SET', 'cart', round)).to.equal('+OK');
      ring.crash(coordinator, 'process');
      await ring.startAll();
    }
    await ring.run(0, 'SET', 'cart', 'milk');
    expect(await actors()).to.be.above(10);
    await ring.time.advance(200_000);
    expect(await actors()).to.be.within(1, 4);
    expect(await ring.run(1, 'GET', 'cart')).to.equal('milk');
    expect(await ring.run(2, 'SET', 'cart', 'bread')).to.equal('+OK');
    expect(await ring.run(0, 'GET', 'cart')).to.equal('bread');
  });

  const withContext: { readonly [how: string]: (old: string) => readonly string[][] } = {
    'DYN.PUT': (old) => [['DYN.PUT', 'cart', old, 'bread']],
    'DYN.DEL': (old) => [['DYN.DEL', 'cart', old]],
    'a tracked SET': () => [['SET', 'cart', 'bread']],
    'DYN.PUT in a transaction': (old) => [['MULTI'], ['DYN.PUT', 'cart', old, 'bread'], ['EXEC']],
    'a tracked SET in a transaction': () => [['MULTI'], ['SET', 'cart', 'bread'], ['EXEC']],
  };
  for (const [how, requestsWith] of Object.entries(withContext)) {
    it(`strips pruned actors from the stale context of ${how}, so that replicas stay equal`, async () => {
      const ring = await new SimRing(5, { nodes: 3, directives: { partitions: '8' } }).bootstrap();
      const session = ring.session(0);
      const send = (...words: string[]) => ring.time.run(ring.begin(0, session, ...words));
      const contextAt = async (node: number): Promise<string> =>
        String(((await ring.run(node, 'DYN.GET', 'cart', 'LOCAL')) as unknown[])[0]);
      for (let left = 12; left > 0; left -= 1) await send('DYN.PUT', 'cart', '', `${left}`);
      await send('SET', 'cart', 'milk');
      await send('DYN.CONTEXT', 'TRACK', 'ON');
      await send('GET', 'cart');
      const old = await contextAt(0);
      await ring.time.advance(130_000);
      expect((await contextAt(0)).length).to.be.below(old.length / 2);
      for (const words of requestsWith(old)) await send(...words);
      await ring.time.advance(100);
      expect(await ring.run(1, 'GET', 'cart')).to.equal(how === 'DYN.DEL' ? null : 'bread');
      const contexts = [await contextAt(0), await contextAt(1), await contextAt(2)];
      expect(new Set(contexts).size).to.equal(1);
    });
  }

  it('prunes retired actors while clients keep writing the key through every node', async () => {
    const ring = await new SimRing(9, { nodes: 3 }).bootstrap();
    const actors = async (): Promise<number> => {
      const context = String(await ring.run(0, 'DYN.CONTEXT', 'GET', 'busy'));
      return ((await ring.run(0, 'DYN.CONTEXT', 'DESCRIBE', context)) as unknown[]).length;
    };
    const write = async (forMs: number, everyMs: number): Promise<void> => {
      const endMs = ring.time.nowMs + forMs;
      for (let round = 0; ring.time.nowMs < endMs; round += 1) {
        await Promise.all(ring.present.map((node) => ring.run(node, 'SET', 'busy', round)));
        await ring.time.advance(everyMs);
      }
    };
    for (let round = 0; round < 24; round += 1) {
      for (const node of ring.present) ring.crash(node, 'process');
      await ring.startAll();
      await write(400, 40);
    }
    expect(await actors()).to.be.above(20);
    await write(115_000, 300);
    expect(await actors()).to.be.within(1, 6);
  });
});
