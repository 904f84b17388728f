/**
 * Single-record repairs for anti-entropy (replication/antientropy/exchange.ts): synchronizing a
 * record between two owners, and replacing a corrupt local record.
 */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import { emptyRecord, type Record } from '../../model/causal/record.ts';
import { compareDots, compareVersions } from '../../model/causal/version-vector.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { headerForWrite } from '../messaging/message-header.ts';
import {
  decodeReplicateResponse,
  encodeReplicate,
  replicateFlags,
} from '../messaging/replicate-messages.ts';
import type { OperationCounts } from '../operations/operation-counts.ts';
import { QuorumRead, type QuorumReadDeps, repairQuorumSize } from './quorum-read.ts';

/** Generous, because the record may hold a value of the maximum size and no client is waiting. */
const timeoutMs = 30_000;

/**
 * Sends the local record, if any, and merges the response. Both nodes then hold the same version,
 * barring concurrent writes. Fails with a PeerError or a StoreError.
 */
export async function syncRecordWithPeer(
  deps: {
    readonly counts: OperationCounts;
    readonly replica: Replica;
    readonly ring: RingView;
    readonly transport: Transport;
  },
  member: number,
  recordKey: RecordKey,
): Promise<void> {
  const { ring, transport, replica, counts } = deps;
  const record = await replica.readRecord(recordKey);
  if (!isSameRecord(record, emptyRecord)) counts.sync.recordsSent += 1;
  const body = encodeReplicate(
    headerForWrite(deps, recordKey),
    replicateFlags.returnMerged,
    record,
  );
  await transport
    .call(ring.idOf(member), peerKinds.replicate, body, timeoutMs)
    .then((response): MaybePromise<unknown> => {
      const held = decodeReplicateResponse(response);
      return held && replica.mergeIfFits(recordKey, held);
    });
}

/** Repairs a corrupt record by reading it from other owners (quorum-read.ts). */
export async function repairCorruptRecord(
  deps: QuorumReadDeps,
  recordKey: RecordKey,
): Promise<boolean> {
  const needed = repairQuorumSize(deps, recordKey.db);
  if (needed < 1) return false;
  const { ring, replica } = deps;
  // Evict the cached row only if enough other owners are up; otherwise it may be the only intact
  // copy available.
  if (ring.countUp(ring.ownersOf(recordKey.slot)) > needed) replica.rows.uncache(recordKey);
  try {
    // A proposal that writes the corrupt row cannot be applied until this repair has finished.
    await new QuorumRead(deps, recordKey, needed, { skipsProposals: true }).start();
    return true;
  } catch {
    return false;
  }
}

export function isSameRecord(a: Record, b: Record): boolean {
  return (
    compareVersions(a.vv, b.vv) === 'equal' &&
    a.siblings.length === b.siblings.length &&
    a.siblings.every(({ dot }, at) => {
      const other = b.siblings[at];
      return other !== undefined && compareDots(dot, other.dot) === 0;
    })
  );
}
