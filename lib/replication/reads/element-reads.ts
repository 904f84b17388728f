/**
 * Brings the coordinator's replica of a collection up to date with a read quorum. Usually the other
 * owners respond that nothing has changed (storage/replica/collections/element-change-log.ts). Otherwise,
 * for example after a change of coordinator, they send their elements, which are merged locally.
 * Slot hashes are compared before a large collection is transferred in full.
 */

import { pooledCopy } from '../../base/bytes.ts';
import { NotCoordinator, StoreError } from '../../base/errors.ts';
import type { Hash64 } from '../../base/keyed-hash.ts';
import { LinkedMap } from '../../base/linked-map.ts';
import {
  andThen,
  Deferred,
  type MaybePromise,
  noop,
  runWithCallbacks,
} from '../../base/maybe-promise.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { Record } from '../../model/causal/record.ts';
import { decodeRecord, decodeVersionVector } from '../../model/causal/record-codec.ts';
import { withoutFlushed } from '../../model/causal/visibility.ts';
import type { Store } from '../../storage/engine/store.ts';
import { parseRecordKey, type RecordKey } from '../../storage/records/record-key.ts';
import { encodedRecordInRow } from '../../storage/records/stored-record.ts';
import { largeCollectionSize } from '../../storage/replica/collections/collection-discovery.ts';
import { timeoutForSize } from '../messaging/deadlines.ts';
import type { DamageTracker } from '../quorum/damage-tracker.ts';
import type { SlotHashes } from '../quorum/deps.ts';
import { tooFewReplicasError } from '../quorum/quorum-errors.ts';
import { findDifferingElements } from './differing-elements.ts';
import {
  decodeElementsPage,
  type ElementsPage,
  encodeElementsRequest,
  firstElementCursor,
} from './element-messages.ts';
import { OwnerQuery, type QueryTargets } from './owner-query.ts';
import { QuorumRead, type QuorumReadDeps, repairQuorumSize } from './quorum-read.ts';

interface ElementReadDeps extends QuorumReadDeps {
  readonly damage: DamageTracker;
  readonly store: Store;
  readonly trees: SlotHashes;
}
type Elements = ElementsPage['elements'];

/** Number of slot hash comparisons, and the delay between them, before a full transfer. */
const maxComparisons = 3;
const compareRetryMs = 50;
/** Maximum number of cached sync ids. A collection whose id was evicted needs a full sync. */
const maxSyncIds = 100_000;

export class ElementReads {
  readonly #deps: ElementReadDeps;
  /** The last sync id received, keyed by member, local epoch, layout and key. */
  readonly #syncIds = new LinkedMap<string, number>();
  /** Initial syncs in flight, keyed like `#syncIds`. */
  readonly #initialSyncs = new Map<string, Promise<boolean>>();
  /**
   * Ids of keys whose metadata record has not been read since a peer reported changes. Peers report
   * each change only once.
   */
  readonly #staleMeta = new Set<string>();
  /** Ids of collections being synchronized because a plain write is about to replace them. */
  readonly #overwriting = new Set<string>();

  constructor(deps: ElementReadDeps) {
    this.#deps = deps;
  }

