import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { counterTombstone } from '../../../lib/model/causal/counter-writes.ts';
import { withKeyTime } from '../../../lib/model/causal/key-times.ts';
import {
  emptyRecord,
  mergeRecords,
  plainSibling,
  putCoveringAll,
  type Record,
  type Sibling,
} from '../../../lib/model/causal/record.ts';
import { decodeRecord } from '../../../lib/model/causal/record-codec.ts';
import {
  createPopTombstone,
  endOfRequeueWindow,
  findPopTombstone,
  maxRequeues,
  undoPop,
} from '../../../lib/replication/transactions/pop-tombstones.ts';
import { visibleElementValue } from '../../../lib/storage/records/element-values.ts';

describe('the tombstone of a pop', () => {
  const value = plainSibling({ actor: 1000, timestamp: 50 }, Buffer.from('job'));
  const added = putCoveringAll(emptyRecord, value);
  const popIn = (region: number): Record => {
    const dot = { actor: 2000 + region, timestamp: 70 };
    return putCoveringAll(added, createPopTombstone(dot, value, region));
  };
  const requeueIn = (region: number, element: Record, key = emptyRecord): Record => {
    const tombstone = findPopTombstone(element, region, key);
    if (tombstone === undefined) throw new Error(`region ${region} has no tombstone`);
    const restored = undoPop(element, key, tombstone, value.bytes);
    if (restored === undefined) throw new Error('the requeue was refused');
    return restored;
  };
  const windowEnd = endOfRequeueWindow(value.order);
  const deletedAt = (timestamp: number) => withKeyTime(emptyRecord, 'deleted', timestamp);
  const shown = (element: Record, key = emptyRecord) => visibleElementValue(key.vv, element);

  it('yields to a removal that arrives before or after the requeue', () => {
    const removed = putCoveringAll(added, counterTombstone({ actor: 3000, timestamp: 60 }, value));
    expect(shown(requeueIn(0, popIn(0)))).to.equal('job');
    expect(shown(mergeRecords(requeueIn(0, popIn(0)), removed))).to.equal(undefined);
    expect(shown(requeueIn(0, mergeRecords(popIn(0), removed)))).to.equal(undefined);
  });

  it('hides the value until every region that has popped it has requeued it', () => {
    const both = mergeRecords(popIn(0), popIn(1));
    expect(shown(requeueIn(0, both))).to.equal(undefined);
    expect(shown(requeueIn(1, requeueIn(0, both)))).to.equal('job');
    expect(shown(mergeRecords(requeueIn(0, both), requeueIn(1, both)))).to.equal('job');
  });

  it('restores a value that only a DEL after its first write supersedes', () => {
    const requeued = requeueIn(0, popIn(0));
    expect(shown(requeued, deletedAt(windowEnd - maxRequeues))).to.equal('job');
    expect(shown(requeued, deletedAt(windowEnd))).to.equal(undefined);
    expect(() => requeueIn(0, popIn(0), deletedAt(windowEnd))).to.throw('refused');
  });

  it('restores a value only as often as a DEL of its window covers it', () => {
    const popAgain = (element: Record, timestamp: number): Record => {
      const [popped] = element.siblings as [Sibling];
      return putCoveringAll(element, createPopTombstone({ actor: 2000, timestamp }, popped, 0));
    };
    let element = added;
    for (let count = 0; count < maxRequeues; count += 1) {
      element = requeueIn(0, popAgain(element, 1000 + count));
      expect(shown(element)).to.equal('job');
      expect(shown(element, deletedAt(windowEnd))).to.equal(undefined);
    }
    expect(() => requeueIn(0, popAgain(element, 2000))).to.throw('refused');
  });

  for (const name of ['deleted', 'superseded'] as const) {
    it(`restores a value after a key time "${name}" that precedes it in its window`, () => {
      const requeued = requeueIn(0, popIn(0), withKeyTime(emptyRecord, name, 48));
      expect(requeued.siblings[0]?.dot.timestamp).to.equal(49);
    });
  }

  it('is read from a stored record, and refused with an unknown version', () => {
    const text = readFileSync(
      new URL('../../fixtures/pop-tombstone-v1', import.meta.url),
      'latin1',
    );
    const stored = decodeRecord(Buffer.from(text.trim(), 'hex'));
    expect(findPopTombstone(stored, 2, emptyRecord)).to.include({ region: 2, timestamp: 50 });
    expect(shown(requeueIn(2, stored))).to.equal('job');
    stored.siblings[0]?.bytes.writeUInt8(9);
    expect(() => findPopTombstone(stored, 2, emptyRecord)).to.throw('pop tombstone format 9');
  });
});
