/**
 * Enforces `maxmemory`, the limit on a node's data. It records which keys are used, wakes the evictor,
 * and decides whether a write may start, must wait for room or is refused.
 */

import { ownedCopy } from '../../base/bytes.ts';
import { Deferred, type MaybePromise } from '../../base/maybe-promise.ts';
import { Worker } from '../../base/runtime/worker.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import type { FlushTimestamps } from '../../storage/records/flush-timestamps.ts';
import type { KeyLocator } from '../../storage/records/record-key.ts';
import { AccessTable, decayed, initialFrequency, type KeyUsage } from './access-table.ts';
import type { Candidate } from './candidates.ts';
import { Evictor, type EvictorDeps } from './evictor.ts';
import type { DataSize, EvictionSettings } from './policy.ts';
import { UsageExchange } from './usage-exchange.ts';
import type { Access, AccessKind, Pressure } from './usage-messages.ts';

const tickMs = 50;
/** Writes wait for eviction while the data size exceeds `maxmemory` times this factor. */
const waitShare = 1.02;
/** Writes are pipelined only while those in flight amount to less than this share. */
const inFlightShare = 0.04;
/** Approximate size of a row apart from its key and value. */
const rowOverheadBytes = 100;

export interface MemoryLimitDeps extends Omit<EvictorDeps, 'settings' | 'scoreOf' | 'onProgress'> {
  readonly transport: Transport;
  readonly locator: KeyLocator;
  /** How long a write may wait for room. */
  maxWaitMs(): number;
}

const disabled: EvictionSettings = {
  limitBytes: 0,
  order: undefined,
  isVolatile: false,
  samples: 1,
  logFactor: 0,
  decayMs: 0,
};

function idOf(db: number, hash32: number): number {
  return (hash32 ^ Math.imul(db, 0x9e3779b1)) >>> 0;
}

export class MemoryLimit {
  readonly #worker: Worker;
  readonly evictor: Evictor;
  /** False while neither this node nor any other has a reason to look at requests. */
  isActive = false;
  readonly #deps: MemoryLimitDeps;
  readonly #table = new AccessTable();
  readonly #exchange: UsageExchange;
  #configured = disabled;
  #trackedSinceMs = 0;
  #flushed: FlushTimestamps;
  #pressure: Pressure = 'none';
  /** When writes began to wait for this node. */
  #behindSinceMs: number | undefined;
  #usedBytes = 0;
  #inFlightBytes = 0;
  #room: Deferred<void> | undefined;
  #isStopped = false;

  constructor(deps: MemoryLimitDeps) {
    this.#deps = deps;
    this.#worker = new Worker(deps.system, 'memory-limit', () => this.#tick());
    this.#flushed = deps.replica.flushed;
    this.evictor = new Evictor({
      ...deps,
      settings: () => this.#settings,
      scoreOf: (candidate, nowMs) => this.#scoreOf(candidate, nowMs),
      onProgress: () => this.#update(),
    });
    this.#exchange = new UsageExchange(deps.ring, deps.transport, deps.system.clock);
    this.#exchange.onAccess = (access) => this.#apply(access);
    this.#exchange.onPressure = () => this.#update();
  }

  /** The limit is lifted while expiry is frozen, because the node then copies another server. */
  get #settings(): EvictionSettings {
    const isCopying = this.#deps.system.clock.expiryFrozenAtMs !== undefined;
    return isCopying ? { ...this.#configured, limitBytes: 0 } : this.#configured;
  }

