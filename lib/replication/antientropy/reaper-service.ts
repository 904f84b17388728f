/** The responder side of the tombstone purge protocol (reaper.ts). */
import { emptyBytes } from '../../base/bytes.ts';
import { RedisError, StoreError } from '../../base/errors.ts';
import type { Hash64 } from '../../base/keyed-hash.ts';
import { hash64Equals } from '../../base/keyed-hash.ts';
import { noop } from '../../base/later.ts';
import type { PeerRequestHandler } from '../../cluster/transport/transport.ts';
import { prunableDots } from '../../model/causal/record.ts';
import {
  commonDots,
  emptyVersionVector,
  joinVectors,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import { activeSnapshotsInRow, storedCollectionKind } from '../../storage/records/head-row.ts';
import { supersedes } from '../../storage/records/incoming.ts';
import type { RecordKey } from '../../storage/records/place.ts';
import {
  isDeadRow,
  isSoleExpiringWrite,
  readRecord,
  versionVectorIn,
} from '../../storage/records/stored-record.ts';
import { deletedRecordsCounter, expiredRecordsCounter } from '../../storage/records/tallies.ts';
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

/** Each message takes about 5 ms to process. */
const messagesPerSlice = 3;
/** After a time slice, the reaper pauses for this multiple of the slice's duration. */
const restShareUsual = 3;
/** Up to this many dead records do not count as a backlog. */
const deadUsual = 20_000;
/** Caps the measured duration of a slice. A longer slice was delayed by something else. */
const workMsMax = 50;

export interface Found extends Condemned {
  /** True if the record holds a single expired write that superseded nothing (`isSoleExpiringWrite`). */
  readonly hasNoPast: boolean;
}

export class ReaperService {
  readonly #ports: ReaperPorts;
  readonly #startedAtMs: number;
  /** Number of records purged on this node since startup. */
  reaped = 0;
  /** The upcoming time slice, which further messages can still join. */
  #next: { readonly begins: Promise<void>; messages: number } | undefined;
  /** The most recently requested time slice. */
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

  /**
   * Returns a purge candidate for the local record, or undefined if it is missing or cannot be
   * purged.
   */
  async findDead(place: RecordKey): Promise<Found | undefined> {
    const dead = await this.#read(place, (row) => {
      if (!this.#isDead(row)) return undefined;
      const { low, high } = this.hashRow(place, row);
      // Records hidden by a flush are removed without consulting the other owners.
      if ((low | high) === 0) return undefined;
      const hasNoPast = isSoleExpiringWrite(row);
      const found: Found = { low, high, deed: 'reap', place, seen: undefined, hasNoPast };
      const ended = storedCollectionKind(row) === 0 ? undefined : versionVectorIn(row);
      return { found, ended, fills: activeSnapshotsInRow(row) };
    });
    if (dead === undefined) return undefined;
    const { found, ended, fills } = dead;
    const seen =
      ended === undefined
        ? emptyVersionVector
        : joinVectors(fills, await this.#ports.seenBelow(place));
    if (ended !== undefined && joinVectors(ended, seen) !== ended) {
      return { ...found, deed: 'end', seen, hasNoPast: false };
    }
    return (await this.#ports.isEmpty(place)) ? found : undefined;
  }

  /**
   * Finds actors to trim from a record's version vector: actors that have no sibling left and have
   * not written since the vector was `before`.
   */
  async findPast(place: RecordKey, before: VersionVector): Promise<Found | undefined> {
    if (this.#remembersElements(place)) return undefined;
    return this.#read(place, (row) => {
      const seen = commonDots(prunableDots(readRecord(row)), before);
      const found: Found = { low: 0, high: 0, deed: 'trim', place, seen, hasNoPast: false };
      return seen.length === 0 ? undefined : found;
    });
  }

  /**
   * Returns one byte per entry: 1 if this node holds exactly that state (for `leave`, a newer state
   * also counts). The state is synced to disk before the promise resolves.
   */
  async confirm(entries: readonly Condemned[]): Promise<Buffer> {
    await this.#slice();
    const held = await Promise.all(this.timed(() => entries.map((entry) => this.#holds(entry))));
    await this.#ports.store.sync();
    return Buffer.from(held.map((isHeld) => (isHeld ? 1 : 0)));
  }

  /** Returns one byte per leaf: 1 if the local hash matches. Syncs to disk before resolving. */
  async confirmLeaves(leaves: readonly LeafHash[]): Promise<Buffer> {
    const { trees, store } = this.#ports;
    const isSo = (hash: LeafHash): boolean => hash64Equals(trees.leaf(hash.leaf), hash);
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
        hash64Equals(this.hashRow(place, row), entry) && this.#mayGo(deed, row);
      if (deed === 'trim')
        await replica.maintenance.pruneActors(place, seen ?? emptyVersionVector, waitMs);
      else if (deed === 'prune') await replica.maintenance.prune(place, isStill);
      else if (deed === 'end')
        await replica.maintenance.cover(place, seen ?? emptyVersionVector, isStill);
      // An element may have arrived since. Purging the tombstone that covers it would resurrect it.
      else if (this.#remembersElements(place) && !(await this.#ports.isEmpty(place))) return;
      else if (await replica.maintenance.drop(place, isStill)) this.reaped += 1;
    };
    await Promise.all(this.timed(() => entries.map(forgetOne)));
    return emptyBytes;
  }

  /**
   * Returns the slots that had hints or unowned records here during the grace period. Fails if the
   * node started within that period, because it cannot know what its previous process sent.
   */
  async noisySlots(): Promise<Buffer> {
    const { system, waitMs } = this.#ports;
    const sinceMs = system.clock.monotonicMs() - waitMs;
    if (this.#startedAtMs > sinceMs) throw new RedisError('ERR this node has just started');
    return this.#ports.noisySlots(sinceMs);
  }

  /** Returns the slots in which this node currently has a hint or a record that it does not own. */
  strays(): Promise<Buffer> {
    return this.#ports.noisySlots(this.#ports.system.clock.monotonicMs());
  }

  /**
   * Waits for a background time slice. Several messages share one, because every member may be
   * sending them and slices are rarely granted under client load.
   */
  #slice(): Promise<void> {
    if (this.#next === undefined || this.#next.messages === messagesPerSlice) {
      const next = { messages: 0, begins: this.#latest.then(() => this.#begin()) };
      this.#next = next;
      this.#latest = next.begins;
      next.begins.then(() => {
        if (this.#next === next) this.#next = undefined;
      }, noop);
    }
    this.#next.messages += 1;
    return this.#next.begins;
  }

  async #begin(): Promise<void> {
    await this.#rest();
    if (!this.#isBehind) await this.#ports.background.slice();
  }

  /** Resolves when the reaper may read its next batch of dead records. */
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
   * True if dead records outnumber live ones, which means that keys die faster than they are
   * purged. The reaper then stops waiting for idle time, or dead records would fill the disk. Its
   * share of the node's time equals the fraction of records that are dead.
   */
  get #isBehind(): boolean {
    return this.#dead > deadUsual && 2 * this.#dead > this.#ports.store.records;
  }

  get #dead(): number {
    const { store } = this.#ports;
    return store.counter(deletedRecordsCounter) + store.counter(expiredRecordsCounter);
  }

  get #restShare(): number {
    return this.#isBehind ? this.#ports.store.records / this.#dead - 1 : restShareUsual;
  }

  /** Runs `work` and extends the next pause in proportion to its duration. */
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
    const past = seen ?? emptyVersionVector;
    const holds = await this.#read(place, (row) => {
      if (deed === 'trim')
        return commonDots(prunableDots(readRecord(row)), past).length === past.length;
      if (hash64Equals(this.hashRow(place, row), entry)) return this.#mayGo(deed, row);
      return deed === 'leave' && supersedes(readRecord(row), past);
    });
    if (holds !== true) return false;
    if (deed === 'trim') return !this.#remembersElements(place);
    return deed !== 'reap' || this.#ports.isEmpty(place);
  }

  /**
   * True if the key may have element rows. Its version vector is then needed to tell which are
   * deleted.
   */
  #remembersElements(place: RecordKey): boolean {
    return !place.isElement && this.#ports.replica.rows.mayHoldElements(place);
  }

  /** False if the action requires a dead record and the local record is still live. */
  #mayGo(deed: Deed, row: Buffer): boolean {
    return !deedsOfDead.includes(deed) || this.#isDead(row);
  }

  /** Uses the local clock, so that a node never purges a value that it still serves. */
  #isDead(row: Buffer): boolean {
    return isDeadRow(row, this.#ports.system.clock.wallMs());
  }

  /** Applies `inspect` to the stored row. Returns undefined if the row is missing or corrupt. */
  async #read<T>(place: RecordKey, look: (row: Buffer) => T): Promise<T | undefined> {
    try {
      return await this.#ports.replica.rows.read(place, (row) => row && look(row));
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
      return undefined;
    }
  }

  /** Returns the hash of a record, excluding flushed siblings. */
  hashRow(place: RecordKey, row: Buffer): Hash64 {
    const { replica, trees } = this.#ports;
    return trees.hashOf(place.storageKey, row, replica.flushed.of(place.db));
  }

  #handle<T>(
    kind: number,
    decode: (body: Buffer) => Entries<T>,
    run: (entries: readonly T[]) => Promise<Buffer>,
  ): void {
    const { transport, refuse, ring } = this.#ports;
    const handler: PeerRequestHandler = ({ from, body }) => {
      refuse(from);
      const { version, entries } = decode(body);
      if (!ring.isAtRest || version !== ring.version) {
        throw new RedisError('ERR the ring layout is changing or differs on this node');
      }
      return run(entries);
    };
    transport.handle(kind, handler);
  }
}
