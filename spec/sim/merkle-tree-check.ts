/**
 * Checks that a node's Merkle trees match its stored records (invariant I19). The trees saved by a
 * clean stop are compared with trees rebuilt from the rows on disk.
 */

import { fromMapKey, mapKey } from '../../lib/base/bytes.ts';
import { createRealSystem } from '../../lib/base/runtime/system.ts';
import { decodeIdentity } from '../../lib/cluster/membership/identity.ts';
import { leafCount } from '../../lib/replication/antientropy/leaves.ts';
import { MerkleTrees } from '../../lib/replication/antientropy/merkle-trees.ts';
import { restoreMerkleTrees } from '../../lib/replication/antientropy/saved-trees.ts';
import { decodeBatchRow } from '../../lib/storage/engine/batch-row.ts';
import { nodeMetadataKey } from '../../lib/storage/engine/keys.ts';
import { rowBodyEnd, rowBodyStart } from '../../lib/storage/engine/row.ts';
import { FlushTimestamps, flushMetaName } from '../../lib/storage/records/flush-timestamps.ts';
import { parseRecordKey } from '../../lib/storage/records/record-key.ts';
import { silentLog } from '../support/logs.ts';
import type { CheckerContext } from './checker-context.ts';

const { hashes } = createRealSystem(silentLog);
const { crc32 } = hashes;

/** Stops the node, which saves its Merkle trees, and verifies them. */
export async function checkMerkleTrees(
  { ring, reportViolation, mark }: CheckerContext,
  node: number,
): Promise<void> {
  await ring.time.run(ring.stop(node));
  const { disk, host } = ring.at(node);
  const names = [...disk.rows.keys()];
  const metaOf = (name: string): Buffer | undefined => {
    const row = disk.rows.get(mapKey(nodeMetadataKey(name)));
    return row?.subarray(rowBodyStart, rowBodyEnd(row));
  };
  const identity = metaOf('identity');
  const last =
    names
      .filter((name) => name.startsWith('b'))
      .sort()
      .at(-1) ?? '';
  const sums = decodeBatchRow(fromMapKey(last), disk.rows.get(last) ?? Buffer.alloc(0), crc32);
  if (identity === undefined || sums === undefined) return;
  const [saved, rebuilt] = [new MerkleTrees(), new MerkleTrees()];
  for (const trees of [saved, rebuilt]) trees.init(decodeIdentity(identity).ringKey, true);
  const deps = { files: disk.files, crc32, log: silentLog };
  await ring.time.run(restoreMerkleTrees(deps, saved, sums, true));
  if (!saved.complete) return;
  const flushed = FlushTimestamps.decode(metaOf(flushMetaName) ?? Buffer.alloc(0));
  rebuilt.beginRecount();
  for (const name of names.filter((one) => one.startsWith('d'))) {
    const place = parseRecordKey(fromMapKey(name));
    rebuilt.found(
      place,
      place.storageKey,
      disk.rows.get(name) ?? Buffer.alloc(0),
      flushed.of(place.db),
    );
  }
  rebuilt.endRecount();
  mark('Merkle trees checked');
  if (!leavesOf(saved).equals(leavesOf(rebuilt))) {
    reportViolation('I19', `the Merkle trees of ${host} do not match its records`);
  }
}

/** Returns the leaves for database 0, the only one that the clients write to. */
function leavesOf({ leaves }: MerkleTrees): Buffer {
  const { buffer } = leaves.get(0) ?? new Int32Array(leafCount * 2);
  return Buffer.from(buffer);
}
