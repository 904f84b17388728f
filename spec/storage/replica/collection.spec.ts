import { crc32 } from 'node:zlib';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { plainSibling } from '../../../lib/model/causal/record.ts';
import {
  emptyVersionVector,
  joinVectors,
  makeVersionVector,
} from '../../../lib/model/causal/version-vector.ts';
import { elementKinds } from '../../../lib/storage/engine/element-keys.ts';
import { noActors } from '../../../lib/storage/records/actor-allocator.ts';
import { elementRecordKey } from '../../../lib/storage/records/record-key.ts';
import { computeRecordStatus } from '../../../lib/storage/records/record-state.ts';
import { encodeRecordRow } from '../../../lib/storage/records/stored-record.ts';
import { Collection } from '../../../lib/storage/replica/collections/collection.ts';
import { recordKeyOf } from './replica-harness.ts';

describe('Collection', () => {
  it('has seen the join of all writes that were not rolled back', async () => {
    const dot = fc.record({ actor: fc.nat(3), timestamp: fc.integer({ min: 1, max: 20 }) });
    const step = fc.tuple(fc.array(dot, { maxLength: 3 }).map(makeVersionVector), fc.boolean());
    const property = fc.property(fc.array(step), (steps) => {
      const collection = new Collection(0);
      let expected = emptyVersionVector;
      for (const [vv, rollsBack] of steps) {
        const { state } = collection;
        collection.markSeen(vv);
        if (rollsBack) collection.restore(state);
        else expected = joinVectors(expected, vv);
        expect(collection.seen).to.deep.equal(expected);
      }
    });
    await fc.assert(property);
  });

  it('ignores the elements and tombstones that a flush covers', () => {
    const meta = recordKeyOf('hash');
    const { storageKey } = elementRecordKey(meta, 'hash', 'field');
    for (const timestamp of [4, 5, 6]) {
      for (const isRemoved of [false, true]) {
        const dot = { actor: 8, timestamp };
        const siblings = isRemoved ? [] : [plainSibling(dot, Buffer.from('value'))];
        const record = { vv: [dot], siblings };
        const stored = { ...computeRecordStatus(record, 0), localActors: noActors, record };
        const collection = new Collection(5);
        const row = encodeRecordRow(storageKey, stored, crc32);
        collection.applyRow(storageKey, meta.storageKey.length, row);
        const isVisible = timestamp > 5 && !isRemoved;
        const value = collection.of(elementKinds.hash).get('field');
        expect(value).to.equal(isVisible ? 'value' : undefined);
        expect(collection.seen).to.deep.equal(timestamp > 5 ? [dot] : []);
      }
    }
  });
});
