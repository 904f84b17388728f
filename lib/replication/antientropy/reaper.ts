/**
 * Purges tombstones and expired records across the ring (rule: tombstone reaping). A
 * tombstone prevents older copies of a value from being resurrected, so it can be purged only when
 * no such copy exists anywhere. There are three steps:
 *
 * 1. Confirm. Every owner confirms that it has exactly this state on disk and that the record is
 *    dead by its own clock. No node can produce an older state after that, but messages and hints
 *    carrying one may still be in flight.
 * 2. Wait until those messages, and any that they triggered, are too old to be accepted.
 * 3. Purge. If no member held a hint or an unowned record in the slot during the wait, each owner
 *    drops the record unless it has changed.
 *
 * Elapsed time alone is not sufficient. An unreachable member could hold anything, so nothing is
 * purged while a member is down. A leaving node counts as a member until it has left, and the wait
 * then restarts to cover its last messages. If an owner misses step 3, anti-entropy copies the
 * tombstone back to the others and the protocol starts over.
 *
 * A version vector gains an actor whenever a node that writes the key restarts. Actors with no
 * sibling left in the record are trimmed by the same three steps and in no other way: pruning by
 * size or age resurrects siblings indefinitely (riak_core #613). Here the owners agree on the
 * actors rather than on the record, which clients may be updating constantly.
 *
 * An expired value that was the first write to its key skips the wait, because there is no older
 * value to resurrect. This is common for caches and sessions, and lets such records be purged while
 * they are still in memory. Hints must still be checked: one may hold an earlier acknowledged write
 * that never reached the owners.
 *
 * The elements of an expired collection are removed before its key. The owners first agree that the
 * key's version vector covers them, so that none reappears in the next generation of the key.
 *
 * The preferred coordinator of each partition drives the protocol. A single node purges records
 * without it (storage/replica/sweeper.ts), and uses it only for trimming. Among linked regions, only the
 * oldest one drives it, and each of the others takes part like one more owner.
 */

import { Worker } from '../../base/runtime/worker.ts';
import { isTransientError, type PeerId } from '../../cluster/transport/transport.ts';
import { SlotSet } from '../../model/ring/slot-set.ts';
import { type CleanupIndexKind, parseCleanupIndexKey } from '../../storage/engine/keys.ts';
import { parseRecordKey, type RecordKey } from '../../storage/records/record-key.ts';
import { processCleanupEntry } from '../../storage/replica/cleanup-entry.ts';
import { CleanupIndexReader } from '../../storage/replica/cleanup-index-reader.ts';
import { CounterFolder } from './counter-folder.ts';
import type { ReaperClient } from './reaper-client.ts';
import type { ReaperDeps } from './reaper-deps.ts';
import {
  decodePurgeEntries,
  encodePurgeEntries,
  maxPurgeEntries,
  type PurgeEntry,
} from './reaper-messages.ts';
import type { PurgeCandidate, ReaperService } from './reaper-service.ts';
import { StrandedTombstones } from './stranded-tombstones.ts';

/** Confirmed records that have the same owners and are waiting for the grace period to end. */
interface Batch {
  readonly owners: readonly PeerId[];
  /** The encoded purge request, which takes a tenth of the memory of the decoded entries. */
  readonly message: Buffer;
  readonly confirmedAtMs: number;
  /** True once the batch has been regrouped so that its records are close together in storage. */
  readonly isSorted: boolean;
}

/** Confirmed records that can be purged without a grace period. */
interface ImmediateBatch {
  readonly owners: readonly PeerId[];
  readonly entries: readonly PurgeEntry[];
  readonly confirmedAtMs: number;
}

/** Purge candidates with the same owners, accumulated until they fill a confirm request. */
interface CandidateGroup {
  readonly owners: readonly PeerId[];
  readonly skipsGrace: boolean;
  /** Maximum number of entries per confirm request. */
  readonly maxEntries: number;
  readonly entries: PurgeEntry[];
}

/** A record due for cleanup. `indexKey` is its row in the cleanup index, if it was found there. */
interface DueRecord {
  readonly indexKey?: Buffer;
  readonly recordKey: RecordKey;
}

const roundIntervalMs = 5000;
/** After this delay most deletes have reached all owners, and most clocks agree on an expiry. */
const minDeadAgeMs = 3000;
const trimsPerRound = 500;
/** An actor that has not written for this long may be trimmed from a version vector. */
const actorIdleMs = 10_000;
const batchesPerSort = 16;
/**
 * Maximum number of `unpack` entries per confirm request. The limit is low because an owner writes a row
 * for every element of a pack, and a pack has up to 128 elements.
 */
