/** The rules that link regions, one directed scenario each. regions.ts runs them under random faults. */

import { readFileSync } from 'node:fs';
import { mock } from 'node:test';
import { expect } from 'chai';
import type { Deferred } from '../../lib/base/maybe-promise.ts';
import {
  decodeHeartbeat,
  encodeHeartbeat,
  linkKinds,
} from '../../lib/cluster/regions/link-messages.ts';
import { failedPeerCall } from '../../lib/cluster/transport/dialler.ts';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import { decodeBatch, encodeBatch } from '../../lib/replication/regions/record-messages.ts';
import type { CommittedRecord } from '../../lib/replication/replicator/commit-messages.ts';
import { maxRequeues } from '../../lib/replication/transactions/pop-tombstones.ts';
import { ElementTracker } from '../../lib/storage/replica/collections/element-tracker.ts';
import { simulateClockSteps } from './region-clocks.ts';
import { simulateRegions } from './regions.ts';
import { regionGraceMs, SimRegions, type SimRegionsOptions } from './sim-regions.ts';
import { SimStorage } from './sim-storage.ts';
import { describeUnlinkedRows } from './unlinked-forms.ts';

const [a, b, c] = [0, 1, 2];

describe('a ring without regions', () => {
  it('stores the same rows as before regions existed', async () => {
    const before = readFileSync(new URL('../fixtures/unlinked-rows.txt', import.meta.url), 'utf8');
    expect(await describeUnlinkedRows()).to.deep.equal(before.trim().split('\n'));
  });
});

