/**
 * Tests the background removal of the thousands of rows that one DEL or FLUSHDB can leave behind.
 */
import { expect } from 'chai';
import { plainSibling, type Record } from '../../../lib/model/causal/record.ts';
import {
  decodeElementsPage,
  encodeElementsRequest,
  firstElementCursor,
} from '../../../lib/replication/coordinator/reads/element-messages.ts';
import { ElementService } from '../../../lib/replication/coordinator/reads/element-service.ts';
import { FlushTimestamps } from '../../../lib/storage/records/flush-stamps.ts';
import { elementRecordKey } from '../../../lib/storage/records/place.ts';
import { Sweeper } from '../../../lib/storage/replica/sweeper.ts';
import { placeOf, ReplicaRig } from './replica-rig.ts';

const many = 6000;
const actor = 8;
/** A delete that supersedes all elements with timestamps up to `many`. */
const deleted: Record = { vv: [{ actor, stamp: many }], siblings: [] };

function member(stamp: number): Record {
  const dot = { actor, stamp };
  return { vv: [dot], siblings: [plainSibling(dot, Buffer.alloc(0))] };
}

describe('bulk cleanup of dead element rows', () => {
  let rig: ReplicaRig;
  let sweeper: Sweeper;
  /** Ends the simulated client load that blocks background work. */
  let relax: () => void;

  const absorb = (key: string, stamp: number) =>
    rig.replica.merge(
      elementRecordKey(placeOf(key), 'set', Buffer.from(`${stamp}`)),
      member(stamp),
    );
  const fill = (key: string, count = many) =>
    rig.run(Promise.all(Array.from({ length: count }, (_, at) => absorb(key, at + 1))));
  const remove = (key: string) => rig.run(rig.replica.merge(placeOf(key), deleted));
  const sweep = (key: string) => rig.replica.elements.markCleared(placeOf(key));
  const rowsInAWhile = async (): Promise<number> => {
    await rig.time.advance(20_000);
    return rig.store.records;
  };

  beforeEach(async () => {
    rig = await ReplicaRig.started(1);
    const pause = new Promise<void>((resolve) => {
      relax = resolve;
    });
    rig.slice = () => pause;
    const options = { databases: 3, isSingleNode: () => false };
    sweeper = new Sweeper(rig.replica, rig.store, rig.time.system(), options);
    sweeper.start(FlushTimestamps.none(3));
  });

  afterEach(async () => {
    relax();
    await rig.run(sweeper.stop());
    await rig.end();
  });

  it('throttles the cleanup of a large collection without delaying that of a small one', async () => {
    await fill('large');
    await remove('large');
    sweep('large');
    const left = await rowsInAWhile();
    expect(left).to.be.within(500, 1000);
    await fill('small', 10);
    await remove('small');
    sweep('small');
    expect(await rowsInAWhile(), 'only the tombstone of the small key is added').to.equal(left + 1);
    relax();
    expect(await rowsInAWhile(), 'the two keys').to.equal(2);
  });

  it('stops throttling the cleanup when the same key is deleted again', async () => {
    let slices = 0;
    rig.slice = () => {
      slices += 1;
      return new Promise((resolve) => rig.time.timers().after(1000, resolve));
    };
    await fill('large', 3 * many);
    await rig.run(rig.replica.merge(placeOf('large'), { ...deleted, vv: member(3 * many).vv }));
    sweep('large');
    await rig.time.advance(3000);
    sweep('large');
    expect(await rowsInAWhile(), 'the key').to.equal(1);
    expect(slices).to.be.within(1, 5);
  });

  it('preserves and reports an element written concurrently with the delete', async () => {
    const hidden: string[] = [];
    sweeper.onInconsistent = ({ key }) => hidden.push(key.toString());
    await fill('large', many + 1);
    await remove('large');
    await rowsInAWhile();
    relax();
    expect(await rowsInAWhile()).to.equal(2);
    expect(hidden).to.include('large');
  });

  it('ignores a deleted element replicated by an owner that has not cleaned it up', async () => {
    await remove('large');
    await rig.run(Promise.all([absorb('large', many), absorb('large', many + 1)]));
    expect(rig.store.records).to.equal(2);
  });

  it('omits nearly all dead elements when another owner requests the collection', async () => {
    await rig.run(sweeper.stop());
    await fill('large', many + 1);
    await remove('large');
    const request = encodeElementsRequest({
      lastSyncId: 0,
      meta: placeOf('large'),
      resumeAfter: firstElementCursor,
    });
    const page = decodeElementsPage(await rig.run(new ElementService(rig).handle('n2', request)));
    const names = page.elements.map(({ element }) => element.toString('latin1', 1));
    expect(page.hasMore).to.equal(false);
    expect(names).to.include(`${many + 1}`);
    expect(names.length).to.be.below(many / 100);
  });

  it('throttles the deletion of flushed rows while clients are busy', async () => {
    await fill('large');
    await rig.run(rig.replica.flush([0]));
    expect(await rowsInAWhile()).to.be.within(500, 1000);
    relax();
    expect(await rowsInAWhile()).to.equal(0);
  });
});
