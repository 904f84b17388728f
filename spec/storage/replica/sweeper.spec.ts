import { expect } from 'chai';
import { emptyBytes } from '../../../lib/base/bytes.ts';
import {
  plainSibling,
  putCoveringAll,
  putSibling,
  siblingKind,
} from '../../../lib/model/causal/record.ts';
import { emptyVersionVector } from '../../../lib/model/causal/version-vector.ts';
import { cleanupIndexRange } from '../../../lib/storage/engine/keys.ts';
import type { CurrentRecord } from '../../../lib/storage/records/current.ts';
import { FlushTimestamps } from '../../../lib/storage/records/flush-stamps.ts';
import {
  expiredRecordsCounter,
  expiringKeysCounter,
  liveKeysCounter,
} from '../../../lib/storage/records/tallies.ts';
import type { MutationResult } from '../../../lib/storage/replica/replica.ts';
import { Sweeper } from '../../../lib/storage/replica/sweeper.ts';
import { placeOf, ReplicaRig, setting } from './replica-rig.ts';

const place = placeOf('k');

/** Returns a write with an empty causal context, which creates a sibling. */
function beside(expireAtMs: number): (current: CurrentRecord) => MutationResult<undefined> {
  return (current) => {
    const sibling = plainSibling(current.issue(emptyVersionVector), Buffer.from('w'), expireAtMs);
    return { record: putSibling(current.record, emptyVersionVector, sibling), result: undefined };
  };
}

function removing(current: CurrentRecord): MutationResult<undefined> {
  const dot = current.issue(current.vv);
  const tombstone = { ...plainSibling(dot, emptyBytes), kind: siblingKind.tombstone };
  return { record: putCoveringAll(current, tombstone), result: undefined };
}

function sweeperOf({ replica, store, time }: ReplicaRig, isAlone: () => boolean): Sweeper {
  const system = time.system(() => true);
  const sweeper = new Sweeper(replica, store, system, { databases: 3, isSingleNode: isAlone });
  sweeper.start(FlushTimestamps.none(3));
  return sweeper;
}

async function agendaOf(rig: ReplicaRig): Promise<readonly string[]> {
  const cursor = rig.store.cursor(cleanupIndexRange('expires', Number.MAX_SAFE_INTEGER));
  const rows = await rig.run(cursor.next(10));
  await rig.run(cursor.close());
  return rows.map(({ key }) => key.toString('hex'));
}

