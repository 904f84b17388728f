/** The side of owners and members when records are forgotten (reaper.ts). */
import { emptyBytes } from '../../base/bytes.ts';
import { RedisError, StoreError } from '../../base/errors.ts';
import type { Hash64 } from '../../base/keyed-hash.ts';
import { isSame } from '../../base/keyed-hash.ts';
import { nothing } from '../../base/later.ts';
import type { Handler } from '../../cluster/transport/transport.ts';
import { pastOf } from '../../model/causal/record.ts';
import {
  common,
  join,
  nothingSeen,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import { collectionIn, fillsOf } from '../../storage/records/head-row.ts';
import { supersedes } from '../../storage/records/incoming.ts';
import type { Place } from '../../storage/records/place.ts';
import {
  isDead,
  isOnlyWrite,
  readRecord,
  versionVectorIn,
} from '../../storage/records/stored-record.ts';
import { tallyDeleted, tallyExpired } from '../../storage/records/tallies.ts';
import { syncKinds } from './peer-kinds.ts';
import type { ReaperPorts } from './reaper-ports.ts';
import {
  type Condemned,
  type Deed,
  decodeCondemned,
  decodeLeafHashes,
  deedsOfDead,
  type Entries,
  type LeafHash,
} from './reaping-messages.ts';

/** Each takes some 5 ms. */
const messagesPerSlice = 3;
/** After a slice, clients have the node to themselves for so many times as long as it took. */
const restShareUsual = 3;
/** Up to so many dead records are no burden. */
const deadUsual = 20_000;
/** What takes longer was held up by something else. */
const workMsMax = 50;

export interface Found extends Condemned {
  /** The record is that of one write that has expired, and has seen no other (`isOnlyWrite`). */
  readonly hasNoPast: boolean;
}

export class ReaperService {
  readonly #ports: ReaperPorts;
  readonly #startedAtMs: number;
  /** The number of records forgotten here since the start. */
  reaped = 0;
  /** The slice that messages are waiting for. */
  #next: { readonly begins: Promise<void>; messages: number } | undefined;
  /** The latest slice that was asked for. */
  #latest: Promise<void> = Promise.resolve();
  #restUntilMs = 0;

  constructor(ports: ReaperPorts) {
    this.#ports = ports;
    this.#startedAtMs = ports.system.clock.monotonicMs();
  }

  start(): void {
    this.#handle(syncKinds.confirm, decodeCondemned, (entries) => this.confirm(entries));
    this.#handle(syncKinds.forget, decodeCondemned, (entries) => this.forget(entries));
    this.#handle(syncKinds.stillness, decodeCondemned, () => this.noisySlots());
    this.#handle(syncKinds.strays, decodeCondemned, () => this.strays());
    this.#handle(syncKinds.confirmLeaves, decodeLeafHashes, (leaves) => this.confirmLeaves(leaves));
  }

  /** A record that is dead, in its state here. undefined: it is not, or nothing is there. */
  async findDead(place: Place): Promise<Found | undefined> {
    const dead = await this.#read(place, (row) => {
      if (!this.#isDead(row)) return undefined;
      const { low, high } = this.hashRow(place, row);
      // Records that a flush has hidden are removed without agreement.
      if ((low | high) === 0) return undefined;
      const hasNoPast = isOnlyWrite(row);
      const found: Found = { low, high, deed: 'reap', place, seen: undefined, hasNoPast };
      const ended = collectionIn(row) === 0 ? undefined : versionVectorIn(row);
      return { found, ended, fills: fillsOf(row) };
    });
    if (dead === undefined) return undefined;
    const { found, ended, fills } = dead;
    const seen =
      ended === undefined ? nothingSeen : join(fills, await this.#ports.seenBelow(place));
    if (ended !== undefined && join(ended, seen) !== ended) {
      return { ...found, deed: 'end', seen, hasNoPast: false };
    }
    return (await this.#ports.isEmpty(place)) ? found : undefined;
  }

  /** The actors of a record's past that have not written it since its vector was `before`. */
  async findPast(place: Place, before: VersionVector): Promise<Found | undefined> {
    if (this.#remembersElements(place)) return undefined;
    return this.#read(place, (row) => {
      const seen = common(pastOf(readRecord(row)), before);
      const found: Found = { low: 0, high: 0, deed: 'trim', place, seen, hasNoPast: false };
      return seen.length === 0 ? undefined : found;
    });
  }

  /**
   * A byte for each entry: 1 if this node holds exactly this state, on its disk when this settles.
   * For `leave` a newer state counts too.
   */
  async confirm(entries: readonly Condemned[]): Promise<Buffer> {
    await this.#slice();
    const held = await Promise.all(this.timed(() => entries.map((entry) => this.#holds(entry))));
    await this.#ports.store.sync();
    return Buffer.from(held.map((isHeld) => (isHeld ? 1 : 0)));
  }

  /** A byte for each leaf: 1 if it is the same here, and on the disk when this settles. */
  async confirmLeaves(leaves: readonly LeafHash[]): Promise<Buffer> {
    const { trees, store } = this.#ports;
    const isSo = (hash: LeafHash): boolean => isSame(trees.leaf(hash.leaf), hash);
    const answer = Buffer.from(leaves.map((hash) => (trees.complete && isSo(hash) ? 1 : 0)));
    await store.sync();
    return answer;
  }

  async forget(entries: readonly Condemned[]): Promise<Buffer> {
    const { replica, waitMs } = this.#ports;
    await this.#slice();
    const forgetOne = async (entry: Condemned): Promise<void> => {
      const { place, deed, seen } = entry;
      const isStill = (row: Buffer): boolean =>
        isSame(this.hashRow(place, row), entry) && this.#mayGo(deed, row);
      if (deed === 'trim') await replica.upkeep.forgetPast(place, seen ?? nothingSeen, waitMs);
      else if (deed === 'prune') await replica.upkeep.prune(place, isStill);
      else if (deed === 'end') await replica.upkeep.cover(place, seen ?? nothingSeen, isStill);
      // An element may have come since: without its key, which covers it, it would live again.
      else if (this.#remembersElements(place) && !(await this.#ports.isEmpty(place))) return;
      else if (await replica.upkeep.drop(place, isStill)) this.reaped += 1;
    };
    await Promise.all(this.timed(() => entries.map(forgetOne)));
    return emptyBytes;
  }

  /**
   * Fails shortly after the start, because an earlier process of this node may have sent anything.
   */
  async noisySlots(): Promise<Buffer> {
    const { system, waitMs } = this.#ports;
    const sinceMs = system.clock.monotonicMs() - waitMs;
    if (this.#startedAtMs > sinceMs) throw new RedisError('ERR this node has just started');
    return this.#ports.noisySlots(sinceMs);
  }

  /** Where this node has a hint, or a record of other owners. */
  strays(): Promise<Buffer> {
    return this.#ports.noisySlots(this.#ports.system.clock.monotonicMs());
  }

  /**
   * Messages that wait have a slice together: each member may ask for one, and slices are seldom
   * granted while clients are busy.
   */
  #slice(): Promise<void> {
    if (this.#next === undefined || this.#next.messages === messagesPerSlice) {
      const next = { messages: 0, begins: this.#latest.then(() => this.#begin()) };
      this.#next = next;
      this.#latest = next.begins;
      next.begins.then(() => {
        if (this.#next === next) this.#next = undefined;
      }, nothing);
    }
    this.#next.messages += 1;
    return this.#next.begins;
  }

  async #begin(): Promise<void> {
    await this.#rest();
    if (!this.#isBehind) await this.#ports.background.slice();
  }

  /** Settles when this node may read what is dead. */
  async mayRead(): Promise<void> {
    if (this.#isBehind) await this.#rest();
    else await this.#ports.background.slice();
  }

  #rest(): Promise<void> {
    const { clock, timers } = this.#ports.system;
    const restMs = this.#restUntilMs - clock.monotonicMs();
    return new Promise((end) => (restMs > 0 ? timers.after(restMs, end) : timers.soon(end)));
  }

  /**
   * More records are dead than alive: keys come faster than they can be forgotten. Then forgetting
   * does not wait until clients leave it time, else what has gone would fill the disk. It shares
   * the node with them as dead and living records share the disk.
   */
  get #isBehind(): boolean {
    return this.#dead > deadUsual && 2 * this.#dead > this.#ports.store.records;
  }

  get #dead(): number {
    const { store } = this.#ports;
    return store.tally(tallyDeleted) + store.tally(tallyExpired);
  }

  get #restShare(): number {
    return this.#isBehind ? this.#ports.store.records / this.#dead - 1 : restShareUsual;
  }

  /** Runs a part of a slice, and notes how long it takes. */
  timed<T>(work: () => T): T {
    const { clock } = this.#ports.system;
    const startMs = clock.monotonicMs();
    const result = work();
    const endMs = clock.monotonicMs();
    const restMs = Math.min(endMs - startMs, workMsMax) * this.#restShare;
    this.#restUntilMs = Math.max(this.#restUntilMs, endMs) + restMs;
    return result;
  }

  async #holds(entry: Condemned): Promise<boolean> {
    const { place, deed, seen } = entry;
    const past = seen ?? nothingSeen;
    const holds = await this.#read(place, (row) => {
      if (deed === 'trim') return common(pastOf(readRecord(row)), past).length === past.length;
      if (isSame(this.hashRow(place, row), entry)) return this.#mayGo(deed, row);
      return deed === 'leave' && supersedes(readRecord(row), past);
    });
    if (holds !== true) return false;
    if (deed === 'trim') return !this.#remembersElements(place);
    return deed !== 'reap' || this.#ports.isEmpty(place);
  }

  /** The past of a key with elements says which of them are gone. */
  #remembersElements(place: Place): boolean {
    return !place.isElement && this.#ports.replica.rows.mayHoldElements(place);
  }

  /** False: the deed is for a record that is dead, and here it is not. */
  #mayGo(deed: Deed, row: Buffer): boolean {
    return !deedsOfDead.includes(deed) || this.#isDead(row);
  }

  /** By the clock of this node: one that still shows the value must not lose it. */
  #isDead(row: Buffer): boolean {
    return isDead(row, this.#ports.system.clock.wallMs());
  }

  /** undefined, too, if no readable record is stored. */
  async #read<T>(place: Place, look: (row: Buffer) => T): Promise<T | undefined> {
    try {
      return await this.#ports.replica.rows.read(place, (row) => row && look(row));
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
      return undefined;
    }
  }

  /** The hash of a record without flushed siblings. */
  hashRow(place: Place, row: Buffer): Hash64 {
    const { replica, trees } = this.#ports;
    return trees.hashOf(place.storageKey, row, replica.flushed.of(place.db));
  }

  #handle<T>(
    kind: number,
    decode: (body: Buffer) => Entries<T>,
    run: (entries: readonly T[]) => Promise<Buffer>,
  ): void {
    const { transport, refuse, ring } = this.#ports;
    const handler: Handler = ({ from, body }) => {
      refuse(from);
      const { version, entries } = decode(body);
      if (!ring.isAtRest || version !== ring.version) {
        throw new RedisError('ERR this node does not see a ring at rest');
      }
      return run(entries);
    };
    transport.handle(kind, handler);
  }
}