  /**
   * Resolves once this node has every element held by `r` owners, and rejects if too few respond.
   * This node counts as one of them only if it owns the key in the read layout. The result is true
   * if the queried owners have no changes to the metadata record either.
   *
   * For `source`, see `DigestReads`. `minR` owners suffice if the others are not coordinating yet:
   * they are still loading their collections, so querying a large one would take seconds
   * (`catch-up.ts`).
   */
  confirm(
    meta: RecordKey,
    r: number,
    source: number = this.#deps.ring.self,
    minR: number = r,
  ): MaybePromise<boolean> {
    const { ring, replica, damage } = this.#deps;
    if (ring.isDown(source)) return this.confirm(meta, r, ring.self, minR);
    const owners = ring.ownersOf(meta.slot);
    // A replica with corrupt rows does not count toward R if the other owners can form a quorum.
    const isLocalCorrupt = damage.isPossible && this.#hasCorruptRows(meta) && minR < owners.length;
    const own = owners.includes(ring.self) && !isLocalCorrupt ? 1 : 0;
    const isLarge = replica.elements.collections.countOf(meta) >= largeCollectionSize;
    const ready = owners.filter((owner) => !isLarge || ring.isCoordinating(owner));
    const wanted = Math.max(minR, Math.min(r, ready.length - (isLocalCorrupt ? 1 : 0)));
    const mayBeDamaged = damage.isPossible && owners.length > 1;
    const needed = Math.max(wanted - own, source === ring.self && !mayBeDamaged ? 0 : 1);
    if (needed <= 0) return true;
    const isPeer = (owner: number): boolean => owner !== ring.self;
    const targets = {
      owners: ready.filter(isPeer),
      spares: owners.filter(isPeer),
      needed,
      source: isPeer(source) ? source : undefined,
    };
    const sync = new ElementSync(
      this.#deps,
      targets,
      (member) => this.#syncFrom(member, meta),
      (responses) => tooFewReplicasError(Math.max(r, needed + own), responses + own),
    );
    return sync.start().then((isSame) => isSame && !this.#staleMeta.has(meta.id));
  }

  /**
   * Like `confirm`, for a write that replaces the collection. That write must supersede as many
   * elements as possible, so fetched elements also overwrite corrupt rows.
   */
  async confirmForOverwrite(
    meta: RecordKey,
    r: number,
    source: number | undefined,
    minR: number,
  ): Promise<boolean> {
    this.#overwriting.add(meta.id);
    try {
      return await this.confirm(meta, r, source, minR);
    } finally {
      this.#overwriting.delete(meta.id);
    }
  }

  /** Records that the key's metadata record has been read from a quorum and merged locally. */
  markMetaRead({ id }: RecordKey): void {
    this.#staleMeta.delete(id);
  }

  /**
   * Fetches changes from `member` and returns false if there were none. The first caller performs a
   * full sync, and concurrent callers wait for it.
   */
  #syncFrom(member: number, meta: RecordKey): MaybePromise<boolean> {
    const { ring, replica } = this.#deps;
    // A new owner may have dropped the rows that it had when it last owned the key.
    const layout = ring.coordinatorsOf(meta.slot).includes(ring.self) ? 0 : ring.version;
    // The epoch is included because, after a failed commit, this node may lack writes that it sent
    // to the member.
    const cacheKey = `${member} ${replica.actors.epoch} ${layout} ${meta.id}`;
    const inFlight = this.#initialSyncs.size === 0 ? undefined : this.#initialSyncs.get(cacheKey);
    return andThen(inFlight, () => {
      const lastSyncId = this.#syncIds.get(cacheKey);
      if (lastSyncId === undefined) return this.#readFirst(member, meta, cacheKey);
      return this.#readChanges(member, meta, cacheKey, lastSyncId);
    });
  }

  async #readFirst(member: number, meta: RecordKey, cacheKey: string): Promise<boolean> {
    const sync = this.#readAll(member, meta, cacheKey);
    this.#initialSyncs.set(cacheKey, sync);
    try {
      return await sync;
    } finally {
      if (this.#initialSyncs.get(cacheKey) === sync) this.#initialSyncs.delete(cacheKey);
    }
  }

