/**
 * Takes a snapshot of the whole ring, and reads it (rule: ring snapshots).
 *
 * 1. Every member that is up flushes its write buffer. It then pauses its writes, and replies when
 *    those in progress have ended.
 * 2. Each of them keeps a view of its storage.
 * 3. They resume, and confirm that their pause has lasted until then.
 *
 * No transaction was in progress during step 2, so the union of the views has each one wholly or not at
 * all. A single node needs only step 2, because it stores each transaction in one batch.
 */

import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import { expiryTimeMs } from '../../base/runtime/expiry-time.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import { isTransientError, type Transport } from '../../cluster/transport/transport.ts';
import { slotCount } from '../../model/ring/slots.ts';
import { slotRange } from '../../storage/engine/keys.ts';
import { FlushTimestamps } from '../../storage/records/flush-timestamps.ts';
import { type MergedRow, mergeStreams, type PageReader } from './merged-rows.ts';
import {
  decodeMemberIds,
  decodeSnapshotInfo,
  decodeSnapshotPage,
  encodeSnapshotRequest,
  type SnapshotPage,
  type SnapshotRequest,
} from './snapshot-messages.ts';
import { maxPauseMs, type SnapshotService, snapshotLeaseMs } from './snapshot-service.ts';

/** A page may hold a value of 512 MB. */
const readTimeoutMs = 30_000;
const stepTimeoutMs = 5 * maxPauseMs;

export interface RingSnapshotDeps {
  readonly ring: RingView;
  readonly service: Pick<SnapshotService, 'handle'>;
  readonly system: System;
  readonly transport: Transport;
  isSingleNode(): boolean;
  /** How many owners of a partition together have all its acknowledged writes. */
  neededOwners(): number;
}

export class RingSnapshot {
  /** The time that decides which keys have expired. */
  takenAtMs = 0;
  flushed: FlushTimestamps = FlushTimestamps.none(0);
  readonly #deps: RingSnapshotDeps;
  readonly #id: number;
  readonly #members: readonly number[];
  /** The members whose views are still available, and their numbers of streams. */
  readonly #holders = new Map<number, number>();
  /** The owners of each slot when the snapshot was taken. */
  #owners: readonly (readonly number[])[] = [];
  #renewal: Timer | undefined;

  private constructor(deps: RingSnapshotDeps) {
    const { ring, system } = deps;
    this.#deps = deps;
    this.#id = system.random.u48();
    this.#members = [ring.self, ...ring.others.filter((member) => !ring.isDown(member))];
  }

  /** Makes one attempt. It fails with an error for which `isTransientError` is true. */
  static async take(deps: RingSnapshotDeps): Promise<RingSnapshot> {
    const snapshot = new RingSnapshot(deps);
    try {
      await snapshot.#take();
      return snapshot;
    } catch (error) {
      snapshot.release();
      throw error;
    }
  }

  /** True if enough owners of every partition are up for an attempt to succeed. */
  static isPossible({ ring, neededOwners }: RingSnapshotDeps): boolean {
    const needed = neededOwners();
    return ownersBySlot(ring).every((owners) => ring.countUp(owners) >= needed);
  }

  async #take(): Promise<void> {
    const { isSingleNode, ring, system } = this.#deps;
    const pauses = !isSingleNode();
    // Flush one member at a time, because a transaction is delayed by every busy member it involves.
    for (const member of pauses ? this.#members : [])
      await this.#call(member, 'flush').catch(ignoreTransient);
    const layout = ring.version;
    this.#owners = ownersBySlot(ring);
    if (pauses) await Promise.all(this.#members.map((member) => this.#call(member, 'pause')));
    this.takenAtMs = expiryTimeMs(system.clock);
    await Promise.all(this.#members.map((member) => this.#addHolder(member, layout)));
    if (pauses) await Promise.all(this.#members.map((member) => this.#resume(member)));
    this.#requireOwners(0);
    this.#renewal = system.timers.every(snapshotLeaseMs / 4, () => this.#notifyMembers('renew'));
  }

  /** A member that may not serve its data, such as one that is being rebuilt, is left out. */
  async #addHolder(member: number, layout: number): Promise<void> {
    const reply = await this.#call(member, 'take').catch(ignoreTransient);
    if (reply === undefined) return;
    const info = decodeSnapshotInfo(reply);
    if (info.layout !== layout) throw new RedisError('ERR the layout of the ring is changing');
    this.#holders.set(member, info.streams);
    this.flushed = this.flushed.join(info.flushed);
  }

  /** A member that this node cannot reach was not paused, and may have written through another one. */
  async #resume(member: number): Promise<void> {
    const { ring } = this.#deps;
    const paused = new Set(this.#members.map((one) => ring.idOf(one)));
    if (decodeMemberIds(await this.#call(member, 'resume')).some((id) => !paused.has(id)))
      throw new RedisError('ERR the members disagree about which of them are up');
  }

  /**
   * Yields the merged records of all slots from `fromSlot` on. It continues without a member that
   * fails, as long as enough owners remain.
   */
  rows(fromSlot: number): AsyncGenerator<readonly MergedRow[], void, void> {
    const readers = [...this.#holders].flatMap(([member, streams]) =>
      Array.from({ length: streams }, (_, stream): PageReader => {
        return (from) => this.#readPage(member, stream, from, fromSlot);
      }),
    );
    return mergeStreams(readers, slotRange(fromSlot, slotCount).from);
  }

  async #readPage(
    member: number,
    stream: number,
    from: Buffer,
    fromSlot: number,
  ): Promise<SnapshotPage> {
    const request = { op: 'read', id: this.#id, stream, from } as const;
    try {
      return decodeSnapshotPage(await this.#send(member, request, readTimeoutMs));
    } catch (error) {
      if (!isTransientError(error)) throw error;
      this.#holders.delete(member);
      this.#requireOwners(fromSlot, `: ${this.#deps.ring.nameOf(member)}: ${error.message}`);
      return { rows: [], isLast: true };
    }
  }

  #requireOwners(fromSlot: number, detail = ''): void {
    const needed = this.#deps.neededOwners();
    const hasEnough = (owners: readonly number[]): boolean =>
      owners.filter((owner) => this.#holders.has(owner)).length >= needed;
    if (![...new Set(this.#owners.slice(fromSlot))].every(hasEnough))
      throw new RedisError(`ERR too few owners have the snapshot${detail}`);
  }

  /** Lets the members close their views. */
  release(): void {
    this.#renewal?.cancel();
    this.#notifyMembers('release');
  }

  #notifyMembers(op: 'renew' | 'release'): void {
    for (const member of this.#members) this.#call(member, op).catch(noop);
  }

  #call(member: number, op: Exclude<SnapshotRequest['op'], 'read'>): Promise<Buffer> {
    return this.#send(member, { op, id: this.#id }, stepTimeoutMs);
  }

  async #send(member: number, request: SnapshotRequest, timeoutMs: number): Promise<Buffer> {
    const { ring, service, transport } = this.#deps;
    const body = encodeSnapshotRequest(request);
    if (member === ring.self) return service.handle(body);
    return transport.call(ring.idOf(member), peerKinds.snapshot, body, timeoutMs).then(ownedCopy);
  }
}

function ownersBySlot(ring: RingView): readonly (readonly number[])[] {
  return Array.from({ length: slotCount }, (_, slot) => ring.ownersOf(slot));
}

function ignoreTransient(error: unknown): undefined {
  if (!isTransientError(error)) throw error;
  return undefined;
}
