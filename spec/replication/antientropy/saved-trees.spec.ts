import { expect } from 'chai';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { MerkleTrees } from '../../../lib/replication/antientropy/hash-trees.ts';
import {
  restoreMerkleTrees,
  saveMerkleTrees,
} from '../../../lib/replication/antientropy/saved-trees.ts';
import { rowBodyStart, writeRowChecksum } from '../../../lib/storage/engine/row.ts';
import { placeOf, ReplicaRig, setting } from '../../storage/replica/replica-rig.ts';
import { silentLog } from '../../support/logs.ts';

const { crc32 } = createRealSystem(silentLog).hashes;

describe('saved Merkle trees', () => {
  for (const [version, mayHoldCrates, areTaken] of [
    [2, true, true],
    [1, false, true],
    [1, true, false],
    [3, false, false],
  ] as const) {
    const what = `a version ${version} file for a store ${mayHoldCrates ? 'with' : 'without'} chunks`;
    it(`${what} is ${areTaken ? 'loaded' : 'ignored'} at startup`, async () => {
      const rig = await ReplicaRig.started(1);
      await rig.run(rig.replica.mutate(placeOf('key'), setting('value')));
      while (!rig.trees.complete) await rig.time.advance(50);
      const { files } = rig.disk;
      const shelf = { files, crc32, log: silentLog };
      await rig.run(saveMerkleTrees(shelf, rig.trees, rig.store.sums));
      const row = Buffer.from((await rig.run(files.read('hash-trees'))) ?? []);
      row[rowBodyStart] = version;
      writeRowChecksum(Buffer.from('hash-trees'), row, crc32);
      await rig.run(files.write('hash-trees', row, false));
      const trees = new MerkleTrees();
      trees.init(Buffer.alloc(16), true);
      await rig.run(restoreMerkleTrees(shelf, trees, rig.store.sums, mayHoldCrates));
      expect(trees.complete).to.equal(areTaken);
      if (areTaken) expect(trees.leaves).to.deep.equal(rig.trees.leaves);
      await rig.end();
    });
  }
});