  #readChanges(
    member: number,
    meta: RecordKey,
    cacheKey: string,
    lastSyncId: number,
  ): MaybePromise<boolean> {
    return this.#requestPage(member, meta, lastSyncId, firstElementCursor).then(
      ({ syncId, hasMore, elements }) => {
        if (syncId === 0) return false;
        // There are too many changes for a delta. Compare hashes first, since this node may have them
        // already.
        if (hasMore) return this.#readAll(member, meta, cacheKey);
        return this.#merge(this.#deps.ring.idOf(member), meta, elements).then(() => {
          this.#remember(cacheKey, meta, syncId);
          return true;
        });
      },
    );
  }

  async #readAll(member: number, meta: RecordKey, cacheKey: string): Promise<boolean> {
    const from = this.#deps.ring.idOf(member);
    let page = await this.#compare(member, meta);
    const { syncId } = page;
    for (;;) {
      const last = page.hasMore ? page.elements.at(-1) : undefined;
      const [next] = await Promise.all([
        last && this.#requestPage(member, meta, syncId, Buffer.from(last.element)),
        this.#mergeDiffering(from, meta, page.elements),
      ]);
      if (next === undefined) break;
      // Pages from different syncs cannot be combined.
      if (next.syncId !== syncId) return this.#readAll(member, meta, cacheKey);
      page = next;
    }
    this.#remember(cacheKey, meta, syncId);
    return true;
  }

  /**
   * Returns the first page of the member's elements, or an empty page if the slot hashes match. A
   * write in flight makes them differ briefly, so the comparison is retried before a large
   * collection is transferred.
   */
  async #compare(member: number, meta: RecordKey): Promise<ElementsPage> {
    const { system, trees } = this.#deps;
    for (let left = maxComparisons; ; left -= 1) {
      // The in-memory hashes do not reflect rows that were corrupted on disk.
      const mayCompare = !this.#hasCorruptRows(meta);
      const isStored = mayCompare && (await this.#isStored(meta));
      const slotHash = isStored && trees.complete ? trees.slot(meta.slot) : undefined;
      const page = await this.#requestPage(member, meta, 0, firstElementCursor, slotHash);
      if (!page.hasMore || left === 1) return page;
      await sleepFor(system.timers, compareRetryMs);
    }
  }

  #hasCorruptRows(meta: RecordKey): boolean {
    return this.#deps.replica.elements.collections.corruptRowsOf(meta).length > 0;
  }

  #remember(cacheKey: string, { id }: RecordKey, syncId: number): void {
    if (this.#staleMeta.size >= maxSyncIds) {
      this.#syncIds.clear();
      this.#staleMeta.clear();
    }
    this.#staleMeta.add(id);
    this.#syncIds.set(cacheKey, syncId);
    const { size, oldest } = this.#syncIds;
    if (size > maxSyncIds && oldest !== undefined) this.#syncIds.delete(oldest.key);
  }

  /**
   * Requests one page. If `slotHash` matches, the member returns an empty page without reading any
   * rows.
   */
  #requestPage(
    member: number,
    meta: RecordKey,
    lastSyncId: number,
    resumeAfter: Buffer,
    slotHash?: Hash64,
  ): Deferred<ElementsPage> {
    const { ring, transport, replica } = this.#deps;
    const cachedCount = replica.elements.collections.countOf(meta);
    const body = encodeElementsRequest({ lastSyncId, meta, resumeAfter, cachedCount, slotHash });
    return transport
      .call(ring.idOf(member), peerKinds.elements, body, timeoutForSize(this.#deps, 0))
      .then((response) => decodeElementsPage(pooledCopy(response)));
  }

  /** Waits for local writes to the elements to commit. Returns false if the commit failed. */
  #isStored(meta: RecordKey): Promise<boolean> {
    const committed = Promise.resolve(this.#deps.replica.staging.elementsCommitted(meta));
    return committed.then(
      () => true,
      () => false,
    );
  }

  /**
   * Merges the elements that differ locally. `elements` is one page of a full sync, in storage
   * order.
   */
  async #mergeDiffering(from: string, meta: RecordKey, elements: Elements): Promise<void> {
    const { replica, store } = this.#deps;
    const hasCorruptRows = this.#hasCorruptRows(meta);
    // After a delete, the member may still have millions of superseded rows.
    const unknown = elements.filter(({ element, record }) => {
      const recordKey = toElementRecordKey(meta, element);
      if (hasCorruptRows) replica.rows.uncache(recordKey);
      const isDead = replica.elements.isCovered(recordKey, decodeVersionVector(record, 0));
      return !isDead && !this.#holds(recordKey, record);
    });
    await this.#merge(from, meta, await findDifferingElements(store, meta, unknown));
  }

  /**
   * Merges elements received from `from`. They are tracked as changes for every peer except that
   * one.
   */
  async #merge(from: string, meta: RecordKey, elements: Elements): Promise<void> {
    const { replica, ring, hints } = this.#deps;
    const flushTimestamp = replica.flushed.of(meta.db);
    const incoming: { readonly recordKey: RecordKey; readonly record: Record }[] = [];
    for (const { element, record } of elements) {
      const recordKey = toElementRecordKey(meta, element);
      // Usually both hold the same, and there is nothing to merge.
      if (this.#holds(recordKey, record)) continue;
      const sent = decodeRecord(record);
      incoming.push({ recordKey, record: withoutFlushed(sent, flushTimestamp) });
    }
    if (incoming.length === 0) return;
    try {
      await replica.staging.merge(incoming, noop, from);
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
      const isOverwriting = this.#overwriting.has(meta.id);
      await Promise.all(
        incoming.map(({ recordKey, record }) =>
          isOverwriting ? replica.merge(recordKey, record) : this.#mergeOne(recordKey, record),
        ),
      );
    } finally {
      // The cleanup of unowned records may have passed this slot already.
      if (!ring.isOwner(meta.slot)) hints.unownedWrites += 1;
    }
  }

  /**
   * Merges one element. A corrupt local row is first repaired from a quorum, since a single member
   * may have missed the write that it held.
   */
  async #mergeOne(recordKey: RecordKey, record: Record): Promise<void> {
    const { replica } = this.#deps;
    try {
      await replica.readRecord(recordKey);
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
      const needed = Math.max(1, repairQuorumSize(this.#deps, recordKey.db));
      await replica.merge(recordKey, await new QuorumRead(this.#deps, recordKey, needed).start());
    }
    await replica.merge(recordKey, record);
  }

  /** True if the cache shows that exactly this record is committed locally. */
  #holds(recordKey: RecordKey, record: Buffer): boolean {
    const row = this.#deps.replica.peek(recordKey);
    return row !== undefined && row.length > 0 && encodedRecordInRow(row).equals(record);
  }
}

/** Fetches the changes to a collection from enough peers. */
class ElementSync extends OwnerQuery {
  readonly #deps: ElementReadDeps;
  /** Returns false if the member had no changes. */
  readonly #syncFrom: (member: number) => MaybePromise<boolean>;
  readonly #shortageError: (responses: number) => Error;
  readonly #outcome = new Deferred<boolean>();
  #responses = 0;
  #isSame = true;

  constructor(
    deps: ElementReadDeps,
    targets: QueryTargets,
    syncFrom: (member: number) => MaybePromise<boolean>,
    shortageError: (responses: number) => Error,
  ) {
    super(deps, targets);
    this.#deps = deps;
    this.#syncFrom = syncFrom;
    this.#shortageError = shortageError;
  }

  /** Resolves with true if no peer had changes. */
  start(): Deferred<boolean> {
    this.askEnough();
    this.startHedging(this.#deps.system.clock.monotonicMs());
    return this.#outcome;
  }

  protected ask(member: number): void {
    runWithCallbacks(
      () => this.#syncFrom(member),
      (hadChanges) => {
        this.#responses += 1;
        this.#isSame &&= !hadChanges;
        this.#advance(member);
      },
      // If this node cannot store the elements, another owner has to coordinate.
      (error) =>
        error instanceof StoreError ? this.#fail(new NotCoordinator()) : this.#advance(member),
    );
  }

  protected countResponses(): number {
    return this.#responses;
  }

  protected onNoMemberLeft(): void {
    if (!this.isWaiting()) this.#fail(this.#shortageError(this.#responses));
  }

  #advance(member: number): void {
    this.markAnswered(member);
    this.askEnough();
    if (!this.hasQuorum()) return;
    this.end();
    this.#outcome.resolve(this.#isSame);
  }

  #fail(error: Error): void {
    this.end();
    this.#outcome.reject(error);
  }
}

function toElementRecordKey(meta: RecordKey, element: Buffer): RecordKey {
  return parseRecordKey(Buffer.concat([meta.storageKey, element]));
}
