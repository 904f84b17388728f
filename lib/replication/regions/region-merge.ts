/**
 * Stores the records of another region. The coordinator of their slots commits them directly, as if it
 * had executed them, so it stays complete (rule: complete coordinator). They need no lock, because
 * records merge in any order, and they are never streamed onward.
 */

import { RedisError } from '../../base/errors.ts';
import { Deferred } from '../../base/maybe-promise.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import { mergeRecords, type Record } from '../../model/causal/record.ts';
import { decodeRecord } from '../../model/causal/record-codec.ts';
import { withoutFlushed } from '../../model/causal/visibility.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import { liveRecordStatus } from '../../storage/records/record-state.ts';
import { rowFromEncodedRecord } from '../../storage/records/stored-record.ts';
import type { MerkleTrees } from '../antientropy/merkle-trees.ts';
import type { ReplicationComponents } from '../frontend/components.ts';
import { RequestBatcher } from '../messaging/request-batcher.ts';
import { isSameRecord } from '../reads/record-repair.ts';
import { type CommittedRecord, commitStatus } from '../replicator/commit-messages.ts';
import { type CommitServiceDeps, storeTransactions } from '../replicator/commit-service.ts';
import { Replication, type ReplicationDeps } from '../replicator/replication.ts';
import type { RecentPurges } from './recent-purges.ts';
import { plainHeader, type RecordBatch } from './record-messages.ts';

export interface RegionMergeDeps extends ReplicationComponents {
  readonly trees: MerkleTrees;
  readonly commits: CommitServiceDeps;
  readonly purges: RecentPurges;
  /** Called once W owners hold these records. */
  onMerged(records: readonly { readonly recordKey: RecordKey }[]): void;
}

/** The sender keeps its copy until W owners have one, so hints need not count. */
const ownersOnly = { usesFallbacks: false, isPartial: () => false } as const;

export class RegionMerge {
  readonly #deps: RegionMergeDeps & ReplicationDeps;

  constructor(deps: RegionMergeDeps) {
    this.#deps = { ...deps, commitMessages: new RequestBatcher(deps, peerKinds.commit) };
  }

  /** Resolves once W owners of each slot hold the records. This node must own them all. */
  async merge(batch: RecordBatch<CommittedRecord>): Promise<void> {
    const { decisions, inFlight, onMerged, replica, ring, unfenced } = this.#deps;
    for (const { flushTimestamp, recordKey } of batch.records) {
      if (!ring.isOwner(recordKey.slot)) throw new RedisError('ERR this node does not own the key');
      replica.observeFlush(recordKey.db, flushTimestamp);
    }
    // A record that this node holds is still replicated, in case an earlier attempt has failed.
    const records = [
      ...batch.metadata.filter((meta) => !this.#isCached(meta)),
      ...batch.records,
    ].filter((record) => !this.#wasPurged(record));
    if (records.length === 0) return;
    const cohorts = [decisions.begin(), inFlight.begin()];
    unfenced.add(records, ring.self);
    try {
      await this.#commit(records);
    } finally {
      // An election during the commit may not have seen the records.
      unfenced.add(records, ring.self);
      for (const cohort of cohorts) cohort.end();
      onMerged(records);
    }
  }

  /** True if merging the record would change nothing here. */
  holds(held: Record, { recordKey, bytes }: CommittedRecord): boolean {
    const { prunedActors, flushed } = this.#deps.replica;
    const offered = withoutFlushed(decodeRecord(bytes), flushed.of(recordKey.db));
    return isSameRecord(mergeRecords(held, prunedActors.strip(recordKey, offered)), held);
  }

  #isCached(meta: CommittedRecord): boolean {
    const { replica } = this.#deps;
    const row = replica.peek(meta.recordKey);
    return row !== undefined && this.holds(replica.decodeRow(meta.recordKey, row).record, meta);
  }

  #wasPurged(record: CommittedRecord): boolean {
    const { purges, replica, system, trees } = this.#deps;
    const { db, storageKey } = record.recordKey;
    return purges.has(record.recordKey, () => {
      const status = liveRecordStatus(0);
      const row = rowFromEncodedRecord(
        storageKey,
        record.bytes,
        status,
        undefined,
        system.hashes.crc32,
      );
      return trees.hashOf(storageKey, row, replica.flushed.of(db));
    });
  }

  #commit(records: readonly CommittedRecord[]): Deferred<void> {
    const { commits, ring, settings } = this.#deps;
    const outcome = new Deferred<void>();
    const dbs = [...new Set(records.map(({ recordKey }) => recordKey.db))];
    const replication = new Replication(this.#deps, {
      ...plainHeader,
      records,
      w: Math.max(...dbs.map((db) => settings().quorum(db).configuredW)),
      isSloppy: false,
      onBehalfOf: ring.self,
      mayRecover: () => false,
      hintRules: () => ownersOnly,
      onReplicated: () => outcome.resolve(),
      onFailed: (error) => outcome.reject(error),
    });
    replication.start();
    const transaction = { ...plainHeader, layout: ring.version, records };
    storeTransactions(commits, ring.idOf(ring.self), [transaction]).listen(
      ([status]) => (status === commitStatus.stored ? replication.resolve() : replication.reject()),
      () => replication.reject(),
    );
    return outcome;
  }
}