  get #isTracking(): boolean {
    return this.#configured.limitBytes > 0 || this.#configured.order !== undefined;
  }

  configure(settings: EvictionSettings): void {
    if (!this.#isTracking) this.#trackedSinceMs = this.#deps.system.clock.wallMs();
    const { order, isVolatile } = this.#configured;
    this.#configured = settings;
    if (!this.#isTracking) this.#table.clear();
    if (settings.order !== order || settings.isVolatile !== isVolatile) this.evictor.reset();
    this.#update();
  }

  get dataSize(): DataSize {
    const { usedBytes, evictedKeys } = this.evictor;
    const { limitBytes, order } = this.#configured;
    return { usedBytes, limitBytes, evicts: order !== undefined, evictedKeys };
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.configure(disabled);
    await this.evictor.stop();
  }

  /** Notifies the key's owners that a client has accessed the key. */
  record(db: number, key: Buffer, kind: AccessKind, value = 0): void {
    if (!this.#isTracking) return;
    const id = idOf(db, this.#deps.locator.hashOf(key));
    this.#exchange.report(this.#deps.locator.placement.slotOf(key), { kind, id, value });
  }

  /** Sends the accesses that have not been reported yet. */
  flushAccesses(): void {
    this.#exchange.flush();
  }

  #apply({ kind, id, value }: Access): void {
    const settings = this.#configured;
    if (!this.#isTracking || (kind === 'read' && settings.order === 'lrm')) return;
    const { clock, random } = this.#deps.system;
    const nowMs = clock.wallMs();
    const table = this.#currentTable();
    if (kind === 'delete') table.forget(id);
    else if (kind === 'idle') table.set(id, Math.max(nowMs - value * 1000, 1), initialFrequency);
    else if (kind === 'frequency') table.set(id, nowMs, value);
    else
      table.touch(
        id,
        nowMs,
        settings,
        settings.order === 'lfu' ? random.below(2 ** 30) / 2 ** 30 : 1,
      );
  }

  /** Empties the table if a flush has left no keys. */
  #currentTable(): AccessTable {
    const { flushed } = this.#deps.replica;
    if (flushed !== this.#flushed && this.evictor.keys === 0) this.#table.clear();
    this.#flushed = flushed;
    return this.#table;
  }

  /** Returns the access statistics of a key that this node owns. Idle time is 0 if untracked. */
  usageOf(db: number, key: Buffer, writtenAtMs: number): { idleMs: number; frequency: number } {
    const nowMs = this.#deps.system.clock.wallMs();
    const sinceMs = this.#isTracking ? Math.max(writtenAtMs, this.#trackedSinceMs) : nowMs;
    const usage = this.#usage(idOf(db, this.#deps.locator.hashOf(key)), sinceMs);
    const idleMs = Math.max(nowMs - usage.usedAtMs, 0);
    return { idleMs, frequency: decayed(usage, nowMs, this.#configured) };
  }

  #usage(id: number, fallbackMs: number): KeyUsage {
    return this.#table.get(id) ?? { usedAtMs: fallbackMs, frequency: initialFrequency };
  }

  #scoreOf({ db, hash32, writtenAtMs, expireAtMs }: Candidate, nowMs: number): number {
    const settings = this.#configured;
    if (settings.order === 'ttl') return expireAtMs;
    if (settings.order === 'random') return this.#deps.system.random.u48();
    const usage = this.#usage(idOf(db, hash32), writtenAtMs);
    const rank = settings.order === 'lfu' ? decayed(usage, nowMs, settings) : 0;
    return rank * 2 ** 44 + usage.usedAtMs;
  }

  /** True if an owner of one of the keys is over its limit and cannot make room. */
  isFull(keys: readonly Buffer[]): boolean {
    this.#update();
    return this.#admitsNothing || this.#anyOwnerHas('full', keys);
  }

  /** Tests set such a limit to provoke errors, because Redis exceeds it even when it is empty. */
  get #admitsNothing(): boolean {
    const { limitBytes } = this.#settings;
    return limitBytes > 0 && limitBytes < rowOverheadBytes;
  }

  /** True if some member is short of room. */
  get isPressed(): boolean {
    this.#update();
    return this.#pressure !== 'none' || this.#exchange.isAnyPressed;
  }

  /** Tells whether a write to these keys may start. Waits while their owners are making room. */
  hasRoom(keys: readonly Buffer[]): MaybePromise<boolean> {
    if (this.isFull(keys)) return false;
    return this.#anyOwnerHas('behind', keys) ? this.#awaitRoom(keys.map(ownedCopy)) : true;
  }

  async #awaitRoom(keys: readonly Buffer[]): Promise<boolean> {
    const { clock } = this.#deps.system;
    const deadlineMs = clock.monotonicMs() + this.#deps.maxWaitMs();
    do {
      this.#room ??= new Deferred();
      await this.#room;
      if (clock.monotonicMs() >= deadlineMs || this.#isStopped || this.isFull(keys)) return false;
    } while (this.#anyOwnerHas('behind', keys));
    return true;
  }

  #anyOwnerHas(pressure: Pressure, keys: readonly Buffer[]): boolean {
    if (this.#pressure !== pressure && !this.#exchange.isAnyPressed) return false;
    const { ring } = this.#deps;
    const has = (member: number): boolean =>
      (member === ring.self ? this.#pressure : this.#exchange.pressureOf(member)) === pressure;
    return keys.length === 0
      ? has(ring.self)
      : keys.some((key) => ring.ownersOf(ring.placement.slotOf(key)).some(has));
  }

  /** True if a connection's writes must run one at a time, so that they cannot overshoot the limit. */
  get isTight(): boolean {
    if (this.isPressed) return true;
    const { limitBytes, order } = this.#settings;
    // The other members are assumed to have as much in flight as this node.
    const inFlightBytes = this.#inFlightBytes * this.#deps.ring.active.length;
    const isAtLimit = order === undefined && this.#usedBytes + inFlightBytes > limitBytes;
    return limitBytes > 0 && (isAtLimit || inFlightBytes > limitBytes * inFlightShare);
  }

  /** Counts a write against the limit until its reply, after which its rows are counted. */
  trackWrite(args: readonly Buffer[], reply: PromiseLike<unknown>): void {
    const bytes = args.reduce((sum, { length }) => sum + length, rowOverheadBytes);
    this.#inFlightBytes += bytes;
    const release = (): void => {
      this.#inFlightBytes -= bytes;
    };
    reply.then(release, release);
  }

  /** Call as data is stored, because a replica gets no requests for it. */
  check(): void {
    if (this.isActive) this.#update();
  }

  #update(): void {
    const { limitBytes } = this.#settings;
    const before = this.#pressure;
    this.#usedBytes = limitBytes === 0 ? 0 : this.evictor.usedBytes;
    this.#pressure = this.#measurePressure(limitBytes);
    if (this.#usedBytes > limitBytes) this.evictor.wake();
    this.#exchange.announce(this.#pressure);
    if (this.#pressure !== before) this.#wakeWriters();
    this.#setActive(!this.#isStopped && (this.#isTracking || this.#exchange.isAnyPressed));
  }

  /** A node that has kept writes waiting for too long counts as full until it has caught up. */
  #measurePressure(limitBytes: number): Pressure {
    const { system, sweeper, maxWaitMs } = this.#deps;
    const sinceMs = this.#behindSinceMs;
    this.#behindSinceMs = undefined;
    if (this.#admitsNothing) return 'full';
    if (this.#usedBytes <= limitBytes) return 'none';
    const { hasCandidates } = this.evictor;
    if (hasCandidates && this.#usedBytes <= limitBytes * waitShare) return 'none';
    if (!hasCandidates && !sweeper.deadElements.hasBacklog) return 'full';
    const nowMs = system.clock.monotonicMs();
    this.#behindSinceMs = sinceMs ?? nowMs;
    return nowMs - this.#behindSinceMs < maxWaitMs() ? 'behind' : 'full';
  }

  #wakeWriters(): void {
    const room = this.#room;
    this.#room = undefined;
    if (room !== undefined) this.#deps.system.timers.soon(() => room.resolve());
  }

  #setActive(isActive: boolean): void {
    if (isActive === this.isActive) return;
    this.isActive = isActive;
    this.#worker.suspend();
    this.#wakeWriters();
    if (isActive) this.#worker.runEvery(tickMs);
  }

  #tick(): void {
    this.#exchange.flush();
    if (this.#isTracking) this.#currentTable().reserve(this.evictor.keys);
    this.#update();
    // Expired collections pile up while a member is down.
    const { ring } = this.#deps;
    if (this.#settings.limitBytes > 0 && ring.countUp(ring.active) < ring.active.length)
      this.evictor.wake();
    this.#wakeWriters();
  }
}
