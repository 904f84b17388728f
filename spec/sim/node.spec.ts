/**
 * A complete node on a simulated disk: its guarantees under crashes, power loss and disk faults.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { isElementKey } from '../../lib/storage/engine/element-keys.ts';
import { parseDataKey } from '../../lib/storage/engine/keys.ts';
import { SeededRandom } from './seeded-random.ts';
import { SimNode } from './sim-node.ts';

const hourMs = 3_600_000;

async function infoOf(node: SimNode, section: string): Promise<Map<string, string>> {
  const text = String(await node.run('INFO', section));
  const lines = text.split('\r\n').filter((line) => line.includes(':'));
  return new Map(
    lines.map((line) => [line.split(':')[0] ?? '', line.slice(line.indexOf(':') + 1)]),
  );
}

async function allKeys(node: SimNode, count: number): Promise<string[]> {
  const keys: string[] = [];
  let cursor = '0';
  do {
    const page = (await node.run('SCAN', cursor, 'COUNT', count)) as [string, string[]];
    cursor = page[0];
    keys.push(...page[1]);
  } while (cursor !== '0');
  return keys;
}

describe('a single node', () => {
  it('keeps acknowledged writes across crashes and clean stops', async () => {
    const node = await new SimNode(1).start();
    for (let round = 0; round < 6; round += 1) {
      expect(await node.run('SET', `key${round}`, round)).to.equal('+OK');
      expect(await node.run('INCR', 'rounds')).to.equal(round + 1);
      if (round % 2 === 0) node.crash('process');
      else await node.stop();
      await node.start();
      expect(await node.run('DBSIZE')).to.equal(round + 2);
    }
    expect(await node.run('MGET', 'key0', 'key5', 'rounds')).to.deep.equal(['0', '5', '6']);
  });

  it('aborts EXEC if a watched key was created and expired, even after it was purged', async () => {
    const node = await new SimNode(1).start();
    const exec = async (meanwhile: () => Promise<void>): Promise<unknown> => {
      const session = node.session();
      const run = (...words: string[]) => node.time.run(node.begin(session, ...words));
      await run('WATCH', 'lock', 'other');
      await meanwhile();
      await run('MULTI');
      await run('SET', 'done', 'yes');
      return run('EXEC');
    };
    const setAndExpire = async (): Promise<void> => {
      await node.run('SET', 'lock', 'x', 'PX', 50);
      await node.time.advance(20_000);
      expect((await infoOf(node, 'dynamo')).get('records')).to.equal(records);
    };
    let records = '0';
    expect(await exec(setAndExpire)).to.equal('*nil');
    expect(await exec(async () => {})).to.deep.equal(['+OK']);
    records = '1';
    expect(await exec(setAndExpire)).to.equal('*nil');
    await node.run('SET', 'lock', 'x');
    await node.run('DEL', 'lock');
    const awaitPurge = () => node.time.advance(20_000);
    expect(await exec(awaitPurge), 'a tombstone is purged during the WATCH').to.deep.equal(['+OK']);
    await node.run('SET', 'lock', 'x');
    await node.run('FLUSHALL');
    expect(await exec(awaitPurge), 'flushed rows are reclaimed during the WATCH').to.deep.equal([
      '+OK',
    ]);
  });

  it('keeps every acknowledged write through power cuts with appendfsync always', async () => {
    await fc.assert(
      fc.property(fc.nat(1_000_000), async (seed) => {
        const node = await new SimNode(seed, { appendfsync: 'always' }).start();
        const random = new SeededRandom(seed);
        const acknowledged = new Map<string, number>();
        const sent = new Map<string, number>();
        for (let incarnation = 0; incarnation < 4; incarnation += 1) {
          for (let step = 0; step < 30; step += 1) {
            const key = `k${random.below(5)}`;
            const value = incarnation * 100 + step;
            const written = node.begin(node.session(), 'SET', key, value);
            sent.set(key, value);
            written.listen(
              (reply) => {
                if (reply === '+OK') acknowledged.set(key, value);
              },
              () => {},
            );
            if (random.below(3) === 0) await node.time.advance(random.below(5));
          }
          node.crash(random.below(2) === 0 ? 'power' : 'process');
          await node.start();
          for (const [key, value] of acknowledged) {
            const found = Number(await node.run('GET', key));
            expect(found, `${key} after crash ${incarnation}`).to.be.within(
              value,
              sent.get(key) ?? 0,
            );
            acknowledged.set(key, found);
          }
        }
      }),
      { numRuns: 25 },
    );
  });

  it('delays a read until the pending write to its key has committed', async () => {
    const node = await new SimNode(2).start();
    const session = node.session();
    const write = node.begin(session, 'SET', 'a', '1');
    const read = node.begin(session, 'GET', 'a');
    expect([write.pending, read.pending]).to.deep.equal([true, true]);
    expect(await node.time.run(read)).to.equal('1');
    expect(write.pending).to.equal(false);
  });

  it('executes pipelined reads and writes in order', async () => {
    const node = await new SimNode(3).start();
    const session = node.session();
    const script = ['SET a 1', 'GET a', 'APPEND a 2', 'GET a', 'DEL a', 'GET a', 'INCR a', 'GET a'];
    const replies = script.map((line) => node.begin(session, ...line.split(' ')));
    const results = await node.time.run(Promise.all(replies));
    expect(results).to.deep.equal(['+OK', '1', 2, '12', 1, null, 1, '1']);
  });

  it('rolls back a failed write and the writes that depend on it, and reports errors', async () => {
    const node = await new SimNode(4).start();
    await node.run('SET', 'a', '5');
    const before = await infoOf(node, 'dynamo');
    node.disk.failBatches = 1;
    node.disk.failedBatches = 'lose';
    const writer = node.session();
    const first = node.begin(writer, 'INCRBY', 'a', '10');
    const second = node.begin(writer, 'INCRBY', 'a', '100');
    expect(await node.time.run(first)).to.match(/^-UNCERTAIN /);
    expect(await node.time.run(second)).to.match(/^-(UNCERTAIN|MISCONF) /);
    expect(await node.run('GET', 'a')).to.equal('5');
    await node.time.advance(10_000);
    expect(await node.run('INCR', 'a')).to.equal(6);
    const after = await infoOf(node, 'dynamo');
    expect(Number(after.get('epoch_renewals'))).to.equal(Number(before.get('epoch_renewals')) + 1);
    expect(after.get('storage_state')).to.equal('ok');
  });

  it('rereads storage after a fence, because the failed write may have been persisted', async () => {
    for (const outcome of ['keep', 'lose'] as const) {
      const node = await new SimNode(4).start();
      await node.run('SET', 'a', '5');
      node.disk.failBatches = 1;
      node.disk.failedBatches = outcome;
      expect(await node.run('INCRBY', 'a', '10')).to.match(/^-UNCERTAIN /);
      // A read during the fence either runs before the storage is reopened or waits for it.
      expect(await node.run('GET', 'a')).to.be.oneOf(outcome === 'keep' ? ['5', '15'] : ['5']);
      await node.time.advance(10_000);
      expect(await node.run('GET', 'a'), outcome).to.equal(outcome === 'keep' ? '15' : '5');
      await node.run('INCR', 'a');
      node.disk.failBatches = 1;
      expect(await node.run('FLUSHDB')).to.match(/^-UNCERTAIN /);
      await node.time.advance(10_000);
      expect(await node.run('DBSIZE'), 'after a flush').to.equal(outcome === 'keep' ? 0 : 1);
      expect(await node.run('EXISTS', 'a')).to.equal(outcome === 'keep' ? 0 : 1);
      await node.run('INCR', 'a');
      await node.stop();
      await node.start();
      await node.verified();
      const info = await infoOf(node, 'dynamo');
      expect([info.get('lost_records'), info.get('storage_state')]).to.deep.equal(['0', 'ok']);
    }
  });

  it('leaves collections unchanged when a write to them is refused', async () => {
    const node = await new SimNode(5).start();
    await node.run('HSET', 'hash', 'field', 'old');
    await node.run('RPUSH', 'list', 'a', 'b');
    node.disk.setFreeBytes(0);
    expect(await node.run('SET', 'new', 'x'.repeat(5000))).to.match(/^-(UNCERTAIN|MISCONF) /);
    for (const change of ['HSET hash field new more 1', 'LPOP list', 'DEL hash', 'SADD set one']) {
      expect(await node.run(...change.split(' ')), change).to.match(/^-MISCONF /);
      expect(await node.run('HGETALL', 'hash'), change).to.deep.equal({ field: 'old' });
      expect(await node.run('LRANGE', 'list', '0', '-1'), change).to.deep.equal(['a', 'b']);
      expect(await node.run('SMEMBERS', 'set'), change).to.deep.equal([]);
    }
  });

  it('refuses writes, serves reads and loses no data while the disk is full', async () => {
    const node = await new SimNode(5).start();
    await node.run('SET', 'kept', 'value');
    node.disk.setFreeBytes(0);
    expect(await node.run('SET', 'new', 'x'.repeat(5000))).to.match(/^-(UNCERTAIN|MISCONF) /);
    expect(await node.run('SET', 'new', 'x')).to.match(/^-MISCONF /);
    expect(await node.run('GET', 'kept')).to.equal('value');
    expect((await infoOf(node, 'dynamo')).get('storage_state')).to.equal('fenced');
    node.disk.setFreeBytes(1e9);
    await node.time.advance(20_000);
    expect(await node.run('SET', 'later', '1')).to.equal('+OK');
    node.crash('process');
    await node.start();
    expect(await node.run('MGET', 'kept', 'later')).to.deep.equal(['value', '1']);
  });

  it('never serves a corrupt record, counts it, and lets it be overwritten', async () => {
    const node = await new SimNode(6).start();
    await node.run('SET', 'a', 'right');
    await node.stop();
    expect(node.disk.flipBit((key) => key[0] === 0x64)).to.not.equal(undefined);
    await node.start();
    await node.verified();
    expect((await infoOf(node, 'dynamo')).get('corrupt_records')).to.equal('1');
    expect((await infoOf(node, 'dynamo')).get('storage_state')).to.equal('degraded');
    expect(await node.run('GET', 'a')).to.match(/^-UNAVAILABLE need 1 replica, 0 usable/);
    expect(await node.run('SET', 'a', 'new')).to.equal('+OK');
    expect(await node.run('GET', 'a')).to.equal('new');
    expect(await node.run('DBSIZE')).to.equal(1);
  });

  it('deletes a corrupt record', async () => {
    const node = await new SimNode(6).start();
    await node.run('SET', 'a', 'right');
    await node.stop();
    node.disk.flipBit((key) => key[0] === 0x64);
    await node.start();
    await node.verified();
    expect(await node.run('DEL', 'a')).to.equal(1);
    expect(await node.run('GET', 'a')).to.equal(null);
    expect(await node.run('DBSIZE')).to.equal(0);
    expect(await node.run('RPUSH', 'a', 'new')).to.equal(1);
  });

  it('lists and counts all other keys when one record is corrupt', async () => {
    const node = await new SimNode(6).start();
    for (let key = 0; key < 20; key += 1) await node.run('SET', `k${key}`, key);
    await node.stop();
    const row = node.disk.flipBit((key) => key[0] === 0x64) ?? Buffer.alloc(0);
    const corrupt = parseDataKey(row).key.toString();
    await node.start();
    await node.verified();
    const others = Array.from({ length: 20 }, (_, key) => `k${key}`).filter((k) => k !== corrupt);
    expect((await allKeys(node, 100)).sort()).to.deep.equal(others.sort());
    expect(await node.run('DBSIZE')).to.equal(19);
    expect(await node.run('RANDOMKEY')).to.be.oneOf(others);
  });

  it('reports no corruption after a collection with a corrupt element is deleted', async () => {
    const node = await new SimNode(6).start();
    await node.run('SADD', 'set', ...Array.from({ length: 300 }, (_, index) => `m${index}`));
    await node.stop();
    const flipped = node.disk.flipBit((key) => key[0] === 0x64 && isElementKey(key));
    expect(flipped).not.to.equal(undefined);
    await node.start();
    await node.verified();
    expect(await node.run('SCARD', 'set')).to.equal(299);
    expect(await node.run('DEL', 'set')).to.equal(1);
    await node.time.advance(60_000);
    await node.stop();
    await node.start();
    await node.verified();
    const info = await infoOf(node, 'dynamo');
    expect(info.get('corrupt_records')).to.equal('0');
    expect(info.get('records')).to.equal('0');
  });

  it('removes a corrupt record when its database is flushed', async () => {
    const node = await new SimNode(6).start();
    for (let key = 0; key < 20; key += 1) await node.run('SET', `k${key}`, key);
    await node.stop();
    node.disk.flipBit((key) => key[0] === 0x64);
    await node.start();
    await node.verified();
    expect(await node.run('FLUSHALL')).to.equal('+OK');
    await node.time.advance(5000);
    expect((await infoOf(node, 'dynamo')).get('records')).to.equal('0');
    const keys = Array.from({ length: 20 }, (_, key) => `k${key}`);
    expect(await node.run('MGET', ...keys)).to.deep.equal(keys.map(() => null));
  });

  it('reports silently lost records and corrects DBSIZE', async () => {
    const node = await new SimNode(7).start();
    for (let key = 0; key < 20; key += 1) await node.run('SET', `k${key}`, key);
    await node.stop();
    expect(node.disk.damageLog('middle', false)).to.equal(true);
    await node.start();
    await node.verified();
    await node.time.advance(1000);
    expect(Number((await infoOf(node, 'dynamo')).get('lost_records'))).to.be.at.least(1);
    expect(await node.run('DBSIZE')).to.equal((await allKeys(node, 100)).length);
  });

  it('keeps reporting lost records across restarts until CONFIG RESETSTAT', async () => {
    const node = await new SimNode(7).start();
    for (let key = 0; key < 20; key += 1) await node.run('SET', `k${key}`, key);
    await node.stop();
    node.disk.damageLog('middle', false);
    const seen: unknown[] = [];
    for (const _ of [1, 2, 3, 4]) {
      await node.start();
      await node.verified();
      await node.time.advance(1000);
      const info = await infoOf(node, 'dynamo');
      seen.push([info.get('storage_state'), info.get('lost_records')]);
      if (seen.length === 3) await node.run('CONFIG', 'RESETSTAT');
      await node.stop();
    }
    const [, first] = seen[0] as string[];
    expect(Number(first)).to.be.at.least(1);
    const degraded = ['degraded', first];
    expect(seen).to.deep.equal([degraded, degraded, degraded, ['ok', '0']]);
  });

  it('uses new actors after a crash and reuses the old ones after a clean stop', async () => {
    const node = await new SimNode(8).start();
    const actorsOf = async (): Promise<number> => {
      const context = String(((await node.run('DYN.GET', 'a')) as [string, string[]])[0]);
      return ((await node.run('DYN.CONTEXT', 'DESCRIBE', context)) as unknown[]).length;
    };
    await node.run('SET', 'a', '1');
    expect(await actorsOf()).to.equal(1);
    for (let restart = 1; restart <= 5; restart += 1) {
      await node.stop();
      await node.start();
      await node.verified();
      // Write only after every second restart, so that the key's epoch is two restarts old.
      if (restart % 2 === 1) continue;
      await node.run('SET', 'a', '2');
      expect(await actorsOf(), `after ${restart} clean stops`).to.equal(1);
    }
    node.crash('process');
    await node.start();
    await node.verified();
    await node.run('SET', 'a', '3');
    expect(await actorsOf(), 'after a crash').to.equal(2);
  });

  it('expires a key at the exact millisecond and purges it soon afterwards', async () => {
    const node = await new SimNode(9).start();
    await node.run('SET', 'a', '1', 'PX', '1000');
    await node.run('SET', 'b', '1');
    const ttl = Number(await node.run('PTTL', 'a'));
    await node.time.advance(ttl - 1);
    expect(await node.run('GET', 'a')).to.equal('1');
    await node.time.advance(1);
    expect(await node.run('GET', 'a')).to.equal(null);
    expect(await allKeys(node, 10)).to.deep.equal(['b']);
    await node.time.advance(500);
    expect(await node.run('DBSIZE')).to.equal(1);
    const info = await infoOf(node, 'dynamo');
    expect([info.get('records'), info.get('tombstones')]).to.deep.equal(['1', '0']);
    expect((await infoOf(node, 'stats')).get('expired_keys')).to.equal('1');
    await node.run('CONFIG', 'RESETSTAT');
    expect((await infoOf(node, 'stats')).get('expired_keys')).to.equal('0');
  });

  it('expires a large collection without waiting for its elements to be removed', async () => {
    const node = await new SimNode(10).start();
    await node.run('RPUSH', 'long', ...Array.from({ length: 5000 }, () => 'v'));
    await node.run('PEXPIRE', 'long', '100');
    node.disk.slowness = 20;
    await node.time.advance(1000);
    expect((await infoOf(node, 'stats')).get('expired_keys')).to.equal('1');
    expect(Number((await infoOf(node, 'dynamo')).get('records'))).to.be.above(4000);
    // The sweeper removes the elements in one pass and the key in the next.
    await node.time.advance(3 * 60_000);
    expect((await infoOf(node, 'dynamo')).get('records')).to.equal('0');
  });

  it('does not resurrect a hash overwritten by an expiring string, across a crash or restart', async () => {
    for (const stop of ['crash', 'stop'] as const) {
      const node = await new SimNode(10).start();
      await node.run('HSET', 'h', 'old', 1);
      expect(await node.run('SET', 'h', 'x', 'PX', 300)).to.equal('+OK');
      if (stop === 'crash') node.crash('process');
      else await node.stop();
      await node.start();
      expect(await node.run('GET', 'h')).to.equal('x');
      await node.time.advance(1000);
      expect(await node.run('HKEYS', 'h'), stop).to.deep.equal([]);
      await node.run('HSET', 'h', 'new', 2);
      expect(await node.run('HKEYS', 'h'), stop).to.deep.equal(['new']);
      await node.run('DEL', 'h');
      await node.time.advance(20_000);
      expect((await infoOf(node, 'dynamo')).get('records')).to.equal('0');
    }
  });

  it('cleans up the elements of collections that were replaced just before a crash', async () => {
    const node = await new SimNode(10).start();
    const changes = ['SET a x', 'COPY other b REPLACE', 'DEL c', 'HSET c new 1'];
    for (const key of ['a', 'b', 'c'])
      for (const field of ['packed', 'older', 'old']) await node.run('HSET', key, field, 1);
    await node.run('HSET', 'other', 'new', 1);
    for (const change of changes) await node.run(...change.split(' '));
    node.crash('process');
    await node.start();
    await node.verified();
    await node.time.advance(1000);
    // One string and three packed hashes.
    expect((await infoOf(node, 'dynamo')).get('records')).to.equal('4');
    for (const key of ['b', 'c']) expect(await node.run('HKEYS', key)).to.deep.equal(['new']);
  });

  it('purges a tombstone within seconds when there are no other members', async () => {
    const node = await new SimNode(10).start();
    await node.run('SET', 'a', '1');
    await node.run('DEL', 'a');
    expect((await infoOf(node, 'dynamo')).get('tombstones')).to.equal('1');
    await node.time.advance(7000);
    const info = await infoOf(node, 'dynamo');
    expect([info.get('records'), info.get('tombstones')]).to.deep.equal(['0', '0']);
    expect(info.get('tombstones_reaped')).to.equal('1');
  });

  it('flushes one database immediately, keeps the others and reclaims space in the background', async () => {
    const node = await new SimNode(11).start();
    const session = node.session();
    for (let key = 0; key < 300; key += 1) await node.run('SET', `k${key}`, key);
    await node.time.run(node.begin(session, 'SELECT', 5));
    await node.time.run(node.begin(session, 'SET', 'kept', 1));
    expect(await node.run('FLUSHDB')).to.equal('+OK');
    expect(await node.run('DBSIZE')).to.equal(0);
    expect(await node.run('GET', 'k1')).to.equal(null);
    expect(await node.run('INCR', 'k1'), 'a counter restarts from zero after the flush').to.equal(
      1,
    );
    node.crash('process');
    await node.start();
    expect(await node.run('DBSIZE'), 'after a crash').to.equal(1);
    await node.time.advance(5000);
    expect((await infoOf(node, 'dynamo')).get('records')).to.equal('2');
    expect(await node.run('DBSIZE')).to.equal(1);
  });

  it('keeps DBSIZE accurate under random commands and crashes', async () => {
    await fc.assert(
      fc.property(fc.nat(1_000_000), async (seed) => {
        const node = await new SimNode(seed).start();
        const random = new SeededRandom(seed);
        const commands: (() => (string | number)[])[] = [
          () => ['SET', `k${random.below(8)}`, random.below(100)],
          () => ['SET', `k${random.below(8)}`, 1, 'PX', 1 + random.below(3000)],
          () => ['DEL', `k${random.below(8)}`],
          () => ['PEXPIRE', `k${random.below(8)}`, random.below(2000)],
          () => ['PERSIST', `k${random.below(8)}`],
          () => ['RENAME', `k${random.below(8)}`, `k${random.below(8)}`],
          () => ['DYN.PUT', `k${random.below(8)}`, '', random.below(100)],
          () => (random.below(4) === 0 ? ['FLUSHDB'] : ['INCR', `n${random.below(3)}`]),
        ];
        for (let step = 0; step < 60; step += 1) {
          const command = commands[random.below(commands.length)];
          if (command !== undefined) await node.run(...command());
          if (random.below(4) === 0) await node.time.advance(random.below(1500));
          if (random.below(20) === 0) {
            node.crash('process');
            await node.start();
          }
        }
        await node.time.advance(10_000);
        const keys = await allKeys(node, 1 + random.below(5));
        expect(new Set(keys).size, 'each key once').to.equal(keys.length);
        expect(await node.run('DBSIZE')).to.equal(keys.length);
        await node.stop();
        await node.start();
        await node.verified();
        const info = await infoOf(node, 'dynamo');
        expect([info.get('lost_records'), info.get('storage_state')]).to.deep.equal(['0', 'ok']);
        expect(await node.run('DBSIZE'), 'after a restart').to.equal(keys.length);
      }),
      { numRuns: 20 },
    );
  });

  it('runs EXEC atomically, and aborts it when a watched key has changed', async () => {
    const node = await new SimNode(12).start();
    await node.run('SET', 'a', '1');
    const session = node.session();
    const other = node.session();
    const script = ['WATCH a', 'MULTI', 'INCR a', 'INCR a', 'GET a', 'EXEC'];
    const replies = script.map((line) => node.begin(session, ...line.split(' ')));
    const between = node.begin(other, 'INCRBY', 'a', '100');
    expect((await node.time.run(Promise.all(replies))).at(-1)).to.deep.equal([2, 3, '3']);
    expect(await node.time.run(between)).to.equal(103);
    await node.time.run(node.begin(session, 'WATCH', 'a'));
    await node.run('SET', 'a', '9');
    for (const line of ['MULTI', 'INCR a']) node.begin(session, ...line.split(' '));
    expect(await node.time.run(node.begin(session, 'EXEC'))).to.equal('*nil');
    expect(await node.run('GET', 'a')).to.equal('9');
  });

  it('keeps timestamps increasing when the clock steps back', async () => {
    const node = await new SimNode(13).start();
    const latestTimestamp = async (): Promise<number> => {
      const context = String(await node.run('DYN.CONTEXT', 'GET', 'a'));
      const rows = (await node.run('DYN.CONTEXT', 'DESCRIBE', context)) as [string, number][];
      return Math.max(...rows.map(([, atMs]) => Number(atMs)));
    };
    await node.run('SET', 'a', '1');
    const first = await latestTimestamp();
    node.crash('power');
    node.time.stepWall(-hourMs);
    await node.start();
    await node.run('SET', 'a', '2');
    expect(await latestTimestamp()).to.be.at.least(first);
    expect(await node.run('GET', 'a')).to.equal('2');
  });
});

describe('a command on many uncached collections', () => {
  it('limits concurrent collection loads and still returns the full result', async () => {
    const node = await new SimNode(1, { 'cache-bytes': '64mb' }).start();
    const keys = Array.from({ length: 450 }, (_, at) => `set${at}`);
    for (const key of keys) await node.run('SADD', key, key);
    await node.stop();
    await node.start();
    await node.verified();
    const open = { now: 0, peak: 0 };
    const cursorOf = node.disk.cursor.bind(node.disk);
    node.disk.cursor = (range) => {
      open.now += 1;
      open.peak = Math.max(open.peak, open.now);
      const { next } = cursorOf(range);
      const close = async (): Promise<void> => {
        open.now -= 1;
      };
      return { next, close };
    };
    expect(await node.run('SUNION', ...keys)).to.have.members(keys);
    expect(open.peak).to.be.within(2, 110);
  });
});
