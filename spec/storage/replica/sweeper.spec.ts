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
import {
  expiredRecordsCounter,
  expiringKeysCounter,
  liveKeysCounter,
} from '../../../lib/storage/records/counters.ts';
import type { CurrentRecord } from '../../../lib/storage/records/current-record.ts';
import { FlushTimestamps } from '../../../lib/storage/records/flush-timestamps.ts';
import type { MutationResult } from '../../../lib/storage/replica/replica.ts';
import { Sweeper } from '../../../lib/storage/replica/sweeper.ts';
import { ReplicaHarness, recordKeyOf, setMutation } from './replica-harness.ts';

const recordKey = recordKeyOf('k');

/** Returns a write with an empty causal context, which creates a sibling. */
function siblingMutation(
  expireAtMs: number,
): (current: CurrentRecord) => MutationResult<undefined> {
  return (current) => {
    const sibling = plainSibling(current.issue(emptyVersionVector), Buffer.from('w'), expireAtMs);
    return { record: putSibling(current.record, emptyVersionVector, sibling), result: undefined };
  };
}

function deleteMutation(current: CurrentRecord): MutationResult<undefined> {
  const dot = current.issue(current.vv);
  const tombstone = { ...plainSibling(dot, emptyBytes), kind: siblingKind.tombstone };
  return { record: putCoveringAll(current, tombstone), result: undefined };
}

function startSweeper(
  { replica, store, time }: ReplicaHarness,
  isSingleNode: () => boolean,
): Sweeper {
  const system = time.system(() => true);
  const sweeper = new Sweeper(replica, store, system, { databases: 3, isSingleNode });
  sweeper.start(FlushTimestamps.none(3));
  return sweeper;
}

async function expiryIndexKeys(harness: ReplicaHarness): Promise<readonly string[]> {
  const cursor = harness.store.cursor(cleanupIndexRange('expires', Number.MAX_SAFE_INTEGER));
  const rows = await harness.run(cursor.next(10));
  await harness.run(cursor.close());
  return rows.map(({ key }) => key.toString('hex'));
}

