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
 * without it (storage/replica/sweeper.ts).
 */

import type { Timer } from '../../base/runtime/ports.ts';
import { isTransientError, type PeerId } from '../../cluster/transport/transport.ts';
import { SlotSet, slotSetBytes } from '../../model/ring/slot-set.ts';
import { type CleanupIndexKind, parseCleanupIndexKey } from '../../storage/engine/keys.ts';
import { parseRecordKey, type RecordKey } from '../../storage/records/place.ts';
import { processCleanupEntry } from '../../storage/replica/attend.ts';
import { CleanupIndexReader } from '../../storage/replica/due-rows.ts';
import type { Owners } from './owners.ts';
import { syncKinds } from './peer-kinds.ts';
import type { ReaperPorts } from './reaper-ports.ts';
import type { Found, ReaperService } from './reaper-service.ts';
import {
  type Condemned,
  decodeCondemned,
  encodeCondemned,
  entriesMax,
} from './reaping-messages.ts';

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
interface Brief {
  readonly owners: readonly PeerId[];
  readonly entries: readonly Condemned[];
  readonly confirmedAtMs: number;
}

/** Purge candidates with the same owners, accumulated until they fill a confirm request. */
interface Group {
  readonly owners: readonly PeerId[];
  readonly areBrief: boolean;
  readonly entries: Condemned[];
}

/** A record due for cleanup. `indexKey` is its row in the cleanup index, if it was found there. */
interface Due {
  readonly agendaKey?: Buffer;
  readonly place: RecordKey;
}

const lookMs = 5000;
/** After this delay most deletes have reached all owners, and most clocks agree on an expiry. */
const settledMs = 3000;
const crowdedAtOnce = 500;
/** An actor that has not written for this long may be trimmed from a version vector. */
const crowdedMs = 10_000;
const sortedAtOnce = 16;
/**
 * Maximum number of confirm requests in flight. A busy node rarely grants a background time slice,
 * but each slice handles several requests.
 */
const askedAtOnce = 8;
/**
 * Memory limit for batches in their grace period. No more records are confirmed while it is
 * exceeded.
 */
const waitingBytesMax = 64 * 1024 * 1024;

export class Reaper {
  readonly #ports: ReaperPorts;
  readonly #service: ReaperService;
  readonly #owners: Owners;
  #waiting = new Set<Batch>();
  #brief: Brief[] = [];
  /**
   * Due records, from the cleanup indexes or requeued. They are read once enough have accumulated.
   */
  #toRead: Due[] = [];
  /** Keyed by the owner ids and by whether the records skip the grace period. */
  #found = new Map<string, Group>();
  #due: ReadonlyMap<CleanupIndexKind, CleanupIndexReader> = new Map();
  /** The layout version for which the pending confirmations are valid. */
  #version = -1;
  /** The nodes that could hold data when the confirmations were collected, as a list of ids. */
  #holders = '';
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;
  #stopped = false;

  constructor(ports: ReaperPorts, service: ReaperService, owners: Owners) {
    this.#ports = ports;
    this.#service = service;
    this.#owners = owners;
  }

