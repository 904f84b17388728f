/** Stores the records and pops of a chosen proposal that this node owns. */

import { ByteReader } from '../../base/byte-reader.ts';
import { RedisError, StoreError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { andThen, type Deferred } from '../../base/maybe-promise.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { mergeRecords } from '../../model/causal/record.ts';
import { decodeRecord, decodeVersionVector } from '../../model/causal/record-codec.ts';
import { coversDot } from '../../model/causal/version-vector.ts';
import { withoutFlushed } from '../../model/causal/visibility.ts';
import { parentRecordKey, topLevelKeyId } from '../../storage/records/record-key.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { PayloadSection } from '../ordered/payload.ts';
import { type PopEntry, readPop } from '../pops/pop-messages.ts';
import { isSameRecord } from '../reads/record-repair.ts';
import {
  type CommittedRecord,
  type CommittedTransaction,
  commitStatus,
  decodeCommits,
} from './commit-messages.ts';
import { type CommitServiceDeps, storeTransactions } from './commit-service.ts';

/** See `AcceptorDeps.apply`. */
export function applySection(
  deps: CommitServiceDeps,
  section: PayloadSection,
  executor: number | undefined,
): MaybePromise<void> {
  const { replica, ring, unackedPops } = deps;
  const isOwned = (slot: number): boolean => ring.isOwner(slot);
  const transactions = decodeCommits(section.transactions, replica.rows.heartbeat, isOwned);
  const from = ring.idOf(executor ?? ring.self);
  const store = (): Deferred<void> =>
    storeTransactions(deps, from, transactions, true).then(requireStored);
  if (section.pops.length === 0) return store();
  const pops = ownedPops(ring, section.pops, replica.rows.heartbeat);
  const isRecovered = executor === undefined;
  const poppedAt = isRecovered ? newestTimestampIn(transactions) : undefined;
  return andThen(isRecovered ? withoutAppliedPops(replica, pops, transactions) : pops, (newPops) =>
    store().then(() => {
      for (const { number, popped } of newPops)
        unackedPops.trackReplicated(number, popped, poppedAt);
    }),
  );
}

/** The time of a recovery would hide a `DEL` or flush that has followed the pop (rule: recovered pops). */
function newestTimestampIn(transactions: readonly CommittedTransaction[]): Timestamp {
  let newest = 0;
  for (const { bytes, flushTimestamp } of transactions.flatMap(({ records }) => records))
    for (const { timestamp } of decodeVersionVector(bytes, 0))
      newest = Math.max(newest, timestamp, flushTimestamp);
  return newest;
}

function requireStored(statuses: Buffer): void {
  for (let at = 0; at < statuses.length; at += 1)
    if (statuses[at] === commitStatus.refused)
      throw new RedisError('MISCONF this node cannot store the records');
}

function ownedPops(ring: RingView, bytes: Buffer, heartbeat: () => void): readonly PopEntry[] {
  const pops: PopEntry[] = [];
  for (const reader = new ByteReader('a pop', bytes); !reader.isAtEnd;) {
    const pop = readPop(reader, heartbeat);
    const first = pop.popped[0];
    if (first !== undefined && ring.isOwner(first.recordKey.slot)) pops.push(pop);
  }
  return pops;
}

/**
 * A node that restarts can recover a proposal long after its pops were delivered and forgotten. Tracking
 * them again would requeue their elements (rule: recovered pops).
 */
async function withoutAppliedPops(
  replica: Replica,
  pops: readonly PopEntry[],
  transactions: readonly CommittedTransaction[],
): Promise<readonly PopEntry[]> {
  const keyOf = ({ popped }: PopEntry): string | undefined => popped[0]?.recordKey.id;
  const applied = new Set(pops.map(keyOf));
  for (const record of transactions.flatMap(({ records }) => records)) {
    const id = topLevelKeyId(record.recordKey);
    if (applied.has(id) && !(await isStored(replica, record))) applied.delete(id);
  }
  return pops.filter((pop) => !applied.has(keyOf(pop)));
}

/** The row of a removed element is dropped once its key's version vector covers it. */
async function isStored(replica: Replica, { recordKey, bytes }: CommittedRecord): Promise<boolean> {
  const sent = withoutFlushed(decodeRecord(bytes), replica.flushed.of(recordKey.db));
  try {
    const held = await replica.readRecord(recordKey);
    if (isSameRecord(mergeRecords(held, sent), held)) return true;
    if (!recordKey.isElement) return false;
    const { vv } = await replica.readRecord(parentRecordKey(recordKey));
    return sent.vv.every((dot) => coversDot(vv, dot));
  } catch (error) {
    if (error instanceof StoreError) return false;
    throw error;
  }
}