describe('linked regions', () => {
  let regions: SimRegions;
  const start = async (sizes: readonly number[], options: Partial<SimRegionsOptions> = {}) => {
    regions = await SimRegions.start(95, { sizes, ...options });
  };
  const wait = (ms: number) => regions.time.advance(ms);
  /** Runs commands on one connection, and returns the last reply. */
  const on = async (region: number, ...commands: readonly string[]) => {
    const ring = regions.at(region);
    const node = ring.machines.findIndex(({ isUp }) => isUp);
    const session = ring.session(node);
    let reply: unknown;
    for (const command of commands)
      reply = await ring.time.run(ring.begin(node, session, ...command.split(' ')));
    return reply;
  };
  const everywhere = async (command: string, expected: unknown) => {
    for (const region of regions.rings.keys()) {
      const reply = await on(region, command);
      expect(
        Array.isArray(reply) ? reply.toSorted() : reply,
        `${region}: ${command}`,
      ).to.deep.equal(expected);
    }
  };
  /** Runs `work` while two regions are cut off from each other, and lets them converge. */
  const apart = async (work: () => Promise<unknown>) => {
    await regions.sync();
    const heal = regions.cut(a, b);
    await work();
    heal();
    await regions.sync();
  };
  /** Replaces a region's requests of one kind, and returns a function that ends this. */
  const intercept = (
    region: number,
    kind: number,
    send: (body: Buffer, call: (body: Buffer) => Deferred<Buffer>) => Deferred<Buffer>,
  ) => {
    const undo = regions.at(region).machines.map(({ regionTransport: transport }) => {
      if (transport === undefined) throw new Error('the node has no region');
      const call = transport.call.bind(transport);
      transport.call = (peer, sentKind, body, timeoutMs) =>
        sentKind === kind
          ? send(body, (sent) => call(peer, kind, sent, timeoutMs))
          : call(peer, sentKind, body, timeoutMs);
      return () => (transport.call = call);
    });
    return () => {
      for (const one of undo) one();
    };
  };
  /** Has a region omit records from what it sends, although the receiver acknowledges the rest. */
  const omit = (
    region: number,
    isOmitted: (record: CommittedRecord) => boolean,
    omitsMetadata = false,
  ) =>
    intercept(region, linkKinds.records, (body, call) => {
      const { metadata, records } = decodeBatch(body);
      const kept = records.filter((record) => !isOmitted(record));
      if (kept.length === records.length && !omitsMetadata) return call(body);
      const batch = { metadata: omitsMetadata ? [] : metadata, records: kept };
      return call(encodeBatch(batch, { of: () => 0 })).then(() => failedPeerCall('lost'));
    });
  const isElement = (name: string) => (record: CommittedRecord) =>
    record.recordKey.isElement && record.recordKey.storageKey.toString('latin1').endsWith(name);
  const untilEmpty = (among?: readonly number[]) =>
    regions
      .at(a)
      .until(async () => (await regions.total('records', among)) === 0, 120_000, 'all is reaped');

  for (const seed of [2, 3]) {
    it(`keep their invariants under random faults with seed ${seed}`, async () => {
      expect((await simulateRegions(seed)).failures).to.deep.equal([]);
    });
  }

  describe('when one joins', () => {
    it('answer LOADING there until every member must have learned of the link', async () => {
      regions = new SimRegions(95, { sizes: [1, 1] });
      await regions.at(a).bootstrap();
      await regions.at(b).bootstrap();
      await wait(1900);
      expect(await on(b, 'GET key')).to.match(/^-LOADING/);
      await wait(2500);
      expect(await on(b, 'GET key')).to.equal(null);
    });

    it('answer LOADING there until it has every stored form', async () => {
      regions = new SimRegions(95, { sizes: [3, 2], directives: { databases: '4' } });
      await regions.at(a).bootstrap();
      const members = Array.from({ length: 1500 }, (_, at) => `m${at}`).join(' ');
      await on(
        a,
        `SADD large ${members}`,
        'SUNIONSTORE chunks large',
        'SREM chunks m7',
        'SETBIT bits 4000000 1',
      );
      await on(
        a,
        'RPUSH packed x y',
        'LPOP packed',
        'HSET fields f 1',
        'HEXPIRE fields 900 FIELDS 1 f',
      );
      await on(a, 'SELECT 3', 'SET gone 1', 'FLUSHDB', 'INCRBY kept 5');
      const resume = omit(a, isElement('m1499'));
      await regions.at(b).bootstrap();
      await wait(5000);
      expect(await on(b, 'SCARD large')).to.match(/^-LOADING/);
      resume();
      await regions.untilStreaming();
      await everywhere('SCARD large', 1500);
      await everywhere('SCARD chunks', 1499);
      await everywhere('BITCOUNT bits', 1);
      await everywhere('LRANGE packed 0 -1', ['y']);
      expect(await on(b, 'HTTL fields FIELDS 1 f')).to.satisfy(([ttl]: [number]) => ttl > 800);
      expect(await on(b, 'SELECT 3', 'MGET gone kept')).to.deep.equal([null, '5']);
    });

    it('admit neither a fifth region nor a name twice', async () => {
      regions = new SimRegions(95, { sizes: [1, 1, 1, 1, 1], machines: 1 });
      for (const region of [a, b, c, 3]) await regions.at(region).bootstrap();
      await regions.untilStreaming([a, b, c, 3]);
      await regions.at(4).bootstrap();
      await wait(2000);
      expect(regions.report(4)?.detail).to.equal('at most 4 regions can be linked');
      regions.crash(4);
      regions.at(4).reconfigured.set('e1', { region: 'b' });
      await regions.at(4).startAll();
      await wait(2000);
      expect(regions.report(4)?.detail).to.include('already a region named b');
      expect(await on(4, 'GET key')).to.match(/^-LOADING/);
    });

    it('stop a member that restarts without its region', async () => {
      await start([2, 1]);
      await regions.time.run(regions.at(a).stop(1));
      regions.at(a).reconfigured.set('a2', { region: '' });
      await regions.time.run(regions.at(a).start(1));
      expect(`${regions.at(a).at(1).startError}`).to.include("set 'region' a");
    });
  });

  describe('when both write', () => {
    beforeEach(() => start([3, 1]));

    it('show each kind of write after one trip', async () => {
      await on(
        a,
        'SET string 1',
        'HSET hash field 1',
        'EVAL return(redis.call("INCR",KEYS[1])) 1 n',
      );
      await on(b, 'SET other 2');
      await wait(150);
      await everywhere('MGET string n other', ['1', '1', '2']);
      await everywhere('HGET hash field', '1');
    });

    it('gather steady writes into few batches', async () => {
      await regions.sync();
      let records = 0;
      const batches = new Set<number>();
      omit(b, () => {
        records += 1;
        batches.add(regions.time.nowMs);
        return false;
      });
      for (let at = 0; at < 100; at += 1) {
        await on(b, `SET key${at} 1`);
        await wait(10);
      }
      await wait(100);
      expect(records).to.equal(100);
      expect(batches.size).to.be.within(15, 25);
    });

    it('need no further transaction after the deletion of a hash with numbers', async () => {
      await on(a, 'HSET job attempts 1 name mail');
      await regions.sync();
      await on(a, 'DEL job');
      const elections = await regions.total('slot_elections');
      await wait(3000);
      await everywhere('EXISTS job', 0);
      expect(await regions.total('slot_elections')).to.equal(elections);
    });

    it('keep only the increments that a removal has not seen', async () => {
      await on(a, 'INCRBY string 10', 'HSET hash n 10 other x', 'HSET deleted n 10');
      await apart(async () => {
        await on(a, 'DEL string', 'HDEL hash n', 'DEL deleted');
        await on(b, 'INCRBY string 3', 'HINCRBY hash n 3', 'HINCRBY deleted n 3');
      });
      await wait(3000);
      await everywhere('GET string', '3');
      await everywhere('HGET hash n', '3');
      await everywhere('HGET deleted n', '3');
    });

    it('merge HyperLogLogs into their union', async () => {
      await apart(async () => {
        await on(a, 'PFADD visitors x y');
        await on(b, 'PFADD visitors y z');
      });
      await everywhere('PFCOUNT visitors', 3n);
      await on(a, 'EXPIRE visitors 900', 'PFADD visitors w', 'RENAME visitors moved');
      await regions.sync();
      await everywhere('PFCOUNT moved', 4n);
    });

    it('do not bring back what one has removed while the other trimmed', async () => {
      const members = Array.from({ length: 1500 }, (_, at) => `${at} m${at}`).join(' ');
      await on(a, `ZADD board ${members}`, 'HSET session token x other y');
      await apart(async () => {
        await on(a, 'ZREMRANGEBYRANK board 0 1497', 'HEXPIRE session 900 FIELDS 1 token');
        await on(b, 'ZREM board m1499', 'HDEL session token');
      });
      await everywhere('ZRANGE board 0 -1', ['m1498']);
      await everywhere('HKEYS session', ['other']);
    });

    it('let a SET replace the earlier elements of the other region', async () => {
      await apart(async () => {
        await on(b, 'SADD key x');
        await wait(50);
        await on(a, 'SET key value');
      });
      await wait(5000);
      await everywhere('GET key', 'value');
    });

    it('keep a field whose life the other region has extended in time', async () => {
      await on(a, 'HSET hash kept 1 other 2', 'HPEXPIRE hash 3000 FIELDS 1 kept');
      await apart(async () => {
        await on(b, 'HPERSIST hash FIELDS 1 kept');
        await wait(4000);
      });
      await everywhere('HKEYS hash', ['kept', 'other']);
    });

    it('generate different stream IDs, and deliver late entries', async () => {
      await on(a, 'XGROUP CREATE stream g 0 MKSTREAM');
      await apart(async () => {
        await on(b, 'XADD stream 5-* from b');
        await on(
          a,
          'XADD stream 5-* from a',
          'XADD stream 9-* from a',
          'XREADGROUP GROUP g c STREAMS stream >',
        );
      });
      await everywhere('XLEN stream', 3);
      expect(`${await on(a, 'XREADGROUP GROUP g c STREAMS stream >')}`).to.match(
        /^stream,5-\d+,from,b$/,
      );
    });

    it('wake blocked clients, invalidate caches and pass on chosen channels', async () => {
      const ring = regions.at(b);
      const [cache, subscriber] = [ring.session(0), ring.session(0)];
      for (const command of ['HELLO 3', 'CLIENT TRACKING ON', 'GET cached'])
        await ring.time.run(ring.begin(0, cache, ...command.split(' ')));
      await ring.time.run(ring.begin(0, subscriber, 'PSUBSCRIBE', '*'));
      const popped = ring.begin(0, ring.session(0), 'BLPOP', 'jobs', 0);
      await on(b, 'CONFIG SET region-channels news.*');
      await on(a, 'CONFIG SET region-channels news.*', 'SET cached 1', 'RPUSH jobs job');
      await on(a, 'PUBLISH local 1', 'PUBLISH news.today 2');
      expect(await ring.time.run(popped)).to.deep.equal(['jobs', 'job']);
      await wait(500);
      expect(`${ring.at(0).messagesTo(cache)}`).to.equal('invalidate,cached');
      expect(
        ring
          .at(0)
          .messagesTo(subscriber)
          .map(String)
          .filter((one) => one.startsWith('pmessage')),
      ).to.deep.equal(['pmessage,*,news.today,2']);
    });

    it('flush all regions, or none', async () => {
      await on(b, 'INCRBY n 10');
      expect(await on(a, 'FLUSHALL')).to.equal('+OK');
      expect(await on(b, 'INCR n')).to.equal(1);
      await apart(async () => {
        expect(await on(a, 'FLUSHALL')).to.match(/^-UNAVAILABLE region b .*nothing was flushed/);
      });
      await everywhere('GET n', '1');
    });
  });

  describe('when a pop is not acknowledged', () => {
    const requeueMs = 4000;
    const many = Array.from({ length: 1500 }, (_, at) => `y${at}`).join(' ');
    const link = (sizes: readonly number[]) =>
      start(sizes, { directives: { 'request-timeout-ms': '500' } });
    beforeEach(() => link([2, 2]));

    /** The other owner never learns that the client has its reply, as if that had been lost. */
    const losePop = async (region: number, command: string) => {
      regions.at(region).droppedKinds.add(peerKinds.ackPops);
      expect(`${await on(region, command)}`).to.match(/^x/);
    };
    const endRequeues = async () => {
      await wait(requeueMs);
      for (const { droppedKinds } of regions.rings) droppedKinds.clear();
    };
    const types = [
      ['list', 'RPUSH key x', 'LPOP key', 'LREM key 0 x', 'LRANGE key 0 -1'],
      ['set', 'SADD key x', 'SPOP key', 'SREM key x', 'SMEMBERS key'],
      ['sorted set', 'ZADD key 1 x', 'ZPOPMIN key', 'ZREM key x', 'ZRANGE key 0 -1'],
    ] as const;

    for (const [type, add, pop, remove, read] of types) {
      const removals = {
        removes: [remove],
        pops: [pop],
        deletes: ['DEL key'],
        drains: ['MULTI', read, 'DEL key', 'EXEC'],
        'removes, before it deletes another,': [remove, add.replace('x', 'y'), 'DEL key'],
      };

      it(`requeue the element of a ${type} everywhere, even twice`, async () => {
        await on(b, add, 'EXPIRE key 900');
        for (const round of [1, 2]) {
          await regions.sync();
          await losePop(a, pop);
          await endRequeues();
          await regions.sync();
          await everywhere(read, ['x']);
          expect(await regions.total('elements_returned')).to.equal(round);
        }
        await on(b, remove);
        await untilEmpty();
      });

      for (const [action, commands] of Object.entries(removals)) {
        it(`do not keep the element of a ${type} that the other ${action} meanwhile`, async () => {
          for (const isRequeuedFirst of [true, false]) {
            await on(b, add);
            await apart(async () => {
              await on(b, ...commands);
              await wait(20);
              await losePop(a, pop);
              if (!isRequeuedFirst) return;
              await endRequeues();
              expect(await on(a, read)).to.deep.equal(['x']);
            });
            await endRequeues();
            await everywhere(read, []);
            await everywhere('EXISTS key', 0);
          }
          await untilEmpty();
        });

        it(`do not let a second owner requeue the element of a ${type} that the other ${action}`, async () => {
          await link([3, 1]);
          await on(b, add);
          await apart(async () => {
            await on(b, ...commands);
            await wait(20);
            await losePop(a, pop);
            await wait(500);
            regions.at(a).crash(2, 'process');
            await wait(requeueMs);
            expect(await on(a, read)).to.deep.equal(['x']);
          });
          await regions.at(a).startAll();
          await wait(requeueMs);
          await endRequeues();
          await everywhere(read, []);
        });
      }

      it(`requeue the element of a ${type} that both have popped in vain`, async () => {
        await on(a, add);
        await apart(async () => {
          await losePop(a, pop);
          await losePop(b, pop);
        });
        await endRequeues();
        await wait(2000);
        await everywhere(read, ['x']);
      });
    }

    it('requeue an element although the other has removed the rest', async () => {
      await on(a, 'RPUSH key x y');
      await regions.sync();
      await losePop(a, 'LPOP key');
      await regions.sync();
      expect(await on(b, 'MULTI', 'LRANGE key 0 -1', 'DEL key', 'EXEC')).to.deep.equal([['y'], 1]);
      await endRequeues();
      await everywhere('LRANGE key 0 -1', ['x']);
    });

    it('do not requeue an element that has survived one DEL but not another', async () => {
      await link([2, 1, 1]);
      await on(b, 'SADD key old');
      await regions.sync(b);
      const healB = [regions.cut(a, b), regions.cut(b, c)];
      await on(a, 'SADD key x');
      await wait(1000);
      const healC = regions.cut(a, c);
      await on(c, 'DEL key');
      await wait(20);
      await on(b, 'DEL key');
      healB[0]?.();
      await regions
        .at(a)
        .until(async () => (await on(a, 'SCARD key')) === 1, 30_000, 'DEL arrives');
      await losePop(a, 'SPOP key');
      await endRequeues();
      healB[1]?.();
      healC();
      for (const region of [a, b, c]) await regions.sync(region);
      await everywhere('SMEMBERS key', []);
    });

    it('do not requeue a deleted element whose writer has a fast clock', async () => {
      for (const node of [0, 1]) regions.at(a).at(node).offsetMs = 20_000;
      await wait(1000);
      await on(a, 'SADD key x');
      await regions.at(b).until(async () => (await on(b, 'SCARD key')) === 1, 30_000, 'x arrives');
      const heal = regions.cut(a, b);
      await on(b, 'DEL key');
      await losePop(a, 'SPOP key');
      await endRequeues();
      expect(await on(a, 'SMEMBERS key')).to.deep.equal(['x']);
      heal();
      await wait(10_000);
      await everywhere('SMEMBERS key', []);
    });

    /** Loses pops until the element is no longer requeued, or `limit` times. Returns the number of requeues. */
    const requeueRepeatedly = async (limit: number) => {
      for (let count = 0; count < limit; count += 1) {
        await losePop(a, 'LPOP key');
        await endRequeues();
        if ((await on(a, 'LINDEX key 0')) !== 'x') return count;
      }
      return limit;
    };

    it("do not let repeated requeues outlive a DEL that is behind the writer's clock", async () => {
      for (const limit of [maxRequeues, maxRequeues + 1]) {
        await link([2, 1]);
        for (const node of [0, 1]) regions.at(a).at(node).offsetMs = 5000;
        await wait(1000);
        await on(a, 'RPUSH key x');
        await regions.at(b).until(async () => (await on(b, 'LLEN key')) === 1, 30_000, 'x arrives');
        const heal = regions.cut(a, b);
        await on(b, 'DEL key');
        expect(await requeueRepeatedly(limit)).to.equal(maxRequeues);
        heal();
        await wait(20_000);
        await everywhere('LRANGE key 0 -1', []);
      }
    });

    it('do not let repeated requeues outlive a DEL in the millisecond of the write', async () => {
      await link([2, 1]);
      // A clock that is set back issues consecutive ticks, as it does within one millisecond.
      await on(b, 'SET other 1');
      regions.at(b).at(0).offsetMs = -900;
      await on(b, 'RPUSH key x');
      await regions.at(a).until(async () => (await on(a, 'LLEN key')) === 1, 500, 'x arrives');
      const heal = regions.cut(a, b);
      await on(b, 'DEL key');
      regions.at(b).at(0).offsetMs = 0;
      expect(await requeueRepeatedly(maxRequeues)).to.equal(maxRequeues);
      heal();
      await regions.sync(b);
      await everywhere('LRANGE key 0 -1', []);
    });

    for (const [form, commands] of Object.entries({
      'an element': ['MULTI', 'DEL key', 'RPUSH key x y', 'EXEC'],
      'an element in chunks': [`RPUSH source x ${many}`, 'COPY source key REPLACE'],
    })) {
      it(`requeue ${form} that directly follows a DEL as often as any other`, async () => {
        await on(a, 'RPUSH key old', ...commands);
        expect(await requeueRepeatedly(maxRequeues + 1)).to.equal(maxRequeues);
      });
    }

    for (const [action, commands] of Object.entries({
      'a copy in chunks': [`RPUSH source x ${many}`, 'COPY source key REPLACE'],
      'a renamed list': ['RPUSH source x y', 'RENAME source key'],
      'a list of the same transaction': ['MULTI', 'DEL key', 'RPUSH key x y', 'EXEC'],
    })) {
      it(`requeue into ${action} that has replaced the key, even twice`, async () => {
        await on(a, 'RPUSH key old', ...commands);
        for (const _ of [1, 2]) {
          await losePop(a, 'LPOP key');
          await endRequeues();
          await regions.sync();
          await everywhere('LINDEX key 0', 'x');
        }
      });
    }

    it('restore a score exactly, beside a concurrent increment', async () => {
      await on(a, 'ZADD key 100 x', 'ZINCRBY key 10 x');
      await apart(async () => {
        await losePop(a, 'ZPOPMIN key');
        await endRequeues();
        await on(b, 'ZINCRBY key 1 x');
      });
      await everywhere('ZRANGEBYSCORE key 111 111', ['x']);
    });

    it('treat elements in chunks like the others', async () => {
      await on(a, `RPUSH source x1 x2 ${many}`, 'COPY source key');
      await apart(async () => {
        await losePop(a, 'LPOP key 2');
        await on(b, 'LREM key 0 x1');
        await endRequeues();
      });
      await everywhere('LRANGE key 0 1', ['x2', 'y0']);
      for (const region of [a, b]) {
        regions.crash(region);
        await regions.at(region).startAll();
      }
      await regions.untilStreaming();
      await everywhere('LRANGE key 0 1', ['x2', 'y0']);
    });

    it('do not reveal a removed element when its collection in chunks is emptied', async () => {
      await on(a, `RPUSH source x ${many}`, 'COPY source key', 'DEL source');
      await apart(async () => {
        await losePop(a, 'LPOP key');
        await on(b, 'LREM key 0 x');
        await endRequeues();
      });
      await on(b, 'LPOP key 1500');
      await untilEmpty();
    });

    for (const [form, fill] of [
      ['in chunks', [`RPUSH source x ${many}`, 'COPY source key']],
      ['of many rows', [`RPUSH key x ${many}`]],
    ] as const) {
      it(`requeue into a list ${form} that was deleted, refilled and emptied`, async () => {
        await on(a, 'RPUSH key old', 'DEL key', ...fill);
        await wait(5000);
        // The coordinator still holds the pop, because its client is on the other node.
        const ring = regions.at(a);
        ring.droppedKinds.add(peerKinds.ackPops);
        expect(await ring.time.run(ring.begin(1, ring.session(1), 'LPOP', 'key'))).to.equal('x');
        await on(a, 'LTRIM key 1 0');
        await endRequeues();
        await regions.sync();
        await everywhere('LRANGE key 0 -1', ['x']);
      });

      for (const [action, commands] of Object.entries({
        pops: ['LPOP key 2000'],
        'pops in parts': ['LPOP key 900', 'LPOP key 900'],
        trims: ['LTRIM key 1 0'],
        drains: ['MULTI', 'LRANGE key 0 -1', 'DEL key', 'EXEC'],
        renames: ['RENAME key other', 'DEL other'],
      })) {
        for (const isRequeuedFirst of [true, false]) {
          const when = isRequeuedFirst ? 'after' : 'before';
          it(`do not keep an element of a list ${form} that the other ${action}, if they meet ${when} its requeue`, async () => {
            await on(b, ...fill, 'DEL source');
            await wait(5000);
            await apart(async () => {
              await on(b, ...commands);
              await wait(20);
              await losePop(a, 'LPOP key');
              if (!isRequeuedFirst) return;
              await endRequeues();
              expect(await on(a, 'LINDEX key 0')).to.equal('x');
            });
            await endRequeues();
            await everywhere('LRANGE key 0 -1', []);
            await untilEmpty();
          });
        }
      }

      it(`requeue into a list ${form} whose other elements the other has popped since`, async () => {
        await on(a, ...fill);
        await wait(5000);
        await losePop(a, 'LPOP key');
        await regions.sync();
        await on(b, 'LPOP key 2000');
        expect(await on(b, 'EXISTS key')).to.equal(0);
        await endRequeues();
        await regions.sync();
        await everywhere('LRANGE key 0 -1', ['x']);
      });

      it(`requeue a whole list ${form}, except for what the other has removed`, async () => {
        await on(a, ...fill);
        await apart(async () => {
          await on(b, 'LREM key 0 y0');
          await losePop(a, 'LPOP key 2000');
          await endRequeues();
        });
        await everywhere('LLEN key', 1500);
        await everywhere('LRANGE key 0 1', ['x', 'y1']);
      });
    }

    it('reap the rows of a list in chunks that was emptied and is in use again', async () => {
      await on(a, `RPUSH source x ${many}`, 'COPY source key', 'DEL source');
      await regions.sync();
      await on(a, 'MULTI', 'LPOP key 900', 'LPOP key 900', 'RPUSH key new', 'EXEC');
      await regions
        .at(a)
        .until(async () => (await regions.total('records')) <= 8, 120_000, 'reaped');
      await everywhere('LRANGE key 0 -1', ['new']);
    });

    it('reap a removal from chunks that the other had already emptied', async () => {
      await on(a, `SADD source x ${many}`, 'COPY source key', 'DEL source');
      await wait(5000);
      await apart(async () => {
        await on(b, 'SPOP key 2000');
        await wait(20);
        await on(a, 'SREM key x');
      });
      await untilEmpty();
    });

    it('keep an element removed from new chunks whose metadata arrives late', async () => {
      await on(a, `SADD source x ${many}`, 'COPY source key');
      await wait(5000);
      const heal = regions.cut(a, b);
      await on(a, 'COPY source key REPLACE', 'SREM key x');
      await wait(20);
      await on(b, 'SPOP key 2000');
      const resume = omit(a, (record) => !isElement('x')(record), true);
      heal();
      await wait(5000);
      // After a restart, the region cleans up the rows of the deleted key again.
      regions.crash(b);
      await regions.at(b).startAll();
      await wait(10_000);
      resume();
      await regions.sync();
      await everywhere('SCARD key', 1500);
      // A periodic repair spreads the row without its marker, and the reaper then finds it.
      await wait(150_000);
      // Without this row, rebuilding the index would take the member from its chunk.
      for (const region of [a, b])
        expect(regions.records(region).filter((row) => / key "\\u0002x"/.test(row))).to.have.length(
          2,
        );
      await everywhere('SISMEMBER key x', 0);
      await everywhere('SCARD key', 1500);
    });

    it('requeue all elements of one large pop', async () => {
      await on(a, 'RPUSH key old', 'DEL key', `RPUSH key x ${many}`);
      await losePop(a, 'LPOP key 2000');
      await endRequeues();
      await regions.sync();
      await everywhere('LLEN key', 1501);
    });

    const losePopBeforeLink = async (add: string, pop: string) => {
      regions = new SimRegions(95, { sizes: [2, 1], directives: { 'request-timeout-ms': '5000' } });
      await regions.at(a).bootstrap();
      await on(a, add);
      await losePop(a, pop);
      await regions.at(b).bootstrap();
      await regions.untilStreaming();
    };

    it('requeue a pop that precedes the link', async () => {
      await losePopBeforeLink('RPUSH key x y', 'LPOP key');
      expect(await on(a, 'LRANGE key 0 -1')).to.deep.equal(['y']);
      await wait(10_000);
      await endRequeues();
      await regions.sync();
      await everywhere('LRANGE key 0 -1', ['x', 'y']);
    });

    it('do not requeue a pop that precedes the link if the other has since removed the member', async () => {
      await losePopBeforeLink('SADD key x', 'SPOP key');
      await on(b, 'SADD key x', 'SREM key x');
      await wait(10_000);
      await endRequeues();
      await regions.sync();
      await everywhere('EXISTS key', 0);
    });

    it('do not let a second owner undo a DEL while a third region delays reconciliation', async () => {
      await link([3, 1, 1]);
      await on(b, 'RPUSH key x');
      await regions.sync(b);
      for (const region of [a, b]) regions.cut(region, c);
      const heal = regions.cut(a, b);
      await on(b, 'DEL key');
      await wait(20);
      await losePop(a, 'LPOP key');
      await wait(500);
      regions.at(a).crash(2, 'process');
      await wait(requeueMs);
      heal();
      await regions.at(a).until(async () => (await on(a, 'LLEN key')) === 0, 30_000, 'DEL arrives');
      await regions.at(a).startAll();
      await wait(requeueMs);
      await endRequeues();
      for (const region of [a, b]) expect(await on(region, 'LRANGE key 0 -1')).to.deep.equal([]);
    });

    it('let an earlier SET in the other replace the requeued element', async () => {
      await on(a, 'SADD key x');
      await apart(async () => {
        await on(b, 'SET key value');
        await wait(20);
        await losePop(a, 'SPOP key');
        await endRequeues();
      });
      await wait(5000);
      await everywhere('GET key', 'value');
    });

    for (const [history, commands] of [
      ['', []],
      [', after a large pop', [`SADD key ${many}`, 'SPOP key 2000']],
    ] as const) {
      it(`do not bring back a member that was added and removed again${history}`, async () => {
        await on(a, ...commands, 'SADD key x');
        await wait(100);
        await losePop(a, 'SPOP key');
        await on(a, 'SADD key x', 'SREM key x');
        await endRequeues();
        await everywhere('EXISTS key', 0);
      });
    }
  });

  describe('when an element of a pack is removed', () => {
    const untilReaped = () =>
      regions
        .at(a)
        .until(async () => (await regions.total('tombstones')) === 0, 120_000, 'all is reaped');
    const restartAll = async () => {
      await wait(2000);
      for (const region of [a, b]) {
        regions.crash(region);
        await regions.at(region).startAll();
      }
      await regions.untilStreaming();
    };

    for (const [type, add, remove, read, removeRest] of [
      ['hash', 'HSET key x 1 y 2 z 3', 'HDEL key x', 'HKEYS key', 'HDEL key y z'],
      ['set', 'SADD key x y z', 'SREM key x', 'SMEMBERS key', 'DEL key'],
      ['sorted set', 'ZADD key 1 x 2 y 3 z', 'ZPOPMIN key', 'ZRANGE key 0 -1', 'PEXPIRE key 50'],
      ['list', 'RPUSH key x y z', 'LPOP key', 'LRANGE key 0 -1', 'LPOP key 2'],
    ] as const) {
      it(`reap its tombstone, and keep the rest of a ${type}`, async () => {
        await start([3, 2]);
        await on(a, add);
        await regions.sync();
        await on(b, remove);
        await untilReaped();
        await everywhere(read, ['y', 'z']);
        await restartAll();
        await everywhere(read, ['y', 'z']);
        await on(b, 'EXPIRE key 9000');
        await restartAll();
        await everywhere(read, ['y', 'z']);
        await on(a, removeRest);
        await untilEmpty();
      });
    }

    for (const [outcome, writes, reply] of [
      ['run a transaction that watched the key while its pack was dissolved', [], ['+PONG']],
      ['abort that transaction if the other region has also written', ['SADD key z'], '*nil'],
    ] as const) {
      it(outcome, async () => {
        await start([3, 1]);
        await on(a, 'SADD key x y', 'SREM key x');
        await regions.sync();
        const client = regions.at(a).connect(0);
        const send = (...words: string[]) => regions.time.run(client.send(...words));
        await send('WATCH', 'key');
        expect(await regions.total('tombstones')).to.be.above(0);
        await on(b, ...writes);
        await untilReaped();
        await send('MULTI');
        await send('PING');
        expect(await send('EXEC')).to.deep.equal(reply);
      });
    }

    it('reap it if both have created the key, and keep changing its expiry', async () => {
      await start([2, 1]);
      await apart(async () => {
        await on(a, 'HSET key x 1 y 1 both 1', 'HDEL key x');
        await wait(20);
        await on(b, 'HSET key z 2 both 2');
      });
      for (let at = 0; (await regions.total('tombstones')) > 0; at += 1) {
        expect(at).to.be.below(500);
        await on(at % 2, `EXPIRE key ${9000 + at}`);
        await wait(200);
      }
      await restartAll();
      for (const region of [a, b])
        expect(await on(region, 'HMGET key x y z both')).to.deep.equal([null, '1', '2', '2']);
    });

    it('reap one that precedes the link', async () => {
      regions = new SimRegions(95, { sizes: [3, 1] });
      await regions.at(a).bootstrap();
      await wait(2000);
      await on(a, 'SADD key x y', 'SREM key x');
      await wait(2 * regionGraceMs);
      expect(await regions.total('tombstones', [a])).to.equal(3);
      await regions.at(b).bootstrap();
      await regions.untilStreaming();
      await untilReaped();
      await restartAll();
      await everywhere('SMEMBERS key', ['y']);
    });

    it('reap it after the other region was removed', async () => {
      await start([2, 1]);
      regions.crash(b);
      await on(a, 'SADD key x y', 'SREM key x', 'DYN.REGION REMOVE b');
      const isReaped = async () => (await regions.total('tombstones', [a])) === 0;
      await regions.at(a).until(isReaped, 120_000, 'all is reaped');
      expect(await on(a, 'SMEMBERS key')).to.deep.equal(['y']);
    });

    it('keep the pack while a region has only the tombstone', async () => {
      await start([1, 1]);
      const resume = omit(a, (record) => !isElement('x')(record), true);
      await on(a, 'SADD key x y', 'SREM key x');
      await wait(4 * regionGraceMs);
      expect(await regions.total('tombstones')).to.equal(2);
      resume();
      await regions.sync();
      await untilReaped();
      await everywhere('SMEMBERS key', ['y']);
    });
  });

  describe('when records arrive with gaps', () => {
    beforeEach(() => start([1, 1]));
    const many = Array.from({ length: 1200 }, (_, at) => `m${at}`).join(' ');

    for (const [size, first] of [
      ['small', 'x'],
      ['large', many],
    ] as const) {
      it(`rename only the elements of a ${size} collection that have arrived`, async () => {
        await on(a, `SADD source ${first}`);
        const resume = omit(a, isElement('early'));
        await on(a, 'SADD source early', 'SADD source late');
        await wait(500);
        expect(await on(b, 'RENAME source target', 'SMISMEMBER target early late')).to.deep.equal([
          0, 1,
        ]);
        resume();
        await regions.sync();
        await wait(3000);
        await everywhere('SMEMBERS source', ['early']);
      });
    }

    it('drain an emptied list again without deleting the element that is missing', async () => {
      const drain = () => on(b, 'MULTI', 'LRANGE list 0 -1', 'DEL list', 'EXEC');
      await on(a, 'RPUSH list first');
      await regions.sync();
      const resume = omit(a, ({ bytes }) => bytes.includes('early'));
      await on(a, 'RPUSH list early', 'RPUSH list late');
      await wait(500);
      expect(await drain()).to.deep.equal([['first', 'late'], 1]);
      await on(a, 'EXPIRE list 900');
      await wait(500);
      expect(await drain()).to.deep.equal([[], 1]);
      resume();
      await regions.sync();
      await wait(3000);
      await everywhere('LRANGE list 0 -1', ['early']);
    });

    it('send the expiry of a collection with its elements', async () => {
      const resume = omit(a, ({ recordKey }) => !recordKey.isElement);
      await on(a, 'HSET session first 1', 'EXPIRE session 900');
      await wait(100);
      await on(a, 'HSET session second 2');
      await wait(5000);
      resume();
      await regions.sync();
      await everywhere('EXPIRETIME session', await on(a, 'EXPIRETIME session'));
      expect(await on(b, 'TTL session')).to.be.above(800);
    });

    it('keep a collection whose elements have not arrived', async () => {
      const resume = omit(a, ({ recordKey }) => recordKey.isElement);
      await on(a, 'HINCRBY counts n 1', 'EXPIRE counts 900');
      await wait(500);
      await on(b, 'HGETALL counts');
      await wait(5000);
      resume();
      await regions.sync();
      await wait(3000);
      await everywhere('HGET counts n', '1');
      for (const region of [a, b]) expect(await on(region, 'TTL counts')).to.be.above(800);
    });

    it('drop a collection that both have emptied, once nothing can be missing', async () => {
      await on(a, 'SADD set x y');
      await apart(async () => {
        await on(a, 'SREM set x');
        await on(b, 'SREM set y');
      });
      await wait(10_000);
      await everywhere('KEYS *', []);
    });
  });

  describe('after a failure', () => {
    it('repair what a full backlog has dropped, and wait for that', async () => {
      await start([3, 1], { directives: { 'region-backlog-bytes': '1kb' } });
      await apart(async () => {
        for (let at = 0; at < 50; at += 1) await on(a, `SET key${at} value`);
        await wait(3000);
        expect(regions.report(b)?.others[0]?.lagMs).to.be.above(3000);
        expect(await on(a, 'DYN.REGION WAIT 500')).to.match(/^-TRYAGAIN/);
      });
      await everywhere('DBSIZE', 50);
    });

    it('repair the stream of a member that stays down', async () => {
      await start([3, 1]);
      await wait(15_000);
      const resume = omit(a, () => true);
      for (let at = 0; at < 20; at += 1) await on(a, `INCR key${at}`);
      regions.at(a).crash(2, 'process');
      resume();
      await regions.sync();
      expect(await on(b, 'DBSIZE')).to.equal(20);
    });

    it('refill a region that has lost its latest writes in a power failure', async () => {
      await start([1, 1]);
      await regions.time.run(regions.at(b).stop(0));
      const { disk } = regions.at(b).at(0);
      const before = new SimStorage(regions.time.timers(), regions.time.random);
      before.copyFrom(disk);
      await regions.at(b).startAll();
      await on(a, 'SET key value');
      await regions.sync();
      await wait(2000);
      regions.crash(b);
      disk.copyFrom(before);
      await regions.at(b).startAll();
      await wait(8000);
      expect(await on(b, 'GET key')).to.equal('value');
    });

    it('reap nothing while a region is away, and again once it is removed', async () => {
      await start([1, 1, 1]);
      await on(c, 'SET key value');
      await regions.sync();
      const heals = [regions.cut(a, c), regions.cut(b, c)];
      await on(b, 'DEL key');
      await wait(4 * regionGraceMs);
      expect(await regions.total('tombstones', [a, b])).to.equal(2);
      expect(regions.report(b)?.reapingBlocker).to.equal('region c is unreachable');
      expect(await on(b, 'DYN.REGION REMOVE c')).to.equal('+OK');
      await untilEmpty([a, b]);
      await on(c, 'SET late value');
      for (const heal of heals) heal();
      await wait(10_000);
      expect(await on(a, 'MGET key late')).to.deep.equal([null, null]);
      expect(await on(c, 'SET key value')).to.match(/^-CLUSTERDOWN this region has been removed/);
    });

    it('pass on the writes of one that is removed just as their progress advances', async () => {
      await start([1, 1, 1]);
      regions.cut(a, c);
      await on(c, 'SET key value');
      await wait(500);
      regions.crash(c);
      await wait(5000);
      const lagMs = () => regions.report(b)?.others.find(({ name }) => name === 'a')?.deliveryLagMs;
      for (let step = 0; step < 4000 && lagMs() !== 0; step += 1) await wait(0.25);
      expect(lagMs()).to.equal(0);
      expect(await on(b, 'DYN.REGION REMOVE c')).to.equal('+OK');
      await regions.sync(b);
      expect(await on(a, 'GET key')).to.equal('value');
    });

    it('keep a tombstone that another region has not stored', async () => {
      await start([1, 1]);
      await on(a, 'SET key value');
      await regions.sync();
      const resume = omit(a, () => true);
      await on(a, 'DEL key');
      await wait(4 * regionGraceMs);
      resume();
      await regions.sync();
      await untilEmpty();
      await everywhere('GET key', null);
    });

    it('drop a superseded tombstone that only one of them has kept', async () => {
      await start([1, 1]);
      await on(a, 'SADD key first', 'SADD key x');
      await apart(async () => {
        // The queues of keys to clean up drop entries once they are full.
        for (const name of ['takeCleared', 'takeTrimmed'] as const) {
          const take = ElementTracker.prototype[name];
          mock.method(ElementTracker.prototype, name, function (this: ElementTracker) {
            take.call(this);
            return [];
          });
        }
        try {
          await on(b, 'SREM key x', 'MULTI', 'DEL key', 'SADD key y', 'EXEC');
          await wait(2000);
        } finally {
          mock.restoreAll();
        }
      });
      await wait(2000);
      expect(await regions.total('tombstones', [b])).to.equal(1);
      await wait(6 * regionGraceMs);
      expect(await regions.total('tombstones')).to.equal(0);
      await everywhere('SMEMBERS key', ['y']);
    });

    it('do not send an old backlog after its keys were reaped', async () => {
      await start([1, 1]);
      const resume = omit(b, ({ bytes }) => bytes.includes('outdated'));
      await on(b, 'SET key outdated');
      await wait(500);
      await on(b, 'DEL key');
      await untilEmpty();
      await wait(3 * regionGraceMs);
      resume();
      await wait(5000);
      await everywhere('GET key', null);
    });

    it('refuse a region that is restored from before a purge', async () => {
      await start([1, 1]);
      await on(a, 'SET key value');
      await regions.sync();
      await wait(2000);
      const { disk } = regions.at(b).at(0);
      const backup = new SimStorage(regions.time.timers(), regions.time.random);
      backup.copyFrom(disk);
      await on(a, 'DEL key');
      await untilEmpty();
      regions.crash(b);
      disk.copyFrom(backup);
      await regions.at(b).startAll();
      await wait(10_000);
      expect(await on(a, 'GET key')).to.equal(null);
      expect(regions.report(a)?.others[0]?.state).to.equal('refused');
      expect(await on(b, 'SET other 1')).to.match(/^-CLUSTERDOWN this region was restored/);
    });

    it('fold the shares of a counter without losing those of another region', async () => {
      await start([1, 1]);
      for (let restarts = 0; restarts < 14; restarts += 1) {
        await on(b, 'INCR n');
        await wait(100);
        regions.crash(b);
        await regions.at(b).startAll();
      }
      await on(b, 'INCR n');
      const sizeOf = () => regions.records(a).join().length;
      await regions.sync();
      const before = sizeOf();
      await regions.at(a).until(() => sizeOf() < before / 2, 120_000, 'the counter is smaller');
      await wait(3 * regionGraceMs);
      await apart(async () => {
        await on(a, 'INCR n');
        await on(b, 'INCR n');
      });
      await everywhere('GET n', '17');
    });

    it('stop reaping and flushing while their clocks differ', async () => {
      regions = new SimRegions(95, { sizes: [1, 1] });
      regions.at(b).at(0).offsetMs = 3000;
      for (const ring of regions.rings) await ring.bootstrap();
      await regions.untilStreaming();
      expect(await on(a, 'FLUSHALL')).to.match(/^-UNAVAILABLE region b has a clock/);
      await on(a, 'SET key value', 'DEL key');
      await wait(4 * regionGraceMs);
      expect(await regions.total('tombstones')).to.equal(2);
    });
  });

  describe('after a clock has stepped back', () => {
    const hourMs = 3_600_000;
    /** Of a cut that has lasted 8 s, less what ring time may have slewed meanwhile. */
    const minLagMs = 7950;
    const setClocks = (region: number, offsetMs: number) => {
      for (const machine of regions.at(region).machines) machine.offsetMs = offsetMs;
    };
    /** Sets the wall clocks, and waits until ring time has followed them. */
    const step = async (among: readonly number[], offsetMs: number) => {
      for (const region of among) setClocks(region, offsetMs);
      await wait(10_000);
      for (const region of among) {
        const [seconds] = (await on(region, 'TIME')) as string[];
        expect(1000 * Number(seconds)).to.be.closeTo(regions.time.wallMs + offsetMs, 2000);
      }
    };
    const lagMs = () => regions.report(b)?.others[0]?.lagMs;
    const deliveryLagMs = () => regions.report(a)?.others[0]?.deliveryLagMs;
    const restart = async (region: number, meanwhile = () => {}) => {
      regions.crash(region);
      meanwhile();
      await regions.at(region).startAll();
    };

    for (const [name, among] of [
      ['the sender', [a]],
      ['the receiver', [b]],
      ['both', [a, b]],
    ] as const) {
      it(`report the lag of a later cut, if the clock is that of ${name}`, async () => {
        await start([2, 2]);
        await step(among, -hourMs);
        expect(lagMs()).to.be.below(2000);
        regions.cut(a, b);
        await on(a, 'SET key value');
        await wait(8000);
        expect(lagMs()).to.be.within(minLagMs, 10_000);
        expect(deliveryLagMs()).to.be.within(minLagMs, 10_000);
      });

      it(`report the lag of an earlier cut, if the clock is that of ${name}`, async () => {
        await start([2, 2]);
        regions.cut(a, b);
        await on(a, 'SET key value');
        await step(among, -hourMs);
        expect(lagMs()).to.be.at.least(minLagMs);
        expect(deliveryLagMs()).to.be.at.least(minLagMs);
      });
    }

    for (const seed of [18, 30, 45, 74])
      it(`report the lag under random steps and cuts with seed ${seed}`, async () => {
        expect(await simulateClockSteps(seed)).to.deep.equal([]);
      });

    it('report the lag if the step occurred while the region was down', async () => {
      await start([2, 2]);
      await wait(regionGraceMs);
      await restart(a, () => setClocks(a, -hourMs));
      await wait(10_000);
      regions.cut(a, b);
      await on(a, 'SET key value');
      await wait(8000);
      expect(deliveryLagMs()).to.be.within(minLagMs, 10_000);
      expect(lagMs()).to.be.within(minLagMs, 10_000);
    });

    it('report the lag after a restart during a cut', async () => {
      await start([2, 2]);
      await step([b], -hourMs);
      regions.cut(a, b);
      await restart(b);
      await wait(8000);
      expect(lagMs()).to.be.within(minLagMs, 20_000);
    });

    it('repair a gap before they end a wait', async () => {
      await start([2, 2], { directives: { 'region-backlog-bytes': '4kb' } });
      await step([a, b], -hourMs);
      expect(await on(a, `SET key ${'x'.repeat(10_000)}`)).to.equal('+OK');
      expect(await on(a, 'DYN.REGION WAIT 5000')).to.equal('+OK');
      expect(await on(b, 'STRLEN key')).to.equal(10_000);
    });

    it('do not end a wait with progress that is older than the wait', async () => {
      await start([3, 2]);
      const ring = regions.at(a);
      const { host } = ring.at(2);
      const others = regions.rings.flatMap(({ machines }) => machines.map((one) => one.host));
      const setLinks = (action: 'cut' | 'heal') => {
        for (const other of others.filter((one) => one !== host)) {
          ring.network[action](host, other);
          ring.network[action](other, host);
        }
      };
      setLinks('cut');
      await step([b], -hourMs);
      await step([b], 0);
      intercept(b, linkKinds.records, () => failedPeerCall('unreachable'));
      await on(b, 'SET key value');
      const reply = ring.begin(2, ring.session(2), 'DYN.REGION', 'WAIT', '10000');
      setLinks('heal');
      expect(await ring.time.run(reply)).to.match(/^-TRYAGAIN these regions may still lack/);
      expect(await on(a, 'GET key')).to.equal(null);
    });

    it('do not take a region for restored while it has yet to adopt the lead', async () => {
      await start([2, 2]);
      const withoutLead = (body: Buffer) =>
        encodeHeartbeat({ ...decodeHeartbeat(body), leadMs: 0 });
      const resumes = [
        intercept(a, linkKinds.heartbeat, (body, call) => call(withoutLead(body))),
        intercept(b, linkKinds.heartbeat, (body, call) => call(body).then(withoutLead)),
      ];
      await step([a], -hourMs);
      await step([a], 0);
      await on(a, 'SET key value', 'DEL key');
      await wait(4 * regionGraceMs);
      for (const resume of resumes) resume();
      await regions.untilStreaming();
      await untilEmpty();
    });

    it('keep a field whose life the other region has extended in time', async () => {
      await start([2, 2]);
      await step([a, b], -hourMs);
      await on(a, 'HSET hash kept 1 other 2', 'HPEXPIRE hash 8000 FIELDS 1 kept');
      await apart(async () => {
        await on(b, 'HPERSIST hash FIELDS 1 kept');
        await wait(12_000);
      });
      await everywhere('HKEYS hash', ['kept', 'other']);
    });

    it('reap again, and refuse a region that is restored from before the step', async () => {
      await start([2, 2]);
      await on(a, 'SET key value');
      await wait(regionGraceMs);
      const restores = regions.at(b).machines.map(({ disk }) => {
        const backup = new SimStorage(regions.time.timers(), regions.time.random);
        backup.copyFrom(disk);
        return () => disk.copyFrom(backup);
      });
      await step([a, b], -60_000);
      await on(a, 'DEL key');
      await untilEmpty();
      await restart(b, () => {
        for (const restore of restores) restore();
      });
      await wait(10_000);
      expect(await on(a, 'GET key')).to.equal(null);
      expect(regions.report(a)?.others[0]?.state).to.equal('refused');
    });

    it('admit and fill another region', async () => {
      regions = new SimRegions(95, { sizes: [2, 2, 2] });
      for (const region of [a, b]) await regions.at(region).bootstrap();
      await regions.untilStreaming([a, b]);
      await on(a, 'SET gone value', 'DEL gone');
      await untilEmpty([a, b]);
      await step([a, b], -hourMs);
      await on(b, 'SET key value');
      setClocks(c, -hourMs);
      await regions.at(c).bootstrap();
      await regions.untilStreaming();
      await everywhere('GET key', 'value');
    });
  });

  it('go on streaming while both rings change their members', async () => {
    await start([3, 3], { machines: 4 });
    const joins = [a, b].map((region) => regions.at(region).join(3, [0]));
    for (let at = 0; at < 100; at += 1) {
      expect(await on(at % 2, `INCR key${at % 25}`)).to.be.a('number');
      await wait(50);
    }
    await regions.time.run(Promise.all(joins));
    await regions.sync();
    for (let at = 0; at < 25; at += 1) await everywhere(`GET key${at}`, '4');
  });
});