describe('active expiry', () => {
  it('counts a key until its latest TTL expires, without reindexing it on every TTL refresh', async () => {
    const harness = await ReplicaHarness.started(1);
    const sweeper = startSweeper(harness, () => false);
    const start = Math.round(harness.time.wallMs);
    const counts = (): readonly number[] =>
      [liveKeysCounter(0), expiringKeysCounter(0), expiredRecordsCounter].map((index) =>
        harness.store.counter(index),
      );
    const indexKeys = new Set<string>();
    for (let refreshed = 0; refreshed < 20; refreshed += 1) {
      await harness.run(
        harness.replica.mutate(recordKey, setMutation('v', start + 1000 + refreshed * 100)),
      );
      for (const key of await expiryIndexKeys(harness)) indexKeys.add(key);
      await harness.time.advance(100);
      expect(counts()).to.deep.equal([1, 1, 0]);
    }
    expect(indexKeys.size).to.be.within(2, 4);
    await harness.time.advance(start + 2900 - 50 - harness.time.wallMs);
    expect(counts()).to.deep.equal([1, 1, 0]);
    await harness.time.advance(300);
    expect(counts()).to.deep.equal([0, 0, 1]);
    expect(await expiryIndexKeys(harness)).to.deep.equal([]);
    await harness.run(sweeper.stop());
    await harness.end();
  });

  it('keeps dead records while they have other owners and purges them on a single node', async () => {
    const harness = await ReplicaHarness.started(3);
    let singleNode = false;
    const sweeper = startSweeper(harness, () => singleNode);
    const start = Math.round(harness.time.wallMs);
    const short = Array.from({ length: 700 }, (_, index) => recordKeyOf(`short${index}`));
    const write = async (expireAtMs: number): Promise<void> => {
      await harness.run(
        Promise.all(short.map((key) => harness.replica.mutate(key, setMutation('v', expireAtMs)))),
      );
      await harness.run(harness.replica.mutate(recordKey, siblingMutation(expireAtMs)));
      await harness.run(harness.replica.mutate(recordKey, siblingMutation(expireAtMs)));
      await harness.run(harness.replica.mutate(recordKeyOf('gone'), deleteMutation));
    };
    await write(start + 1000);
    await harness.run(harness.replica.mutate(recordKeyOf('kept'), setMutation('v')));
    expect(harness.store.records).to.equal(703);
    await harness.time.advance(10_000);
    expect(harness.store.records).to.equal(703);
    expect(harness.store.counter(expiredRecordsCounter)).to.equal(701);
    singleNode = true;
    await harness.time.advance(25_000);
    expect(harness.store.records).to.equal(1);
    await write(Math.round(harness.time.wallMs) + 1000);
    expect(harness.store.records).to.equal(703);
    await harness.time.advance(7000);
    expect(harness.store.records).to.equal(1);
    expect(sweeper.expiredKeys).to.equal(1402);
    await harness.run(sweeper.stop());
    const remaining = await harness.run(harness.scanner.page(0, 0, 1000));
    expect(remaining.keys.map(String)).to.deep.equal(['kept']);
    await harness.end();
  });

  it('expires keys on time after the wall clock steps back', async () => {
    const harness = await ReplicaHarness.started(4);
    const sweeper = startSweeper(harness, () => true);
    await harness.run(
      harness.replica.mutate(recordKey, setMutation('v', Math.round(harness.time.wallMs) + 1000)),
    );
    await harness.time.advance(2000);
    expect(harness.store.records).to.equal(0);
    harness.time.stepWall(-3_600_000);
    await harness.run(
      harness.replica.mutate(recordKey, setMutation('v', Math.round(harness.time.wallMs) + 1000)),
    );
    await harness.time.advance(500);
    expect(harness.store.records).to.equal(1);
    await harness.time.advance(1000);
    expect(harness.store.records).to.equal(0);
    await harness.run(sweeper.stop());
    await harness.end();
  });

  it('counts a prematurely expired key as live again once the clock is corrected', async () => {
    const harness = await ReplicaHarness.started(5);
    const sweeper = startSweeper(harness, () => false);
    const expireAtMs = Math.round(harness.time.wallMs) + 600_000;
    await harness.run(harness.replica.mutate(recordKey, setMutation('v', expireAtMs)));
    const counts = (): readonly number[] =>
      [liveKeysCounter(0), expiringKeysCounter(0), expiredRecordsCounter].map((index) =>
        harness.store.counter(index),
      );
    harness.time.stepWall(3_600_000);
    await harness.time.advance(1000);
    expect(counts()).to.deep.equal([0, 0, 1]);
    harness.time.stepWall(-3_600_000);
    await harness.time.advance(30_000);
    expect(counts()).to.deep.equal([1, 1, 0]);
    await harness.time.advance(600_000);
    expect(counts()).to.deep.equal([0, 0, 1]);
    await harness.run(sweeper.stop());
    await harness.end();
  });

  it('reports an expiry promptly while flushed records are still being deleted', async () => {
    const harness = await ReplicaHarness.started(6);
    const sweeper = startSweeper(harness, () => true);
    const others = Array.from({ length: 3000 }, (_, index) => recordKeyOf(`other${index}`));
    await harness.run(
      Promise.all(others.map((key) => harness.replica.mutate(key, setMutation('v')))),
    );
    harness.disk.slowness = 50;
    await harness.run(harness.replica.flush([0]));
    const recordsAtExpiry: number[] = [];
    sweeper.onExpired = () => recordsAtExpiry.push(harness.store.records);
    await harness.run(
      harness.replica.mutate(recordKey, setMutation('v', Math.round(harness.time.wallMs) + 300)),
    );
    await harness.time.advance(60_000);
    expect(recordsAtExpiry).to.have.length(1);
    expect(recordsAtExpiry[0]).to.be.above(1000);
    expect(harness.store.records).to.equal(0);
    await harness.run(sweeper.stop());
    await harness.end();
  });

  it('promptly expires a key whose TTL elapsed before its write committed', async () => {
    const harness = await ReplicaHarness.started(7);
    const sweeper = startSweeper(harness, () => true);
    // Otherwise the write would first wait for a read.
    await harness.run(harness.store.verified);
    harness.disk.slowness = 1000;
    const stored = harness.replica.mutate(
      recordKey,
      setMutation('v', Math.round(harness.time.wallMs) + 10),
    );
    await harness.time.advance(300);
    await harness.run(stored);
    harness.disk.slowness = 1;
    while (harness.disk.isSlow) await harness.time.advance(100);
    await harness.time.advance(1000);
    expect(sweeper.expiredKeys).to.equal(1);
    await harness.run(sweeper.stop());
    await harness.end();
  });

  it('moves the cleanup index entry earlier when the TTL is shortened', async () => {
    const harness = await ReplicaHarness.started(2);
    const start = Math.round(harness.time.wallMs);
    await harness.run(harness.replica.mutate(recordKey, setMutation('v', start + 100_000)));
    const late = await expiryIndexKeys(harness);
    await harness.run(harness.replica.mutate(recordKey, setMutation('v', start + 1000)));
    const soon = await expiryIndexKeys(harness);
    expect(soon).to.have.length(1);
    expect([...late, ...soon].sort()).to.deep.equal([...soon, ...late]);
    await harness.end();
  });
});