describe('active expiry', () => {
  it('counts a key until its latest TTL expires, without reindexing it on every TTL refresh', async () => {
    const rig = await ReplicaRig.started(1);
    const sweeper = sweeperOf(rig, () => false);
    const start = Math.round(rig.time.wallMs);
    const counts = (): readonly number[] =>
      [liveKeysCounter(0), expiringKeysCounter(0), expiredRecordsCounter].map((index) =>
        rig.store.counter(index),
      );
    const agendas = new Set<string>();
    for (let refreshed = 0; refreshed < 20; refreshed += 1) {
      await rig.run(rig.replica.mutate(place, setting('v', start + 1000 + refreshed * 100)));
      for (const key of await agendaOf(rig)) agendas.add(key);
      await rig.time.advance(100);
      expect(counts()).to.deep.equal([1, 1, 0]);
    }
    expect(agendas.size).to.be.within(2, 4);
    await rig.time.advance(start + 2900 - 50 - rig.time.wallMs);
    expect(counts()).to.deep.equal([1, 1, 0]);
    await rig.time.advance(300);
    expect(counts()).to.deep.equal([0, 0, 1]);
    expect(await agendaOf(rig)).to.deep.equal([]);
    await rig.run(sweeper.stop());
    await rig.end();
  });

  it('keeps dead records while they have other owners and purges them on a single node', async () => {
    const rig = await ReplicaRig.started(3);
    let alone = false;
    const sweeper = sweeperOf(rig, () => alone);
    const start = Math.round(rig.time.wallMs);
    const short = Array.from({ length: 700 }, (_, index) => placeOf(`short${index}`));
    const write = async (expireAtMs: number): Promise<void> => {
      await rig.run(
        Promise.all(short.map((key) => rig.replica.mutate(key, setting('v', expireAtMs)))),
      );
      await rig.run(rig.replica.mutate(place, beside(expireAtMs)));
      await rig.run(rig.replica.mutate(place, beside(expireAtMs)));
      await rig.run(rig.replica.mutate(placeOf('gone'), removing));
    };
    await write(start + 1000);
    await rig.run(rig.replica.mutate(placeOf('kept'), setting('v')));
    expect(rig.store.records).to.equal(703);
    await rig.time.advance(10_000);
    expect(rig.store.records).to.equal(703);
    expect(rig.store.counter(expiredRecordsCounter)).to.equal(701);
    alone = true;
    await rig.time.advance(25_000);
    expect(rig.store.records).to.equal(1);
    await write(Math.round(rig.time.wallMs) + 1000);
    expect(rig.store.records).to.equal(703);
    await rig.time.advance(7000);
    expect(rig.store.records).to.equal(1);
    expect(sweeper.expiredKeys).to.equal(1402);
    await rig.run(sweeper.stop());
    const left = await rig.run(rig.scanner.page(0, 0, 1000));
    expect(left.keys.map(String)).to.deep.equal(['kept']);
    await rig.end();
  });

  it('expires keys on time after the wall clock steps back', async () => {
    const rig = await ReplicaRig.started(4);
    const sweeper = sweeperOf(rig, () => true);
    await rig.run(rig.replica.mutate(place, setting('v', Math.round(rig.time.wallMs) + 1000)));
    await rig.time.advance(2000);
    expect(rig.store.records).to.equal(0);
    rig.time.stepWall(-3_600_000);
    await rig.run(rig.replica.mutate(place, setting('v', Math.round(rig.time.wallMs) + 1000)));
    await rig.time.advance(500);
    expect(rig.store.records).to.equal(1);
    await rig.time.advance(1000);
    expect(rig.store.records).to.equal(0);
    await rig.run(sweeper.stop());
    await rig.end();
  });

  it('counts a prematurely expired key as live again once the clock is corrected', async () => {
    const rig = await ReplicaRig.started(5);
    const sweeper = sweeperOf(rig, () => false);
    const expireAtMs = Math.round(rig.time.wallMs) + 600_000;
    await rig.run(rig.replica.mutate(place, setting('v', expireAtMs)));
    const counts = (): readonly number[] =>
      [liveKeysCounter(0), expiringKeysCounter(0), expiredRecordsCounter].map((index) =>
        rig.store.counter(index),
      );
    rig.time.stepWall(3_600_000);
    await rig.time.advance(1000);
    expect(counts()).to.deep.equal([0, 0, 1]);
    rig.time.stepWall(-3_600_000);
    await rig.time.advance(30_000);
    expect(counts()).to.deep.equal([1, 1, 0]);
    await rig.time.advance(600_000);
    expect(counts()).to.deep.equal([0, 0, 1]);
    await rig.run(sweeper.stop());
    await rig.end();
  });

  it('reports an expiry promptly while flushed records are still being deleted', async () => {
    const rig = await ReplicaRig.started(6);
    const sweeper = sweeperOf(rig, () => true);
    const others = Array.from({ length: 3000 }, (_, index) => placeOf(`other${index}`));
    await rig.run(Promise.all(others.map((key) => rig.replica.mutate(key, setting('v')))));
    rig.disk.slowness = 50;
    await rig.run(rig.replica.flush([0]));
    const told: number[] = [];
    sweeper.onExpired = () => told.push(rig.store.records);
    await rig.run(rig.replica.mutate(place, setting('v', Math.round(rig.time.wallMs) + 300)));
    await rig.time.advance(60_000);
    expect(told).to.have.length(1);
    expect(told[0]).to.be.above(1000);
    expect(rig.store.records).to.equal(0);
    await rig.run(sweeper.stop());
    await rig.end();
  });

  it('promptly expires a key whose TTL elapsed before its write committed', async () => {
    const rig = await ReplicaRig.started(7);
    const sweeper = sweeperOf(rig, () => true);
    rig.disk.slowness = 1000;
    const stored = rig.replica.mutate(place, setting('v', Math.round(rig.time.wallMs) + 10));
    await rig.time.advance(300);
    await rig.run(stored);
    rig.disk.slowness = 1;
    await rig.time.advance(1000);
    expect(sweeper.expiredKeys).to.equal(1);
    await rig.run(sweeper.stop());
    await rig.end();
  });

  it('moves the cleanup index entry earlier when the TTL is shortened', async () => {
    const rig = await ReplicaRig.started(2);
    const start = Math.round(rig.time.wallMs);
    await rig.run(rig.replica.mutate(place, setting('v', start + 100_000)));
    const late = await agendaOf(rig);
    await rig.run(rig.replica.mutate(place, setting('v', start + 1000)));
    const soon = await agendaOf(rig);
    expect(soon).to.have.length(1);
    expect([...late, ...soon].sort()).to.deep.equal([...soon, ...late]);
    await rig.end();
  });
});
