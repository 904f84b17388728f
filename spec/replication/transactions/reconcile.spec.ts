import { expect } from 'chai';
import { plainSibling, siblingKind } from '../../../lib/model/causal/record.ts';
import { planReconciliation } from '../../../lib/replication/transactions/reconcile.ts';
import { elementKinds } from '../../../lib/storage/engine/element-keys.ts';
import { encodeCollectionMeta } from '../../../lib/storage/records/base-snapshots.ts';
import type { StagedRecord } from '../../../lib/storage/replica/staged-record.ts';

describe('reconciling a collection without elements', () => {
  const text = plainSibling({ actor: 1, timestamp: 10 }, Buffer.from('text'));
  const hash = {
    ...plainSibling({ actor: 2, timestamp: 20 }, encodeCollectionMeta(elementKinds.hash, [])),
    kind: siblingKind.collection,
  };

  function plan(...siblings: readonly (typeof text)[]) {
    const record = { vv: siblings.map(({ dot }) => dot), siblings };
    const staged = {
      record,
      visibleSibling: hash,
      nowMs: 1,
      collection: { size: 0, anyKind: 0 },
      elements: [],
    };
    return planReconciliation(staged as unknown as StagedRecord);
  }

  it('deletes the key', () => {
    expect(plan(hash)).to.equal('delete');
  });

  it('keeps a concurrent string, in a record that supersedes the collection', () => {
    expect(plan(text, hash)).to.deep.equal({ vv: [text.dot, hash.dot], siblings: [text] });
  });
});
