/**
 * Loads the records on which a ring transaction executes: a quorum read of its keys, merged with
 * the local state at the time of execution.
 */

import { fastFlatMap } from '../../base/arrays.ts';
import { NotCoordinator, StoreError } from '../../base/errors.ts';
import { andThen, awaitAll, type MaybePromise } from '../../base/maybe-promise.ts';
import type { FailedPeerDrain } from '../../cluster/leadership/peer-drain.ts';
import { mergeRecords, type Record } from '../../model/causal/record.ts';
import { coversDot, emptyVersionVector } from '../../model/causal/version-vector.ts';
import { haveSameWinner, holdsCollection, withoutFlushed } from '../../model/causal/visibility.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import { canSkipLoadWithQuorum, type PointLookupMode } from '../../storage/replica/point-lookup.ts';
import type { OpenStagedRecord } from '../../storage/replica/staged-record.ts';
import type { DamageTracker } from '../coordinator/common/damage-tracker.ts';
import type { LeadershipView, TermsView } from '../coordinator/common/deps.ts';
import type { ExpiryBarrier } from '../coordinator/common/expiry-barrier.ts';
import type { DigestReads } from '../coordinator/reads/digest-reads.ts';
import type { ElementReads } from '../coordinator/reads/element-reads.ts';
import type { QuorumReadDeps } from '../coordinator/reads/quorum-read.ts';
import { readBeforeWrite } from '../coordinator/reads/read-before-write.ts';
import { repairCorruptRecord } from '../coordinator/writes/record-repair.ts';
import type { Lease } from './leases.ts';
import type { TransactionRequestState } from './transaction-committer.ts';
import { transactionTimeoutError } from './transaction-deadline.ts';

/** The quorum readers that transactions use for records and for collection elements. */
export interface QuorumReaders {
  readonly records: DigestReads;
  readonly elements: ElementReads;
}

/**
 * Maximum number of concurrent key reads. More would starve other work on this node and its peers.
 */
const maxConcurrentReads = 500;

/** Options for reading a transaction's keys. */
export interface QuorumLoadOptions {
  /** Returns the read quorum for a key. */
  readonly rOf: (recordKey: RecordKey) => number;
  readonly looksUp: PointLookupMode | undefined;
  readonly usesSummaries: boolean;
  readonly lease: Lease;
  readonly request: TransactionRequestState;
}

interface QuorumLoaderDeps extends QuorumReadDeps {
  readonly damage: DamageTracker;
  readonly expiries: ExpiryBarrier;
  readonly lastMessages: Pick<FailedPeerDrain, 'hasRecentDisconnect' | 'allDrained'>;
  readonly store: Store;
  readonly leadership: LeadershipView;
  readonly terms: TermsView;
}

export class QuorumLoader {
  readonly #deps: QuorumLoaderDeps;
  readonly #reads: QuorumReaders;

  constructor(deps: QuorumLoaderDeps, reads: QuorumReaders) {
    this.#deps = deps;
    this.#reads = reads;
  }

