/**
 * Stores the transactions that other nodes have executed. Each is stored atomically and succeeds or
 * fails on its own. The response is sent when all of them are committed.
 */

import { allocPooled, pooledCopy } from '../../base/bytes.ts';
import { heartbeatMinItems } from '../../base/heartbeat-thresholds.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { Deferred, noop, runWithCallbacks } from '../../base/maybe-promise.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { estimateWorkMs } from '../../cluster/transport/busy-periods.ts';
import type { PeerId, PeerRequest, Transport } from '../../cluster/transport/transport.ts';
import { refusalText } from '../../cluster/transport/transport.ts';
import type { Record } from '../../model/causal/record.ts';
import { decodeRecord } from '../../model/causal/record-codec.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { CommitWaiter } from '../../storage/engine/write-batch.ts';
import type { ReplicaStore } from '../../storage/replica/record-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { LeaseGrantor } from '../locks/lease-grantor.ts';
import { hasUnseenWinner } from '../operations/update-core.ts';
import type { UnackedPops } from '../pops/unacked-pops.ts';
import type { UnfencedWrites } from '../quorum/unfenced-writes.ts';
import type { CommittedRecord, CommittedTransaction } from './commit-messages.ts';
import { commitStatus, decodeCommits } from './commit-messages.ts';

export interface CommitServiceDeps {
  readonly grantor: Pick<LeaseGrantor, 'trackCommit'>;
  readonly records: ReplicaStore;
  readonly replica: Replica;
  readonly ring: RingView;
  readonly store: Pick<Store, 'sync'>;
  readonly transport: Pick<Transport, 'announceBusy'>;
  readonly unfenced: UnfencedWrites;
  readonly unackedPops: Pick<UnackedPops, 'trackReplicated'>;
}

export function storeCommits(
  deps: CommitServiceDeps,
  { from, body }: PeerRequest,
): Deferred<Buffer> {
  const transactions = decodeCommits(body, deps.replica.rows.heartbeat);
  const stored = storeTransactions(deps, from, transactions);
  stored.listen(() => {
    const executor = deps.ring.numberOf(from);
    for (const { records } of transactions) deps.unfenced.add(records, executor);
  }, noop);
  if (!transactions.some(({ isSynced }) => isSynced)) return stored;
  return stored.then((statuses) => deps.store.sync().then(() => statuses));
}

/**
 * Resolves with the `commitStatus` of each transaction. Those of a proposal that `isChosen` are stored
 * whatever their layout and size.
 */
export function storeTransactions(
  deps: CommitServiceDeps,
  from: PeerId,
  transactions: readonly CommittedTransaction[],
  isChosen = false,
): Deferred<Buffer> {
  const { replica, transport } = deps;
  let recordCount = 0;
  for (const { records } of transactions) recordCount += records.length;
  transport.announceBusy(estimateWorkMs(recordCount));
  const message = new IncomingCommits(deps, from, transactions.length, isChosen);
  if (transactions.length > 1)
    replica.prefetchOf(transactions.map(({ records }) => records[0] as CommittedRecord));
  replica.elements.asRemoteWrite(from, () => {
    for (let at = 0; at < transactions.length; at += 1)
      message.store(transactions[at] as CommittedTransaction, at);
  });
  message.resolve();
  return message.response;
}

class IncomingCommits implements CommitWaiter {
  readonly response: Deferred<Buffer> = new Deferred<Buffer>();
  readonly #deps: CommitServiceDeps;
  readonly #from: PeerId;
  readonly #isChosen: boolean;
  readonly #statuses: Buffer;
  /** The transactions that are not committed yet, plus one until all have been started. */
  #awaited: number;

  constructor(deps: CommitServiceDeps, from: PeerId, count: number, isChosen: boolean) {
    this.#isChosen = isChosen;
    this.#deps = deps;
    this.#from = from;
    this.#statuses = allocPooled(count);
    this.#awaited = count + 1;
  }

  store(transaction: CommittedTransaction, at: number): void {
    const { records: store, replica, unackedPops } = this.#deps;
    const { pop, records } = transaction;
    this.#statuses[at] = this.#check(transaction);
    if (this.#statuses[at] !== commitStatus.stored) {
      this.resolve();
      return;
    }
    for (const { recordKey, flushTimestamp } of records)
      replica.observeFlush(recordKey.db, flushTimestamp);
    const rows = store.stageSuccessors(records);
    if (rows === undefined) this.#merge(transaction, at);
    else store.write(rows, this);
    if (pop !== undefined && this.#statuses[at] === commitStatus.stored)
      unackedPops.trackReplicated(pop.number, pop.popped);
  }

  resolve(): void {
    this.#awaited -= 1;
    if (this.#awaited === 0) this.response.resolve(this.#statuses);
  }

  /** A failed disk write fails the whole message, since its transactions share the log append. */
  reject(error: unknown): void {
    this.response.reject(error);
  }

  #check({ layout, records }: CommittedTransaction): number {
    const { ring } = this.#deps;
    if (this.#isChosen) return commitStatus.stored;
    if (layout < ring.version) return commitStatus.staleLayout;
    for (const { recordKey } of records)
      if (!ring.isOwner(recordKey.slot)) return commitStatus.refused;
    return commitStatus.stored;
  }

  #merge({ leaseId, records, reportsUnseen }: CommittedTransaction, at: number): void {
    const { grantor, records: store, replica } = this.#deps;
    const applied = new Deferred<void>();
    // The rows may have to be read first, and the lease must not end before they are replaced.
    if (leaseId !== 0) grantor.trackCommit(this.#from, leaseId, applied);
    const merge = (): MaybePromise<void> => {
      const incoming = records.map(({ recordKey, bytes }) => {
        if (records.length >= heartbeatMinItems) replica.rows.heartbeat();
        return { recordKey, record: decodeRecord(pooledCopy(bytes)) };
      });
      const onApplied = (merged: readonly { readonly record: Record }[]): void => {
        const isUnseen = ({ record }: { readonly record: Record }, index: number): boolean =>
          hasUnseenWinner(record, merged[index]?.record ?? record);
        if (reportsUnseen && incoming.some(isUnseen)) this.#statuses[at] = commitStatus.unseen;
        // Ending the lease starts the next writes, which must not count as part of this one.
        if (leaseId !== 0) void Promise.resolve().then(() => applied.resolve());
      };
      return store.merge(incoming, onApplied, this.#from, !this.#isChosen);
    };
    const refuse = (error: unknown): void => {
      applied.resolve();
      this.#statuses[at] = commitStatus.refused;
      if (refusalText(error) === undefined) this.reject(error);
      else this.resolve();
    };
    runWithCallbacks(merge, () => this.resolve(), refuse);
  }
}