const maxUnpackEntries = 50;
/**
 * Maximum number of confirm requests in flight. A busy node rarely grants a background time slice,
 * but each slice handles several requests.
 */
const maxConcurrentConfirms = 8;
/**
 * Memory limit for batches in their grace period. No more records are confirmed while it is
 * exceeded.
 */
const maxWaitingBytes = 64 * 1024 * 1024;

export class Reaper {
  readonly #worker: Worker;
  readonly #deps: ReaperDeps;
  readonly #service: ReaperService;
  readonly #owners: ReaperClient;
  readonly #folder: CounterFolder;
  readonly #stranded: StrandedTombstones;
  #waiting = new Set<Batch>();
  #immediate: ImmediateBatch[] = [];
  /**
   * Due records, from the cleanup indexes or requeued. They are read once enough have accumulated.
   */
  #toRead: DueRecord[] = [];
  /** Keyed by the group's `owners`, `skipsGrace` and `maxEntries`. */
  #candidates = new Map<string, CandidateGroup>();
  #due: ReadonlyMap<CleanupIndexKind, CleanupIndexReader> = new Map();
  /** The layout version for which the pending confirmations are valid. */
  #version = -1;
  /** The nodes that could hold data when the confirmations were collected, as a list of ids. */
  #holders = '';

  constructor(deps: ReaperDeps, service: ReaperService, owners: ReaperClient) {
    this.#deps = deps;
    this.#worker = new Worker(deps.system, 'reaper', () => this.#round());
    this.#service = service;
    this.#owners = owners;
    this.#folder = new CounterFolder(deps, owners);
    this.#stranded = new StrandedTombstones(deps);
  }

  start(): void {
    this.#worker.runEvery(roundIntervalMs);
    this.#stranded.start();
  }

