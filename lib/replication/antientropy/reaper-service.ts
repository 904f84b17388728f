/** The responder side of the tombstone purge protocol (reaper.ts). */

import { emptyBytes } from '../../base/bytes.ts';
import { RedisError, StoreError } from '../../base/errors.ts';
import type { Hash64 } from '../../base/keyed-hash.ts';
import { hash64Equals } from '../../base/keyed-hash.ts';
import { noop } from '../../base/maybe-promise.ts';
import { expiryTimeMs } from '../../base/runtime/expiry-time.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { PeerRequestHandler } from '../../cluster/transport/transport.ts';
import { keyTimeOf } from '../../model/causal/key-times.ts';
import { prunableDots, siblingKind } from '../../model/causal/record.ts';
import {
  commonDots,
  coversDot,
  emptyVersionVector,
  joinVectors,
  makeVersionVector,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import { winningSibling } from '../../model/causal/visibility.ts';
import { emptyCounter } from '../../model/counters/counter.ts';
import type { ShareReport } from '../../model/counters/folding.ts';
import { deletedRecordsCounter, expiredRecordsCounter } from '../../storage/records/counters.ts';
import { supersedes } from '../../storage/records/incoming.ts';
import {
  activePacksInRow,
  activeSnapshotsInRow,
  storedCollectionKind,
} from '../../storage/records/meta-row.ts';
import { dissolvedDot, dotsOfPacks, storedPacks } from '../../storage/records/packed-elements.ts';
import { parentRecordKey, type RecordKey } from '../../storage/records/record-key.ts';
import {
  isDeadRow,
  isSoleExpiringWrite,
  readLocalActors,
  readRecord,
  versionVectorIn,
} from '../../storage/records/stored-record.ts';
import type { ReaperDeps } from './reaper-deps.ts';
import {
  deadRecordActions,
  decodeLeafHashes,
  decodePurgeEntries,
  decodeSharesRequest,
  encodeShareReport,
  type LeafHash,
  type PurgeAction,
  type PurgeEntry,
  type ReaperRequest,
} from './reaper-messages.ts';

/** Each message takes about 5 ms to process. */
const messagesPerSlice = 3;
/** After a time slice, the reaper pauses for this multiple of the slice's duration. */
const defaultPauseRatio = 3;
/** Up to this many dead records do not count as a backlog. */
const backlogThreshold = 20_000;
/** Caps the measured duration of a slice. A longer slice was delayed by something else. */
const maxWorkMs = 50;

export interface PurgeCandidate extends PurgeEntry {
  /** True if the record holds a single expired write that superseded nothing (`isSoleExpiringWrite`). */
  readonly hasNoHistory: boolean;
}

export class ReaperService {
  readonly #deps: ReaperDeps;
  readonly #startedAtMs: number;
  /** Number of records purged on this node since startup. */
  reaped = 0;
  /** The upcoming time slice, which further messages can still join. */
  #next: { readonly started: Promise<void>; messages: number } | undefined;
  /** The most recently requested time slice. */
  #latest: Promise<void> = Promise.resolve();
  #pauseUntilMs = 0;

  constructor(deps: ReaperDeps) {
    this.#deps = deps;
    this.#startedAtMs = deps.system.clock.monotonicMs();
  }

  start(): void {
    this.#handle(peerKinds.confirmDead, decodePurgeEntries, (entries) => this.confirm(entries));
    this.#handle(peerKinds.purge, decodePurgeEntries, (entries) => this.purge(entries));
    this.#handle(peerKinds.recentStrays, decodePurgeEntries, () => this.recentStraySlots());
    this.#handle(peerKinds.strays, decodePurgeEntries, () => this.straySlots());
    this.#handle(peerKinds.counterShares, decodeSharesRequest, ([recordKey]) =>
      this.reportShares(recordKey as RecordKey),
    );
    this.#handle(peerKinds.confirmLeaves, decodeLeafHashes, (leaves) => this.confirmLeaves(leaves));
  }

  /**
   * Returns a purge candidate for the local record, or undefined if it is missing or cannot be
   * purged.
   */
  async findDead(recordKey: RecordKey): Promise<PurgeCandidate | undefined> {
    const dead = await this.#read(recordKey, (row) => {
      if (!this.#isDead(row)) return undefined;
      const { low, high } = this.hashRow(recordKey, row);
      // Records hidden by a flush are removed without consulting the other owners.
      if ((low | high) === 0) return undefined;
      const hasNoHistory = isSoleExpiringWrite(row);
      const candidate: PurgeCandidate = {
        low,
        high,
        action: 'reap',
        recordKey,
        seen: undefined,
        hasNoHistory,
      };
      const collectionVv = storedCollectionKind(row) === 0 ? undefined : versionVectorIn(row);
      const bulkWrites = joinVectors(activeSnapshotsInRow(row), dotsOfPacks(activePacksInRow(row)));
      return { candidate, collectionVv, bulkWrites };
    });
    if (dead === undefined) return undefined;
    const { candidate, collectionVv, bulkWrites } = dead;
    if (recordKey.isElement && this.#dissolvesPacks) {
      const packs = await this.#deps.replica.maintenance.packsOf(recordKey);
      if (packs?.length)
        return { ...candidate, action: 'unpack', seen: packs, hasNoHistory: false };
    }
    const seen =
      collectionVv === undefined
        ? emptyVersionVector
        : joinVectors(bulkWrites, await this.#deps.elementVersions(recordKey));
    if (collectionVv !== undefined && joinVectors(collectionVv, seen) !== collectionVv) {
      return { ...candidate, action: 'end', seen, hasNoHistory: false };
    }
    return (await this.#deps.isEmpty(recordKey)) ? candidate : undefined;
  }

  /**
   * Finds actors to trim from a record's version vector: actors that have no sibling left and have
   * not written since the vector was `before`.
   */
  async findStaleActors(
    recordKey: RecordKey,
    before: VersionVector,
  ): Promise<PurgeCandidate | undefined> {
    if (this.#mayHaveElements(recordKey)) return undefined;
    const snapshots = await this.#snapshotsOver(recordKey);
    if (snapshots === undefined) return undefined;
    return this.#read(recordKey, (row) => {
      const seen = commonDots(prunableDots(readRecord(row), snapshots), before);
      const candidate: PurgeCandidate = {
        low: 0,
        high: 0,
        action: 'trim',
        recordKey,
        seen,
        hasNoHistory: false,
      };
      return seen.length === 0 ? undefined : candidate;
    });
  }

  /**
   * Returns the dots of the snapshots and packs that the record's version vector may have to
   * supersede, or undefined if its key is unreadable.
   */
  #snapshotsOver(recordKey: RecordKey): Promise<VersionVector | undefined> {
    const { isElement } = recordKey;
    return this.#read(isElement ? parentRecordKey(recordKey) : recordKey, (row) => {
      const packs = dotsOfPacks(storedPacks(readRecord(row)));
      const others = isElement
        ? activeSnapshotsInRow(row)
        : makeVersionVector(packs.map(dissolvedDot));
      return joinVectors(others, packs);
    });
  }

  /**
   * True if purging the record would uncover a value in a pack (rule: packed elements) or a chunk. The packs
   * in `dissolving` do not count, because they end before the purge.
   */
  async #hidesValue(
    { action, recordKey }: PurgeEntry,
    dissolving: VersionVector = emptyVersionVector,
  ): Promise<boolean> {
    if ((action !== 'reap' && action !== 'unpack') || !recordKey.isElement) return false;
    if (await this.#staysPacked(recordKey, dissolving)) return true;
    const vv = (await this.#read(recordKey, versionVectorIn)) ?? emptyVersionVector;
    if (keyTimeOf({ vv }, 'released') === 0) return false;
    // The marker may have been removed by a replica that had not yet received a concurrent snapshot.
    const snapshots = await this.#read(parentRecordKey(recordKey), activeSnapshotsInRow);
    return snapshots?.some((snapshot) => coversDot(vv, snapshot)) === true;
  }

  async #staysPacked(element: RecordKey, dissolving: VersionVector): Promise<boolean> {
    const { maintenance } = this.#deps.replica;
    if (!this.#dissolvesPacks) return maintenance.pinIfPacked(element);
    const packs = await maintenance.packsOf(element);
    return packs === undefined || packs.some((dot) => !coversDot(dissolving, dot));
  }

  get #dissolvesPacks(): boolean {
    return this.#deps.shared?.hasBeenLinked === true;
  }

  /**
   * Copies the packed elements of each `unpack` entry's collection into rows, one collection at a time.
   * Returns the entries for which this failed, and which therefore must not be confirmed.
   */
  async #unpack(entries: readonly PurgeEntry[]): Promise<ReadonlySet<PurgeEntry>> {
    const { maintenance } = this.#deps.replica;
    const failed = new Set<PurgeEntry>();
    const results = new Map<string, boolean>();
    for (const entry of entries) {
      if (entry.action !== 'unpack') continue;
      const meta = parentRecordKey(entry.recordKey);
      const dots = entry.seen ?? emptyVersionVector;
      const name = `${meta.id} ${JSON.stringify(dots)}`;
      if (!results.has(name))
        results.set(name, await maintenance.unpack(meta, dots).catch(falseIfCorrupt));
      if (!results.get(name)) failed.add(entry);
    }
    return failed;
  }

  /** Returns an encoded `ShareReport`. */
  async reportShares(recordKey: RecordKey): Promise<Buffer> {
    const { actors } = this.#deps.replica;
    const report = await this.#read(recordKey, (row): ShareReport => {
      const values = readRecord(row).siblings.filter(
        ({ kind }) => kind !== siblingKind.chunkOverride,
      );
      const counter = winningSibling(values)?.counter ?? emptyCounter;
      if (recordKey.isElement) return { counter, activeActors: [actors.epoch] };
      const local = readLocalActors(row);
      return { counter, activeActors: actors.isValid(local.epoch) ? local.actors : [] };
    });
    return encodeShareReport(report ?? { counter: emptyCounter, activeActors: [] });
  }

  /**
   * Returns one byte per entry: 1 if this node holds exactly that state (for `leave`, a newer state
   * also counts). The state is synced to disk before the promise resolves.
   */
  async confirm(entries: readonly PurgeEntry[]): Promise<Buffer> {
    await this.#slice();
    const failed = await this.#unpack(entries);
    const held = await Promise.all(
      this.timed(() => entries.map((entry) => !failed.has(entry) && this.#holds(entry))),
    );
    await this.#deps.store.sync();
    return Buffer.from(held.map((isHeld) => (isHeld ? 1 : 0)));
  }

  /** Returns one byte per leaf: 1 if the local hash matches. Syncs to disk before resolving. */
  async confirmLeaves(leaves: readonly LeafHash[]): Promise<Buffer> {
    const { trees, store } = this.#deps;
    const matches = (hash: LeafHash): boolean => hash64Equals(trees.leaf(hash.leaf), hash);
    const response = Buffer.from(leaves.map((hash) => (trees.complete && matches(hash) ? 1 : 0)));
    await store.sync();
    return response;
  }

  async purge(entries: readonly PurgeEntry[]): Promise<Buffer> {
    const { replica, graceMs } = this.#deps;
    await this.#slice();
    const purgeOne = async (entry: PurgeEntry): Promise<void> => {
      const { recordKey, action, seen } = entry;
      if (action === 'unpack')
        await replica.maintenance.dissolve(parentRecordKey(recordKey), seen ?? emptyVersionVector);
      if (action === 'prune' || (await this.#hidesValue(entry))) return;
      const isUnchanged = (row: Buffer): boolean =>
        hash64Equals(this.hashRow(recordKey, row), entry) && this.#isEligible(action, row);
      if (action === 'trim')
        await replica.maintenance.pruneActors(recordKey, seen ?? emptyVersionVector, graceMs);
      else if (action === 'end')
        await replica.maintenance.cover(recordKey, seen ?? emptyVersionVector, isUnchanged);
      // An element may have arrived since. Purging the tombstone that covers it would resurrect it.
      else if (this.#mayHaveElements(recordKey) && !(await this.#deps.isEmpty(recordKey))) return;
      else if (await replica.maintenance.drop(recordKey, isUnchanged)) {
        this.reaped += 1;
        this.#deps.shared?.onPurged(recordKey, entry);
      }
    };
    await Promise.all(this.timed(() => entries.map(purgeOne)));
    return emptyBytes;
  }

  /**
   * Returns the slots that had hints or unowned records here during the grace period. Fails if the
   * node started within that period, because it cannot know what its previous process sent.
   */
  async recentStraySlots(): Promise<Buffer> {
    const { system, graceMs } = this.#deps;
    const sinceMs = system.clock.monotonicMs() - graceMs;
    if (this.#startedAtMs > sinceMs) throw new RedisError('ERR this node has just started');
    this.#deps.shared?.requireRecentContact();
    return this.#deps.recentStraySlots(sinceMs);
  }

  /** Returns the slots in which this node currently has a hint or a record that it does not own. */
  straySlots(): Promise<Buffer> {
    return this.#deps.recentStraySlots(this.#deps.system.clock.monotonicMs());
  }

  /**
   * Waits for a background time slice. Several messages share one, because every member may be
   * sending them and slices are rarely granted under client load.
   */
  #slice(): Promise<void> {
    if (this.#next === undefined || this.#next.messages === messagesPerSlice) {
      const next = { messages: 0, started: this.#latest.then(() => this.#acquireSlice()) };
      this.#next = next;
      this.#latest = next.started;
      next.started.then(() => {
        if (this.#next === next) this.#next = undefined;
      }, noop);
    }
    this.#next.messages += 1;
    return this.#next.started;
  }

  async #acquireSlice(): Promise<void> {
    await this.#pause();
    if (!this.#hasBacklog) await this.#deps.background.slice();
  }

  /** Resolves when the reaper may read its next batch of dead records. */
  async waitForReadSlice(): Promise<void> {
    if (this.#hasBacklog) await this.#pause();
    else await this.#deps.background.slice();
  }

  #pause(): Promise<void> {
    const { clock, timers } = this.#deps.system;
    const pauseMs = this.#pauseUntilMs - clock.monotonicMs();
    return new Promise((end) => (pauseMs > 0 ? timers.after(pauseMs, end) : timers.soon(end)));
  }

  /**
   * True if dead records outnumber live ones, which means that keys die faster than they are
   * purged. The reaper then stops waiting for idle time, or dead records would fill the disk. Its
   * share of the node's time equals the fraction of records that are dead.
   */
  get #hasBacklog(): boolean {
    return this.#dead > backlogThreshold && 2 * this.#dead > this.#deps.store.records;
  }

  get #dead(): number {
    const { store } = this.#deps;
    return store.counter(deletedRecordsCounter) + store.counter(expiredRecordsCounter);
  }

  get #pauseRatio(): number {
    return this.#hasBacklog ? this.#deps.store.records / this.#dead - 1 : defaultPauseRatio;
  }

  /** Runs `work` and extends the next pause in proportion to its duration. */
  timed<T>(work: () => T): T {
    const { clock } = this.#deps.system;
    const startMs = clock.monotonicMs();
    const result = work();
    const endMs = clock.monotonicMs();
    const pauseMs = Math.min(endMs - startMs, maxWorkMs) * this.#pauseRatio;
    this.#pauseUntilMs = Math.max(this.#pauseUntilMs, endMs) + pauseMs;
    return result;
  }

  async #holds(entry: PurgeEntry): Promise<boolean> {
    const { recordKey, action, seen } = entry;
    const past = seen ?? emptyVersionVector;
    const snapshots = action === 'trim' ? await this.#snapshotsOver(recordKey) : emptyVersionVector;
    if (snapshots === undefined) return false;
    const holds = await this.#read(recordKey, (row) => {
      if (action === 'trim')
        return commonDots(prunableDots(readRecord(row), snapshots), past).length === past.length;
      if (hash64Equals(this.hashRow(recordKey, row), entry)) return this.#isEligible(action, row);
      return action === 'leave' && supersedes(readRecord(row), past);
    });
    if (holds !== true || (await this.#hidesValue(entry, past))) return false;
    if (action === 'trim') return !this.#mayHaveElements(recordKey);
    return action !== 'reap' || this.#deps.isEmpty(recordKey);
  }

  /**
   * True if the key may have element rows. Its version vector is then needed to tell which are
   * deleted.
   */
  #mayHaveElements(recordKey: RecordKey): boolean {
    return !recordKey.isElement && this.#deps.replica.rows.mayHoldElements(recordKey);
  }

  /** False if the action requires a dead record and the local record is still live. */
  #isEligible(action: PurgeAction, row: Buffer): boolean {
    return !deadRecordActions.includes(action) || this.#isDead(row);
  }

  /** Uses the local clock, so that a node never purges a value that it still serves. */
  #isDead(row: Buffer): boolean {
    return isDeadRow(row, expiryTimeMs(this.#deps.system.clock));
  }

  /** Applies `inspect` to the stored row. Returns undefined if the row is missing or corrupt. */
  async #read<T>(recordKey: RecordKey, inspect: (row: Buffer) => T): Promise<T | undefined> {
    try {
      return await this.#deps.replica.rows.read(recordKey, (row) => row && inspect(row));
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
      return undefined;
    }
  }

  /** Returns the hash of a record, excluding flushed siblings. */
  hashRow(recordKey: RecordKey, row: Buffer): Hash64 {
    const { replica, trees } = this.#deps;
    return trees.hashOf(recordKey.storageKey, row, replica.flushed.of(recordKey.db));
  }

  #handle<T>(
    kind: number,
    decode: (body: Buffer) => ReaperRequest<T>,
    run: (entries: readonly T[]) => Promise<Buffer>,
  ): void {
    const { transport, ring } = this.#deps;
    const handler: PeerRequestHandler = ({ body }) => {
      const { version, entries } = decode(body);
      if (!ring.isLayoutStable || version !== ring.version) {
        throw new RedisError('ERR the ring layout is changing or differs on this node');
      }
      return run(entries);
    };
    transport.handle(kind, handler);
  }
}

function falseIfCorrupt(error: unknown): false {
  if (error instanceof StoreError && error.code === 'corrupt') return false;
  throw error;
}
