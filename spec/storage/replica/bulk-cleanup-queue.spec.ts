/**
 * Tests the background removal of the thousands of rows that one DEL or FLUSHDB can leave behind.
 */
import { expect } from 'chai';
import { plainSibling, type Record } from '../../../lib/model/causal/record.ts';
import {
  decodeElementsPage,
  encodeElementsRequest,
  firstElementCursor,
} from '../../../lib/replication/reads/element-messages.ts';
import { ElementService } from '../../../lib/replication/reads/element-service.ts';
import { FlushTimestamps } from '../../../lib/storage/records/flush-timestamps.ts';
import { elementRecordKey } from '../../../lib/storage/records/record-key.ts';
import { Sweeper } from '../../../lib/storage/replica/sweeper.ts';
import { ReplicaHarness, recordKeyOf } from './replica-harness.ts';

const many = 6000;
const actor = 8;
/** A delete that supersedes all elements with timestamps up to `many`. */
const deleted: Record = { vv: [{ actor, timestamp: many }], siblings: [] };

function member(timestamp: number): Record {
  const dot = { actor, timestamp };
  return { vv: [dot], siblings: [plainSibling(dot, Buffer.alloc(0))] };
}

describe('bulk cleanup of dead element rows', () => {
  let harness: ReplicaHarness;
  let sweeper: Sweeper;
  /** Ends the simulated client load that blocks background work. */
  let resumeBackground: () => void;

  const mergeElement = (key: string, timestamp: number) =>
    harness.replica.merge(
      elementRecordKey(recordKeyOf(key), 'set', Buffer.from(`${timestamp}`)),
      member(timestamp),
    );
  const fill = (key: string, count = many) =>
    harness.run(Promise.all(Array.from({ length: count }, (_, at) => mergeElement(key, at + 1))));
  const remove = (key: string) => harness.run(harness.replica.merge(recordKeyOf(key), deleted));
  const sweep = (key: string) => harness.replica.elements.markCleared(recordKeyOf(key));
  const rowsAfterSweep = async (): Promise<number> => {
    await harness.time.advance(20_000);
    return harness.store.records;
  };

  beforeEach(async () => {
    harness = await ReplicaHarness.started(1);
    const pause = new Promise<void>((resolve) => {
      resumeBackground = resolve;
    });
    harness.slice = () => pause;
    const options = { databases: 3, isSingleNode: () => false };
    sweeper = new Sweeper(harness.replica, harness.store, harness.time.system(), options);
    sweeper.start(FlushTimestamps.none(3));
  });

  afterEach(async () => {
    resumeBackground();
    await harness.run(sweeper.stop());
    await harness.end();
  });

  it('throttles the cleanup of a large collection without delaying that of a small one', async () => {
    await fill('large');
    await remove('large');
    sweep('large');
    const remaining = await rowsAfterSweep();
    expect(remaining).to.be.within(500, 1000);
    await fill('small', 10);
    await remove('small');
    sweep('small');
    expect(await rowsAfterSweep(), 'only the tombstone of the small key is added').to.equal(
      remaining + 1,
    );
    resumeBackground();
    expect(await rowsAfterSweep(), 'the two keys').to.equal(2);
  });

  it('stops throttling the cleanup when the same key is deleted again', async () => {
    let slices = 0;
    harness.slice = () => {
      slices += 1;
      return new Promise((resolve) => harness.time.timers().after(1000, resolve));
    };
    await fill('large', 3 * many);
    await harness.run(
      harness.replica.merge(recordKeyOf('large'), { ...deleted, vv: member(3 * many).vv }),
    );
    sweep('large');
    await harness.time.advance(3000);
    sweep('large');
    expect(await rowsAfterSweep(), 'the key').to.equal(1);
    expect(slices).to.be.within(1, 5);
  });

  it('preserves and reports an element written concurrently with the delete', async () => {
    const hidden: string[] = [];
    sweeper.onInconsistent = ({ key }) => hidden.push(key.toString());
    await fill('large', many + 1);
    await remove('large');
    await rowsAfterSweep();
    resumeBackground();
    expect(await rowsAfterSweep()).to.equal(2);
    expect(hidden).to.include('large');
  });

  it('ignores a deleted element replicated by an owner that has not cleaned it up', async () => {
    await remove('large');
    await harness.run(Promise.all([mergeElement('large', many), mergeElement('large', many + 1)]));
    expect(harness.store.records).to.equal(2);
  });

  it('omits nearly all dead elements when another owner requests the collection', async () => {
    await harness.run(sweeper.stop());
    await fill('large', many + 1);
    await remove('large');
    const request = encodeElementsRequest({
      lastSyncId: 0,
      meta: recordKeyOf('large'),
      resumeAfter: firstElementCursor,
    });
    const page = decodeElementsPage(
      await harness.run(new ElementService(harness).handle('n2', request)),
    );
    const names = page.elements.map(({ element }) => element.toString('latin1', 1));
    expect(page.hasMore).to.equal(false);
    expect(names).to.include(`${many + 1}`);
    expect(names.length).to.be.below(many / 100);
  });

  it('throttles the deletion of flushed rows while clients are busy', async () => {
    await fill('large');
    await harness.run(harness.replica.flush([0]));
    expect(await rowsAfterSweep()).to.be.within(500, 1000);
    resumeBackground();
    expect(await rowsAfterSweep()).to.equal(0);
  });
});