  /**
   * Resolves when the current round has ended. Outstanding peer calls fail when the links close.
   */
  async stop(): Promise<void> {
    await Promise.all([this.#worker.stop(), this.#stranded.stop()]);
  }

  async #round(): Promise<void> {
    const { ring, system } = this.#deps;
    if (!ring.isHealthy) return;
    if (this.#hasRingChanged()) this.#reset();
    try {
      // Retry the confirm requests that failed in the previous round.
      await this.#confirm([], 1);
      const untilMs = system.clock.wallMs() - minDeadAgeMs;
      for (const due of this.#due.values()) {
        await due.forEachDue(untilMs, (indexKeys) => this.#processIndexPage(indexKeys));
      }
      await this.#findDead();
      await this.#confirm(await this.#findTrimCandidates(), 1);
      await this.#purgeImmediate();
      await this.#purgeAfterGrace();
      await this.#folder.foldDue(() => this.#straySlots(true));
    } catch (error) {
      if (!isTransientError(error)) throw error;
      this.#worker.reportFailure(error.message);
      system.log.debug('tombstone purge postponed', { reason: error.message });
    }
  }

  /**
   * Delay before a candidate is revisited. By then it has been purged, unless an owner disagreed.
   */
  get #revisitMs(): number {
    return this.#deps.graceMs + 2 * roundIntervalMs;
  }

  #hasRingChanged(): boolean {
    const { ring } = this.#deps;
    return ring.version !== this.#version || ring.holders.join() !== this.#holders;
  }

  /** Discards all confirmations, which become invalid when the layout changes or a node leaves. */
  #reset(): void {
    const { replica, ring, store } = this.#deps;
    this.#version = ring.version;
    this.#holders = ring.holders.join();
    this.#waiting = new Set();
    this.#immediate = [];
    this.#toRead = [];
    this.#candidates = new Map();
    replica.pruneCandidates.requeue();
    const indexes = ring.isAlone ? [] : (['expired', 'deleted'] as const);
    this.#due = new Map(
      indexes.map((name) => [name, new CleanupIndexReader(store, name, this.#revisitMs)]),
    );
  }

  /**
   * Processes a page of a cleanup index, selecting the records for which this node is the preferred
   * coordinator. Returns false if the reaper has stopped or reached its memory limit.
   */
  async #processIndexPage(indexKeys: readonly Buffer[]): Promise<boolean> {
    const { ring } = this.#deps;
    for (const indexKey of indexKeys) {
      const recordKey = parseRecordKey(parseCleanupIndexKey(indexKey).dataKey);
      if (ring.ownersOf(recordKey.slot)[0] === ring.self)
        this.#toRead.push({ indexKey, recordKey });
    }
    if (this.#toRead.length >= maxConcurrentConfirms * maxPurgeEntries) await this.#findDead();
    if (this.#immediate.length >= maxConcurrentConfirms) await this.#purgeImmediate();
    let waitingBytes = 0;
    for (const { message } of this.#waiting) waitingBytes += message.length;
    return !this.#worker.isStopped && waitingBytes < maxWaitingBytes;
  }

  /** Reads the due records and asks their owners to confirm the dead ones. */
  async #findDead(): Promise<void> {
    const due = this.#toRead.splice(0).sort(compareStorageKeys);
    const found: PurgeCandidate[] = [];
    for (let at = 0; at < due.length; at += maxPurgeEntries) {
      await this.#service.waitForReadSlice();
      const subset = due.slice(at, at + maxPurgeEntries);
      const dead = this.#service.timed(() => subset.map((item) => this.#loadCandidate(item)));
      for (const item of await Promise.all(dead)) if (item !== undefined) found.push(item);
    }
    await this.#confirm(found, maxPurgeEntries);
  }

  async #loadCandidate({ indexKey, recordKey }: DueRecord): Promise<PurgeCandidate | undefined> {
    const { replica, store } = this.#deps;
    const dead = await this.#service.findDead(recordKey);
    // The key may have been written again, or the index row may be stale.
    if (dead === undefined && indexKey !== undefined) {
      await processCleanupEntry(replica, store, indexKey, () => 'keep');
    }
    return dead;
  }

  /** Returns records with long version vectors, along with the actors that can be trimmed. */
  async #findTrimCandidates(): Promise<readonly PurgeCandidate[]> {
    const { ring, replica } = this.#deps;
    const records = replica.pruneCandidates.take(trimsPerRound, actorIdleMs, this.#revisitMs);
    const own = records.filter(({ recordKey }) => ring.ownersOf(recordKey.slot)[0] === ring.self);
    const found = await Promise.all(
      own.map(({ recordKey, vv }) => this.#service.findStaleActors(recordKey, vv)),
    );
    for (const [at, record] of own.entries()) {
      if (record.isCounter) this.#folder.add(record.recordKey);
      // An owner may disagree, and no later write may come to queue the record again.
      if (found[at] !== undefined) record.nextVv ??= record.vv;
    }
    return found.filter((item) => item !== undefined);
  }

  /**
   * Groups `entries` by owner set and requests confirmation for each group of at least
   * `minBatchSize`. Time slices are rare under client load, so each slice, here and on the other
   * owners, must process a full message for purging to keep up with deletes.
   */
  async #confirm(entries: readonly PurgeCandidate[], minBatchSize: number): Promise<void> {
    for (const entry of entries) this.#groupOf(entry).entries.push(entry);
    const requests: Promise<void>[] = [];
    for (const group of this.#candidates.values()) {
      while (group.entries.length >= minBatchSize) {
        const subset = group.entries.splice(0, group.maxEntries).sort(compareStorageKeys);
        requests.push(this.#requestConfirmation(group, subset));
        if (requests.length === maxConcurrentConfirms) await awaitAll(requests.splice(0));
      }
    }
    await awaitAll(requests);
  }

  async #requestConfirmation(
    { owners, skipsGrace, entries }: CandidateGroup,
    subset: readonly PurgeEntry[],
  ): Promise<void> {
    const { ring, system } = this.#deps;
    try {
      const agreed = await this.#owners.agreed(owners, subset);
      if (ring.version !== this.#version || agreed.length === 0) return;
      const confirmedAtMs = system.clock.monotonicMs();
      if (skipsGrace) this.#immediate.push({ owners, entries: agreed, confirmedAtMs });
      else this.#enqueue({ owners, confirmedAtMs, isSorted: false }, agreed);
    } catch (error) {
      entries.push(...subset);
      throw error;
    }
  }

  #groupOf({ recordKey, hasNoHistory, action }: PurgeCandidate): CandidateGroup {
    const { ring } = this.#deps;
    const owners = ring.ownersOf(recordKey.slot).toSorted();
    const skipsGrace = hasNoHistory || action === 'end';
    const maxEntries = action === 'unpack' ? maxUnpackEntries : maxPurgeEntries;
    const name = `${owners.join()} ${skipsGrace} ${maxEntries}`;
    const existing = this.#candidates.get(name);
    if (existing !== undefined) return existing;
    const group = { owners, skipsGrace, maxEntries, entries: [] };
    this.#candidates.set(name, group);
    return group;
  }

  #enqueue(batch: Omit<Batch, 'message'>, entries: readonly PurgeEntry[]): void {
    this.#waiting.add({ ...batch, message: encodePurgeEntries(this.#version, entries) });
  }

  /**
   * Purges the records that need no grace period. Records in slots with hints wait like any other.
   */
  async #purgeImmediate(): Promise<void> {
    if (this.#immediate.length === 0) return;
    const strays = await this.#straySlots(false);
    await awaitAll(
      this.#immediate.splice(0).map(async ({ entries, ...batch }) => {
        await this.#purge({ ...batch, isSorted: false }, entries, strays);
      }),
    );
  }

  /**
   * Purges the records whose grace period has ended. Records in slots with recent hints or unowned
   * records keep waiting, and their confirmation stays valid.
   */
  async #purgeAfterGrace(): Promise<void> {
    const { graceMs, shared, system } = this.#deps;
    const cutoffMs = system.clock.monotonicMs() - graceMs;
    const eligible = [...this.#waiting].filter(({ confirmedAtMs }) => confirmedAtMs <= cutoffMs);
    if (eligible.length === 0) return;
    const confirmedUpToMs = (shared?.linkTimeMs() ?? 0) - graceMs;
    const blockedSlots = await this.#straySlots(true);
    shared?.onPurge(confirmedUpToMs);
    for (const batch of this.#sorted(eligible)) {
      this.#waiting.delete(batch);
      const { entries } = decodePurgeEntries(batch.message);
      if (!(await this.#purge(batch, entries, blockedSlots))) return;
    }
  }

  /**
   * Purges `entries`, requeuing any that are in `blockedSlots`. Returns false if the layout has
   * changed or the reaper has stopped.
   */
  async #purge(
    batch: Omit<Batch, 'message'>,
    entries: readonly PurgeEntry[],
    blockedSlots: SlotSet,
  ): Promise<boolean> {
    if (this.#hasRingChanged() || this.#worker.isStopped) return false;
    const purgeable = entries.filter(({ recordKey }) => !blockedSlots.has(recordKey.slot));
    const blocked = entries.filter(({ recordKey }) => blockedSlots.has(recordKey.slot));
    if (blocked.length > 0) this.#enqueue(batch, blocked);
    if (purgeable.length > 0) await this.#owners.purge(batch.owners, purgeable);
    // The elements are now covered, so their keys can be purged next.
    for (const { action, recordKey } of purgeable)
      if (action === 'end') this.#toRead.push({ recordKey });
    return true;
  }

  /** Regroups waiting batches so that each contains records that are close together in storage. */
  #sorted(batches: readonly Batch[]): readonly Batch[] {
    const sorted = batches.filter(({ isSorted }) => isSorted);
    for (const subset of groupByOwners(batches.filter((batch) => !batch.isSorted))) {
      const [{ owners, confirmedAtMs }] = subset;
      const entries = subset.flatMap(({ message }) => decodePurgeEntries(message).entries);
      entries.sort(compareStorageKeys);
      for (const batch of subset) this.#waiting.delete(batch);
      for (let at = 0; at < entries.length; at += maxPurgeEntries) {
        const message = encodePurgeEntries(this.#version, entries.slice(at, at + maxPurgeEntries));
        const batch = { owners, message, confirmedAtMs, isSorted: true };
        this.#waiting.add(batch);
        sorted.push(batch);
      }
    }
    return sorted;
  }

  async #straySlots(isRecent: boolean): Promise<SlotSet> {
    return new SlotSet(await this.#owners.straySlots(this.#deps.ring.holders, isRecent));
  }
}

/**
 * Records deleted at the same time are scattered across storage. Reading them in key order lets
 * LevelDB open each table only once (storage/engine/level/level-storage.ts).
 */
function compareStorageKeys(
  a: { readonly recordKey: RecordKey },
  b: { readonly recordKey: RecordKey },
): number {
  return Buffer.compare(a.recordKey.storageKey, b.recordKey.storageKey);
}

/** Waits for all promises to settle, then throws the first error, if any. */
async function awaitAll(work: readonly Promise<void>[]): Promise<void> {
  for (const outcome of await Promise.allSettled(work)) {
    if (outcome.status === 'rejected') throw outcome.reason;
  }
}

/** Groups batches by owner set, with at most `batchesPerSort` in a group. */
function groupByOwners(batches: readonly Batch[]): readonly (readonly [Batch, ...Batch[]])[] {
  const groups: [Batch, ...Batch[]][] = [];
  const open = new Map<string, [Batch, ...Batch[]]>();
  for (const batch of batches) {
    const name = batch.owners.join();
    const group = open.get(name);
    if (group !== undefined && group.length < batchesPerSort) group.push(batch);
    else {
      const newGroup: [Batch, ...Batch[]] = [batch];
      open.set(name, newGroup);
      groups.push(newGroup);
    }
  }
  return groups;
}
