/** Stores the records and pops of a chosen proposal that this node owns. */

import { mapDefined } from '../../base/arrays.ts';
import { ByteReader } from '../../base/byte-reader.ts';
import { RedisError, StoreError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { mergeRecords } from '../../model/causal/record.ts';
import { decodeRecord } from '../../model/causal/record-codec.ts';
import { coversDot } from '../../model/causal/version-vector.ts';
import { withoutFlushed } from '../../model/causal/visibility.ts';
import {
  parentRecordKey,
  type RecordKey,
  topLevelKeyId,
} from '../../storage/records/record-key.ts';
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
  const isOwned = ({ recordKey }: { readonly recordKey: RecordKey }): boolean =>
    ring.isOwner(recordKey.slot);
  const transactions = mapDefined(
    decodeCommits(section.transactions, replica.rows.heartbeat),
    (decoded) => {
      if (decoded.records.every(isOwned)) return decoded;
      const records = decoded.records.filter(isOwned);
      return records.length === 0 ? undefined : { ...decoded, records };
    },
  );
  const pops: PopEntry[] = [];
  for (const reader = new ByteReader('a pop', section.pops); !reader.isAtEnd; ) {
    const pop = readPop(reader);
    if (pop.popped.slice(0, 1).some(isOwned)) pops.push(pop);
  }
  const store = (newPops: readonly PopEntry[]): MaybePromise<void> =>
    storeTransactions(deps, ring.idOf(executor ?? ring.self), transactions, true).then(
      (statuses) => {
        if (statuses.includes(commitStatus.refused))
          throw new RedisError('MISCONF this node cannot store the records');
        for (const { number, popped } of newPops) unackedPops.trackReplicated(number, popped);
      },
    );
  if (executor !== undefined || pops.length === 0) return store(pops);
  return withoutAppliedPops(replica, pops, transactions).then(store);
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
