/** Fuzz targets for the messages of ring snapshots, and for the description of a source cluster. */
import { CodecError } from '../../lib/base/byte-reader.ts';
import {
  decodeMemberIds,
  decodeSnapshotInfo,
  decodeSnapshotPage,
  decodeSnapshotRequest,
  encodeMemberIds,
  encodeSnapshotInfo,
  encodeSnapshotPage,
  encodeSnapshotRequest,
  type SnapshotPage,
  type SnapshotRequest,
} from '../../lib/replication/snapshots/snapshot-messages.ts';
import { parseClusterNodes } from '../../lib/server/live-import/source-shards-core.ts';
import { FlushTimestamps } from '../../lib/storage/records/flush-timestamps.ts';
import { generateArray } from './samples.ts';
import { codecTarget, type FuzzTarget } from './target.ts';

const row = { key: Buffer.from('d key'), record: Buffer.from('record') };
const clusterNodes = `a :7001@17001 myself,master - 0 0 1 connected 0-99 200 [7->-b]
b 10.0.0.2:7002@17002,two.internal master - 0 0 2 connected 100-199 201-16383
c ::1:7003@17003 slave b 0 0 2 connected
`;

export const snapshotTargets: readonly FuzzTarget[] = [
  codecTarget<SnapshotRequest>('snapshot request', {
    values: [
      { op: 'pause', id: 7 },
      { op: 'read', id: 2 ** 47, stream: 3, from: row.key },
    ],
    write: encodeSnapshotRequest,
    read: decodeSnapshotRequest,
  }),
  codecTarget('snapshot description', {
    values: [{ layout: 4, streams: 2, flushed: new FlushTimestamps([0, 99]) }],
    write: encodeSnapshotInfo,
    read: decodeSnapshotInfo,
  }),
  codecTarget('members that are up', {
    values: [['ab'.repeat(20), 'cd'.repeat(20)]],
    write: encodeMemberIds,
    read: decodeMemberIds,
  }),
  codecTarget<SnapshotPage>('snapshot page', {
    values: [
      { rows: [row, row], isLast: false },
      { rows: [], isLast: true },
    ],
    write: encodeSnapshotPage,
    read: decodeSnapshotPage,
    sized: (count) => ({ rows: generateArray(count, () => row), isLast: true }),
  }),
  {
    name: 'CLUSTER NODES of a source',
    corpus: [Buffer.from(clusterNodes)],
    errors: [CodecError],
    read: (bytes) => parseClusterNodes(bytes.toString('latin1'), { host: 'seed', port: 1 }),
  },
];