  start(): void {
    this.#timer = this.#ports.system.timers.every(lookMs, () => {
      if (this.#stopped || this.#running !== undefined) return;
      this.#running = this.#round().finally(() => {
        this.#running = undefined;
      });
    });
  }

  /**
   * Resolves when the current round has ended. Outstanding peer calls fail when the links close.
   */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#timer?.cancel();
    await this.#running;
  }

  async #round(): Promise<void> {
    const { ring, system } = this.#ports;
    if (!ring.isWhole || ring.holders.length === 1) return;
    if (ring.version !== this.#version || ring.holders.join() !== this.#holders) this.#begin();
    try {
      // Retry the confirm requests that failed in the previous round.
      await this.#confirm([], 1);
      const untilMs = system.clock.wallMs() - settledMs;
      for (const due of this.#due.values()) {
        await due.forEachDue(untilMs, (agendaKeys) => this.#condemn(agendaKeys));
      }
      await this.#findDead();
      await this.#confirm(await this.#crowded(), 1);
      await this.#forgetBrief();
      await this.#forgetRipe();
    } catch (error) {
      if (!isTransientError(error)) throw error;
      system.log.debug('tombstone purge postponed', { reason: error.message });
    }
  }

  /**
   * Delay before a candidate is revisited. By then it has been purged, unless an owner disagreed.
   */
  get #lapMs(): number {
    return this.#ports.waitMs + 2 * lookMs;
  }

  /** Discards all confirmations, which become invalid when the layout changes or a node leaves. */
  #begin(): void {
    const { replica, ring, store } = this.#ports;
    this.#version = ring.version;
    this.#holders = ring.holders.join();
    this.#waiting = new Set();
    this.#brief = [];
    this.#toRead = [];
    this.#found = new Map();
    replica.pruneCandidates.requeue();
    const agendas = ['expired', 'deleted'] as const;
    this.#due = new Map(
      agendas.map((name) => [name, new CleanupIndexReader(store, name, this.#lapMs)]),
    );
  }

  /**
   * Processes a page of a cleanup index, selecting the records for which this node is the preferred
   * coordinator. Returns false if the reaper has stopped or reached its memory limit.
   */
  async #condemn(agendaKeys: readonly Buffer[]): Promise<boolean> {
    const { ring } = this.#ports;
    for (const agendaKey of agendaKeys) {
      const place = parseRecordKey(parseCleanupIndexKey(agendaKey).dataKey);
      if (ring.ownersOf(place.slot)[0] === ring.self) this.#toRead.push({ agendaKey, place });
    }
    if (this.#toRead.length >= askedAtOnce * entriesMax) await this.#findDead();
    if (this.#brief.length >= askedAtOnce) await this.#forgetBrief();
    let waitingBytes = 0;
    for (const { message } of this.#waiting) waitingBytes += message.length;
    return !this.#stopped && waitingBytes < waitingBytesMax;
  }

  /** Reads the due records and asks their owners to confirm the dead ones. */
  async #findDead(): Promise<void> {
    const due = this.#toRead.splice(0).sort(inStoredOrder);
    const found: Found[] = [];
    for (let at = 0; at < due.length; at += entriesMax) {
      await this.#service.mayRead();
      const some = due.slice(at, at + entriesMax);
      const dead = this.#service.timed(() => some.map((one) => this.#deadOf(one)));
      for (const one of await Promise.all(dead)) if (one !== undefined) found.push(one);
    }
    await this.#confirm(found, entriesMax);
  }

  async #deadOf({ agendaKey, place }: Due): Promise<Found | undefined> {
    const { replica, store } = this.#ports;
    const dead = await this.#service.findDead(place);
    // The key may have been written again, or the index row may be stale.
    if (dead === undefined && agendaKey !== undefined) {
      await processCleanupEntry(replica, store, agendaKey, () => 'keep');
    }
    return dead;
  }

  /** Returns records with long version vectors, along with the actors that can be trimmed. */
  async #crowded(): Promise<readonly Found[]> {
    const { ring, replica } = this.#ports;
    if (!ring.canTrim) return [];
    const records = replica.pruneCandidates.take(crowdedAtOnce, crowdedMs, this.#lapMs);
    const own = records.filter(
      ({ recordKey: place }) => ring.ownersOf(place.slot)[0] === ring.self,
    );
    const found = await Promise.all(
      own.map(({ recordKey: place, vv }) => this.#service.findPast(place, vv)),
    );
    return found.filter((one) => one !== undefined);
  }

  /**
   * Groups `entries` by owner set and requests confirmation for each group of at least
   * `minBatchSize`. Time slices are rare under client load, so each slice, here and on the other
   * owners, must process a full message for purging to keep up with deletes.
   */
  async #confirm(entries: readonly Found[], least: number): Promise<void> {
    for (const entry of entries) this.#groupOf(entry).entries.push(entry);
    const asked: Promise<void>[] = [];
    for (const group of this.#found.values()) {
      while (group.entries.length >= least) {
        const some = group.entries.splice(0, entriesMax).sort(inStoredOrder);
        asked.push(this.#ask(group, some));
        if (asked.length === askedAtOnce) await allOf(asked.splice(0));
      }
    }
    await allOf(asked);
  }

  async #ask({ owners, areBrief, entries }: Group, some: readonly Condemned[]): Promise<void> {
    const { ring, system } = this.#ports;
    try {
      const agreed = await this.#owners.agreed(owners, some);
      if (ring.version !== this.#version || agreed.length === 0) return;
      const confirmedAtMs = system.clock.monotonicMs();
      if (areBrief) this.#brief.push({ owners, entries: agreed, confirmedAtMs });
      else this.#wait({ owners, confirmedAtMs, isSorted: false }, agreed);
    } catch (error) {
      entries.push(...some);
      throw error;
    }
  }

  #groupOf({ place, hasNoPast, deed }: Found): Group {
    const { ring } = this.#ports;
    const owners = ring.ownersOf(place.slot).toSorted();
    const areBrief = (hasNoPast || deed === 'end') && ring.canTellStrays;
    const name = `${owners.join()} ${areBrief}`;
    const known = this.#found.get(name);
    if (known !== undefined) return known;
    const group = { owners, areBrief, entries: [] };
    this.#found.set(name, group);
    return group;
  }

  #wait(batch: Omit<Batch, 'message'>, entries: readonly Condemned[]): void {
    this.#waiting.add({ ...batch, message: encodeCondemned(this.#version, entries) });
  }

  /**
   * Purges the records that need no grace period. Records in slots with hints wait like any other.
   */
  async #forgetBrief(): Promise<void> {
    if (this.#brief.length === 0) return;
    const strays = await this.#slotsOf(syncKinds.strays, () => this.#service.strays());
    await allOf(
      this.#brief.splice(0).map(async ({ entries, ...batch }) => {
        await this.#forget({ ...batch, isSorted: false }, entries, strays);
      }),
    );
  }

  /**
   * Purges the records whose grace period has ended. Records in slots with recent hints or unowned
   * records keep waiting, and their confirmation stays valid.
   */
  async #forgetRipe(): Promise<void> {
    const { system } = this.#ports;
    const ripeMs = system.clock.monotonicMs() - this.#ports.waitMs;
    const ripe = [...this.#waiting].filter(({ confirmedAtMs }) => confirmedAtMs <= ripeMs);
    if (ripe.length === 0) return;
    const noisy = await this.#slotsOf(syncKinds.stillness, () => this.#service.noisySlots());
    for (const batch of this.#sorted(ripe)) {
      this.#waiting.delete(batch);
      const { entries } = decodeCondemned(batch.message);
      if (!(await this.#forget(batch, entries, noisy))) return;
    }
  }

  /**
   * Purges `entries`, requeuing any that are in `blockedSlots`. Returns false if the layout has
   * changed or the reaper has stopped.
   */
  async #forget(
    batch: Omit<Batch, 'message'>,
    entries: readonly Condemned[],
    noisy: SlotSet,
  ): Promise<boolean> {
    if (this.#ports.ring.version !== this.#version || this.#stopped) return false;
    const still = entries.filter(({ place }) => !noisy.has(place.slot));
    const others = entries.filter(({ place }) => noisy.has(place.slot));
    if (others.length > 0) this.#wait(batch, others);
    const here = (): Promise<Buffer> => this.#service.forget(still);
    if (still.length > 0) await this.#owners.askAll(batch.owners, syncKinds.forget, still, here);
    // The elements are now covered, so their keys can be purged next.
    for (const { deed, place } of still) if (deed === 'end') this.#toRead.push({ place });
    return true;
  }

  /** Regroups waiting batches so that each contains records that are close together in storage. */
  #sorted(batches: readonly Batch[]): readonly Batch[] {
    const sorted = batches.filter(({ isSorted }) => isSorted);
    for (const some of alike(batches.filter((batch) => !batch.isSorted))) {
      const [{ owners, confirmedAtMs }] = some;
      const entries = some.flatMap(({ message }) => decodeCondemned(message).entries);
      entries.sort(inStoredOrder);
      for (const batch of some) this.#waiting.delete(batch);
      for (let at = 0; at < entries.length; at += entriesMax) {
        const message = encodeCondemned(this.#version, entries.slice(at, at + entriesMax));
        const batch = { owners, message, confirmedAtMs, isSorted: true };
        this.#waiting.add(batch);
        sorted.push(batch);
      }
    }
    return sorted;
  }

  /**
   * Queries all nodes and returns the slots in which any of them reports hints or unowned records.
   */
  async #slotsOf(kind: number, here: () => Promise<Buffer>): Promise<SlotSet> {
    const { holders } = this.#ports.ring;
    const answers = await this.#owners.askAll(holders, kind, [], here);
    const noisy = Buffer.alloc(slotSetBytes);
    for (const answer of answers) {
      for (const [at, byte] of answer.entries()) noisy[at] = (noisy[at] ?? 0) | byte;
    }
    return new SlotSet(noisy);
  }
}

/**
 * Records deleted at the same time are scattered across storage. Reading them in key order lets
 * LevelDB open each table only once (storage/engine/level/level-storage.ts).
 */
function inStoredOrder(a: { readonly place: RecordKey }, b: { readonly place: RecordKey }): number {
  return Buffer.compare(a.place.storageKey, b.place.storageKey);
}

/** Waits for all promises to settle, then throws the first error, if any. */
async function allOf(work: readonly Promise<void>[]): Promise<void> {
  for (const outcome of await Promise.allSettled(work)) {
    if (outcome.status === 'rejected') throw outcome.reason;
  }
}

/** Groups batches by owner set, with at most `batchesPerSort` in a group. */
function alike(batches: readonly Batch[]): readonly (readonly [Batch, ...Batch[]])[] {
  const groups: [Batch, ...Batch[]][] = [];
  const open = new Map<string, [Batch, ...Batch[]]>();
  for (const batch of batches) {
    const name = batch.owners.join();
    const group = open.get(name);
    if (group !== undefined && group.length < sortedAtOnce) group.push(batch);
    else {
      const begun: [Batch, ...Batch[]] = [batch];
      open.set(name, begun);
      groups.push(begun);
    }
  }
  return groups;
}
