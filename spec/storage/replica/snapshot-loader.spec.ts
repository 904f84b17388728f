import { expect } from 'chai';
import { emptyBytes } from '../../../lib/base/bytes.ts';
import { plainSibling, siblingKind } from '../../../lib/model/causal/record.ts';
import { ChunkWriter } from '../../../lib/model/collections/chunks.ts';
import { elementKinds } from '../../../lib/storage/engine/element-keys.ts';
import { Collection } from '../../../lib/storage/replica/collections/collection.ts';
import { BaseSnapshotLoader } from '../../../lib/storage/replica/collections/snapshot-loader.ts';

describe('a removal that has not seen a base snapshot', () => {
  const snapshot = { actor: 101, timestamp: 20 };

  for (const [title, timestamp, isCovered, survives] of [
    ['applies if it is later', 30, false, false],
    ['does not apply if it is earlier', 10, false, true],
    ['does not apply if it belongs to the previous generation of the key', 30, true, true],
  ] as const)
    it(title, () => {
      const loader = new BaseSnapshotLoader((kind) => new Collection(0).newSnapshotElements(kind));
      const writer = new ChunkWriter(elementKinds.set);
      writer.add('member', '');
      writer.end();
      for (const chunk of writer.take()) Array.from(loader.loadChunk(snapshot, chunk));
      const dot = { actor: 200, timestamp };
      const marker = { ...plainSibling(dot, emptyBytes), kind: siblingKind.chunkOverride };
      const removal = { vv: [dot], siblings: [marker] };
      loader.applyRow('member', elementKinds.set, removal, undefined, isCovered ? [dot] : []);
      expect(loader.snapshots[0]?.elements.has('member')).to.equal(survives);
    });
});
