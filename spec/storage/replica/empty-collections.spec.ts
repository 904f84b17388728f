import { expect } from 'chai';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { plainSibling, siblingKind } from '../../../lib/model/causal/record.ts';
import { elementKinds } from '../../../lib/storage/engine/element-keys.ts';
import { encodeCollectionMeta } from '../../../lib/storage/records/base-snapshots.ts';
import { createPack, type Pack } from '../../../lib/storage/records/packs.ts';
import { ReplicaHarness, recordKeyOf } from './replica-harness.ts';

describe('the check for empty collections', () => {
  const meta = recordKeyOf('k');
  let harness: ReplicaHarness;

  function receiveMetadata(timestamp: number, packs: readonly Pack[] = []) {
    const dot = { actor: 4, timestamp };
    const bytes = encodeCollectionMeta(elementKinds.set, [], packs);
    const siblings = [{ ...plainSibling(dot, bytes), kind: siblingKind.collection }];
    const record = { vv: [dot], siblings };
    return harness.replica.staging.merge([{ recordKey: meta, record }], noop, 'peer');
  }

  beforeEach(async () => {
    harness = await ReplicaHarness.started(1);
    await harness.run(receiveMetadata(1));
    harness.replica.elements.markEmpty(meta);
  });

  afterEach(() => harness.end());

  it('reports a key that has metadata but no elements', () => {
    expect(harness.replica.elements.takeEmpty().map(({ id }) => id)).to.deep.equal([meta.id]);
  });

  it('does not hide the elements of a pack that awaits its commit', async () => {
    const { replica } = harness;
    const elements = [{ name: 'member', value: '' }];
    const stored = receiveMetadata(2, [
      createPack({ actor: 4, timestamp: 3 }, elementKinds.set, elements),
    ]);
    replica.elements.takeEmpty();
    await harness.run(stored);
    expect(replica.elements.collections.find(meta, replica.peek(meta))?.size).to.equal(1);
  });
});
