/**
 * How a ring forgets what is deleted (rule: forgetting by agreement). A tombstone keeps older
 * copies of the value from coming back, so it may go only when there are none left anywhere:
 *
 *   confirm  every owner holds just this state, on its disk, and by its clock it is over. From now
 *            on no node can make an older one, but messages and hints with one may be under way.
 *   wait     until the last of those messages is too old to be taken, and whatever it may have led
 *            to as well.
 *   forget   if meanwhile no member has had a hint for the slot, or a record that it does not own:
 *            each owner drops the record, unless it has changed.
 *
 * A member that cannot be asked may hold anything, so nothing is forgotten while one is away. A
 * node that is leaving counts as a member until it has left, and then its last messages are waited
 * for. Time alone proves nothing. If an owner misses the last step, anti-entropy brings the
 * tombstone back to the others, and it begins anew.
 *
 * Version vectors grow by an actor with every restart of a node that writes the key. Actors that
 * have no value left in the record are forgotten in the same three steps, and never otherwise:
 * pruning by size or age brings siblings back for ever (riak_core #613). The owners agree on these
 * actors and not on the record, which clients may be writing all the time.
 *
 * A value that was the first of its key and has expired needs no time to wait: all that its record
 * has seen is that value, so there is no older one that could come back. Caches and sessions are
 * full of these, and they are forgotten while they are still in memory. Only a hint may know of a
 * write that was acknowledged before it and has never reached the owners.
 *
 * The elements of a collection whose time is over go before its key. So that none of them comes
 * back with the next life of the key, the owners first agree that the key covers them.
 *
 * The first owner of a partition does this for its records. A node that is alone forgets them by
 * itself (storage/replica/sweeper.ts).
 */

import type { Timer } from '../../base/runtime/ports.ts';
import { mayPass, type PeerId } from '../../cluster/transport/transport.ts';
import { SlotSet, slotSetBytes } from '../../model/ring/slot-set.ts';
import { type Agenda, parseAgendaKey } from '../../storage/engine/keys.ts';
import { type Place, placeOfStorageKey } from '../../storage/records/place.ts';
import { attend } from '../../storage/replica/attend.ts';
import { DueRows } from '../../storage/replica/due-rows.ts';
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

/** Records that all owners of their slots have confirmed, and these are the same for all. */
interface Batch {
  readonly owners: readonly PeerId[];
  /** Tells the owners to forget them; it takes a tenth of the memory that the records would. */
  readonly message: Buffer;
  readonly confirmedAtMs: number;
  /** Its records lie near each other in the storage. */
  readonly isSorted: boolean;
}

/** Records that all their owners have confirmed, and that need no time to wait. */
interface Brief {
  readonly owners: readonly PeerId[];
  readonly entries: readonly Condemned[];
  readonly confirmedAtMs: number;
}

/** Records whose owners are asked when there are enough of them. */
interface Group {
  readonly owners: readonly PeerId[];
  readonly areBrief: boolean;
  readonly entries: Condemned[];
}

/** A record that is due. `agendaKey`: the row of the agenda that says so, if it is looked up. */
interface Due {
  readonly agendaKey?: Buffer;
  readonly place: Place;
}

const lookMs = 5000;
/** By then most deletes have reached all owners, and most clocks agree that a value has expired. */
const settledMs = 3000;
const crowdedAtOnce = 500;
/** An actor that has not written for so long may be gone. */
const crowdedMs = 10_000;
const sortedAtOnce = 16;
/**
 * Messages that are on their way together. Nodes that are busy seldom grant a slice of work, but
 * each slice takes several messages.
 */
const askedAtOnce = 8;
/** The memory for messages that wait; while they take more, no further records are confirmed. */
const waitingBytesMax = 64 * 1024 * 1024;

export class Reaper {
  readonly #ports: ReaperPorts;
  readonly #service: ReaperService;
  readonly #owners: Owners;
  #waiting = new Set<Batch>();
  #brief: Brief[] = [];
  /** From the agendas, or due again; the records are read when there are enough of them. */
  #toRead: Due[] = [];
  /** By the names of the owners, and whether they are brief. */
  #found = new Map<string, Group>();
  #due: ReadonlyMap<Agenda, DueRows> = new Map();
  /** The version of the layout by which all of this was asked. */
  #version = -1;
  /** All that might have had something then. */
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