  /**
   * Like `RecordStaging.withKeys`, but based on a quorum read. Returns undefined if the lease expired or
   * the read was invalidated before execution. The callback's `known` opens only the keys that were
   * read.
   */
  async withRecords<A>(
    recordKeys: readonly RecordKey[],
    terms: QuorumLoadOptions,
    turn: (nowMs: number, known: OpenStagedRecord, open: OpenStagedRecord) => A,
  ): Promise<{ readonly answer: A } | undefined> {
    const { replica, system, expiries, leadership } = this.#deps;
    const { looksUp, usesSummaries, lease, request } = terms;
    const { flushed } = replica;
    const { epoch } = replica.actors;
    const beganMs = system.clock.monotonicMs();
    const known = await this.#read(recordKeys, terms);
    const nowMs = await expiries.waitUntilUnambiguous(
      fastFlatMap(known.values(), ({ siblings }) => siblings),
    );
    // Read again if a flush has invalidated the result.
    if (replica.flushed !== flushed) return this.withRecords(recordKeys, terms, turn);
    const decideOn = (open: OpenStagedRecord) => {
      if (!request.timedOut.pending) throw transactionTimeoutError();
      if (!lease.isValid()) return undefined;
      // Another node may have coordinated this node's keys in the meantime.
      if (leadership.lostLeadershipSince(beganMs)) return undefined;
      // Corrupt rows were found during loading, and must first be restored from other owners.
      if (replica.actors.epoch !== epoch) return undefined;
      const openKnown: OpenStagedRecord = (recordKey, flushedBy = 0) => {
        const record = known.get(recordKey.id);
        const isKnown = recordKey.isElement || record !== undefined;
        const staged = isKnown ? open(recordKey, flushedBy) : undefined;
        if (staged !== undefined && record !== undefined) {
          // An earlier transaction in the same tick may have flushed the database.
          const timestamp = Math.max(flushedBy, replica.flushed.of(recordKey.db));
          const left = withoutFlushed(replica.prunedActors.strip(recordKey, record), timestamp);
          const whole = mergeRecords(staged.record, left);
          staged.applyQuorumRead(whole, haveSameWinner(whole, record));
        }
        return staged;
      };
      const answer = turn(nowMs, openKnown, open);
      return { answer };
    };
    const canSkipLoad = looksUp && canSkipLoadWithQuorum(known, looksUp);
    const decide = () =>
      replica.staging.withKeys(recordKeys, nowMs, decideOn, { canSkipLoad, usesSummaries });
    try {
      const decided = await decide();
      if (decided !== undefined) return decided;
    } catch (error) {
      // Corruption of an element's row may be detected only now, when it is looked up.
      if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
      const elements = recordKeys.filter(({ isElement }) => isElement);
      const mended = await Promise.all(
        elements.map((recordKey) => this.#repairIfCorrupt(recordKey)),
      );
      if (!mended.includes(true)) throw error;
      return undefined;
    }
    // With thousands of keys, this node may have been too busy to renew the lease.
    await lease.renew();
    return decide();
  }

  /** Reads the keys from a quorum and returns their records by key id. */
  async #read(
    recordKeys: readonly RecordKey[],
    { rOf, lease, request }: QuorumLoadOptions,
  ): Promise<ReadonlyMap<string, Record>> {
    const known = new Map<string, Record>();
    const readOne = (recordKey: RecordKey): MaybePromise<unknown> => {
      if (recordKey.isElement) return this.#repairIfCorrupt(recordKey);
      const enough = rOf(recordKey);
      const read = (most: number): Promise<Record> =>
        this.#known(recordKey, { most, enough }, lease.grantorOf(recordKey));
      const record = readBeforeWrite(this.#deps, recordKey, enough, read);
      return andThen(record, (held) => known.set(recordKey.id, held));
    };
    for (let at = 0; at < recordKeys.length && request.timedOut.pending; at += maxConcurrentReads) {
      const done = awaitAll(recordKeys.slice(at, at + maxConcurrentReads), readOne);
      // Stop waiting at the deadline, so that a stuck read does not keep the keys locked.
      request.timedOut.addListener(done);
      await done;
    }
    if (!request.timedOut.pending) throw transactionTimeoutError();
    return known;
  }

  /**
   * Reads a key from a quorum that includes the lease grantor, and merges those owners' elements
   * into the local replica.
   */
  async #known(
    recordKey: RecordKey,
    { most: r, enough }: { readonly most: number; readonly enough: number },
    grantor: number | undefined,
  ): Promise<Record> {
    const { replica } = this.#deps;
    const { records, elements } = this.#reads;
    const isHere = replica.elements.isCollection(recordKey);
    if (isHere && (await elements.confirm(recordKey, r, grantor, enough))) {
      const row = replica.peek(recordKey);
      if (row !== undefined) return replica.decodeRow(recordKey, row).copy();
    }
    const record = await records.readRecord(recordKey, r, grantor);
    if (this.#isBehind(recordKey, record)) await this.#takeOver(recordKey, record);
    const asksNow = !isHere && (holdsCollection(record) || (await this.#hasElements(recordKey)));
    if (asksNow) await elements.confirm(recordKey, r, grantor, enough);
    elements.markMetaRead(recordKey);
    return record;
  }

  #repairIfCorrupt(element: RecordKey): MaybePromise<unknown> {
    const isCorrupt = this.#deps.store.corruptRow(element.storageKey).length > 0;
    return isCorrupt ? repairCorruptRecord(this.#deps, element) : undefined;
  }

  async #takeOver(recordKey: RecordKey, record: Record): Promise<void> {
    try {
      await this.#deps.replica.merge(recordKey, record);
    } catch (error) {
      // This node cannot store the record, so another owner has to coordinate.
      throw error instanceof StoreError ? new NotCoordinator() : error;
    }
  }

  /**
   * True if live elements exist locally under a key that is not a collection. Other owners may have
   * removed them.
   */
  #hasElements(recordKey: RecordKey): MaybePromise<boolean> {
    const { replica, system } = this.#deps;
    const areThere = (): boolean => replica.elements.collections.countOf(recordKey) > 0;
    if (!replica.rows.mayHoldElements(recordKey)) return areThere();
    return replica.staging.withKeys([recordKey], system.clock.wallMs(), areThere);
  }

  /**
   * True if the local metadata record of a collection lacks writes that `record` has. It determines
   * which elements and chunks are valid, and read repair does not always update it: not on an owner
   * that is still bootstrapping, and not if the winning sibling is the same.
   */
  #isBehind(recordKey: RecordKey, record: Record): boolean {
    const { replica } = this.#deps;
    if (!holdsCollection(record) && !replica.rows.mayHoldElements(recordKey)) return false;
    const row = replica.peek(recordKey);
    const own = row === undefined ? emptyVersionVector : replica.decodeRow(recordKey, row).vv;
    return !record.vv.every((dot) => coversDot(own, dot));
  }
}
