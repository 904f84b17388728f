import { expect } from 'chai';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { MerkleTrees } from '../../../lib/replication/antientropy/merkle-trees.ts';
import {
  restoreMerkleTrees,
  saveMerkleTrees,
} from '../../../lib/replication/antientropy/saved-trees.ts';
import { rowBodyStart, writeRowChecksum } from '../../../lib/storage/engine/row.ts';
import { ReplicaHarness, recordKeyOf, setMutation } from '../../storage/replica/replica-harness.ts';
import { silentLog } from '../../support/logs.ts';

const { crc32 } = createRealSystem(silentLog).hashes;

describe('saved Merkle trees', () => {
  for (const [version, mayHoldChunks, isLoaded] of [
    [2, true, true],
    [1, false, true],
    [1, true, false],
    [3, false, false],
  ] as const) {
    const subject = `a version ${version} file for a store ${mayHoldChunks ? 'with' : 'without'} chunks`;
    it(`${subject} is ${isLoaded ? 'loaded' : 'ignored'} at startup`, async () => {
      const harness = await ReplicaHarness.started(1);
      await harness.run(harness.replica.mutate(recordKeyOf('key'), setMutation('value')));
      while (!harness.trees.complete) await harness.time.advance(50);
      const { files } = harness.disk;
      const deps = { files, crc32, log: silentLog };
      await harness.run(saveMerkleTrees(deps, harness.trees, harness.store.sums));
      const row = Buffer.from((await harness.run(files.read('hash-trees'))) ?? []);
      row[rowBodyStart] = version;
      writeRowChecksum(Buffer.from('hash-trees'), row, crc32);
      await harness.run(files.write('hash-trees', row, false));
      const trees = new MerkleTrees();
      trees.init(Buffer.alloc(16), true);
      await harness.run(restoreMerkleTrees(deps, trees, harness.store.sums, mayHoldChunks));
      expect(trees.complete).to.equal(isLoaded);
      if (isLoaded) expect(trees.leaves).to.deep.equal(harness.trees.leaves);
      await harness.end();
    });
  }
});