  /** Settles when nothing is under way; calls to other nodes end with the links. */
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
      // What a node has not answered last time.
      await this.#confirm([], 1);
      const untilMs = system.clock.wallMs() - settledMs;
      for (const due of this.#due.values()) {
        await due.each(untilMs, (agendaKeys) => this.#condemn(agendaKeys));
      }
      await this.#findDead();
      await this.#confirm(await this.#crowded(), 1);
      await this.#forgetBrief();
      await this.#forgetRipe();
    } catch (error) {
      if (!mayPass(error)) throw error;
      system.log.debug('reaping put off', { reason: error.message });
    }
  }

  /** By then what was condemned has gone, or an owner did not agree. */
  get #lapMs(): number {
    return this.#ports.waitMs + 2 * lookMs;
  }

  /** What was said in another layout, or before a node left, is void. */
  #begin(): void {
    const { replica, ring, store } = this.#ports;
    this.#version = ring.version;
    this.#holders = ring.holders.join();
    this.#waiting = new Set();
    this.#brief = [];
    this.#toRead = [];
    this.#found = new Map();
    replica.crowded.putBack();
    const agendas = ['expired', 'deleted'] as const;
    this.#due = new Map(agendas.map((name) => [name, new DueRows(store, name, this.#lapMs)]));
  }

  /** A page of an agenda. False: there is no room for more. Each record has one first owner. */
  async #condemn(agendaKeys: readonly Buffer[]): Promise<boolean> {
    const { ring } = this.#ports;
    for (const agendaKey of agendaKeys) {
      const place = placeOfStorageKey(parseAgendaKey(agendaKey).dataKey);
      if (ring.ownersOf(place.slot)[0] === ring.self) this.#toRead.push({ agendaKey, place });
    }
    if (this.#toRead.length >= askedAtOnce * entriesMax) await this.#findDead();
    if (this.#brief.length >= askedAtOnce) await this.#forgetBrief();
    let waitingBytes = 0;
    for (const { message } of this.#waiting) waitingBytes += message.length;
    return !this.#stopped && waitingBytes < waitingBytesMax;
  }

  /** Reads the records that are due, and asks their owners. */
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
    // The record may have come alive again, or the row may be left over.
    if (dead === undefined && agendaKey !== undefined) {
      await attend(replica, store, agendaKey, () => 'keep');
    }
    return dead;
  }

  /** Records whose version vectors are long, with the actors that may go. */
  async #crowded(): Promise<readonly Found[]> {
    const { ring, replica } = this.#ports;
    if (!ring.canTrim) return [];
    const records = replica.crowded.take(crowdedAtOnce, crowdedMs, this.#lapMs);
    const own = records.filter(({ place }) => ring.ownersOf(place.slot)[0] === ring.self);
    const found = await Promise.all(own.map(({ place, vv }) => this.#service.findPast(place, vv)));
    return found.filter((one) => one !== undefined);
  }

  /**
   * Asks all owners of records whose first owner this node is, as soon as `least` have the same.
   * While clients are busy a slice of work is seldom granted, and then records must not die faster
   * than they are forgotten. So each slice, here and at the other owners, gets a whole message.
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

  /** Forgets what need not wait. Where a hint may know more, it waits like others. */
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
   * Forgets the records that have waited long enough. Where something was under way lately they
   * wait on; the agreement of the owners still holds.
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

  /** Records in these slots wait on. False: the agreement is void. */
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
    // Their keys can go next.
    for (const { deed, place } of still) if (deed === 'end') this.#toRead.push({ place });
    return true;
  }

  /** Puts others in the place of these batches, each with records that lie near each other. */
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

  /** Where any member has something, or has had it lately, that its owners may not know. */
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
 * Records that died together lie all over the storage. Read in its order, those of one table are
 * read together, and the engine opens it once (storage/engine/level/level-storage.ts).
 */
function inStoredOrder(a: { readonly place: Place }, b: { readonly place: Place }): number {
  return Buffer.compare(a.place.storageKey, b.place.storageKey);
}

/** Fails once all have settled. */
async function allOf(work: readonly Promise<void>[]): Promise<void> {
  for (const outcome of await Promise.allSettled(work)) {
    if (outcome.status === 'rejected') throw outcome.reason;
  }
}

/** Batches of the same owners, as many as are sorted together. */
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
