/**
 * Group commit, the only writer to storage. One batch is in flight at a time, and writes that
 * arrive meanwhile join the next. When idle, a batch starts at the end of the event-loop tick so
 * that a whole pipeline shares it. This is 15 times as fast as one write per command with fsync,
 * and three times as fast without.
 *
 * A batch's writes complete in order, in a single tick, once the batch is as durable as
 * `appendfsync` requires. If a batch fails, its outcome is unknown and writes are rejected until
 * `resume`, because LevelDB may have lost track of its own log (fence.ts).
 */
import { assert } from '../../base/assert.ts';
import { StoreError } from '../../base/errors.ts';
import { Deferred, noop } from '../../base/later.ts';
import type { WaitTracker } from '../../base/runtime/long-waits.ts';
import type { System, Timer } from '../../base/runtime/ports.ts';
import { type Timestamp, timestampFromMs } from '../../model/causal/stamp-clock.ts';
import {
  type BatchRow,
  batchRowsMax,
  beforeFirstBatch,
  type Change,
  encodeBatchRow,
  type TallyChange,
  tally,
} from './batch-row.ts';
import { batchKey, isCounted, slotOfKey } from './keys.ts';
import { RowSum } from './row.ts';
import type { Storage } from './storage.ts';
import { type Correction, type Waiter, WriteBatch } from './write-batch.ts';

export type Appendfsync = 'always' | 'everysec' | 'no';

const everysecMs = 1000;
/**
 * The persisted timestamp ceiling reserves ten seconds of timestamps and is renewed when half are
 * used.
 */
const ceilingAhead: Timestamp = 10_000 * 4096;
/**
 * After a restart the clock starts at the ceiling and advances by one per write until wall time
 * catches up. In that state the ceiling is set only this many writes ahead, so that rapid restarts
 * do not accumulate clock drift.
 */
const writesAhead = 1_000_000;

export interface GroupCommitOptions {
  readonly appendfsync: Appendfsync;
  /** Returns the highest timestamp issued so far. */
  lastStamp(): Timestamp;
  /** Called before a batch is written. */
  beforeBatch?(): void;
  /** Returns a promise if the next batch must wait for it. */
  throttle?(): Promise<void> | undefined;
  onCommitted(number: number, batch: WriteBatch): void;
  /** Called when a batch fails, before any of its writes is rejected. */
  onFailed(error: StoreError): void;
  readonly longWaits?: WaitTracker | undefined;
}

export class GroupCommit {
  readonly #storage: Storage;
  readonly #system: System;
  readonly #options: GroupCommitOptions;
  readonly #resetAt = new Map<number, number>();
  #mode: Appendfsync;
  #committed: BatchRow = beforeFirstBatch;
  /** Batches waiting to be written. New writes join the last one. */
  readonly #queue: WriteBatch[] = [];
  #inFlight: WriteBatch | undefined;
  #starting = false;
  #unsynced = false;
  #isSyncing = false;
  readonly #awaitingSync: Waiter[] = [];
  /**
   * Incremented whenever storage is opened, so that sync results from before a reopen can be
   * ignored.
   */
  #openings = 0;
  #syncTimer: Timer | undefined;
  #refusal: StoreError | undefined = new StoreError('closed');
  batches = 0;
  /** Running totals of the bytes queued for writing, and of those since committed or failed. */
  acceptedBytes = 0;
  finishedBytes = 0;
  /** Number of the last batch that this process has synced, or 0 if none. */
  synced = 0;

  constructor(storage: Storage, system: System, options: GroupCommitOptions) {
    this.#storage = storage;
    this.#system = system;
    this.#options = options;
    this.#mode = options.appendfsync;
  }

  /** The batch row of the last committed batch. */
  get committed(): BatchRow {
    return this.#committed;
  }

  /** Starts accepting writes, continuing the batch sequence after `row`. */
  resume(row: BatchRow): void {
    assert(this.#inFlight === undefined, 'no batch may be in flight while storage is being opened');
    this.#committed = row;
    this.#openings += 1;
    this.#unsynced = false;
    this.#isSyncing = false;
    this.#refusal = undefined;
  }

  /** Rejects all new writes with `error`. Writes that are already queued proceed. */
  refuse(error: StoreError): void {
    this.#refusal = error;
  }

  /** Reports a storage failure that occurred while no batch was in flight. */
  fail(error: StoreError): void {
    if (this.#refusal === undefined) this.#failed(error);
  }

  setAppendfsync(mode: Appendfsync): void {
    this.#mode = mode;
    this.#stopSyncTimer();
    if (mode === 'no' || !this.#unsynced) return;
    if (mode === 'always') this.sync();
    else this.#startSyncTimer();
  }

  write(changes: readonly Change[], tallies: readonly TallyChange[]): Deferred<void> {
    const done = new Deferred<void>();
    this.writeFor(done, changes, tallies);
    return done;
  }

  /** Like `write`, but notifies `waiter` instead of allocating a `Deferred`. */
  writeFor(waiter: Waiter, changes: readonly Change[], tallies: readonly TallyChange[]): void {
    if (this.#refusal === undefined) this.#batchWith(waiter, changes, tallies);
    else waiter.fail(this.#refusal);
  }

  /**
   * Puts all writes made by the callback into one batch, so that a crash preserves all of them or
   * none.
   */
  asOne<T>(write: () => T): T {
    if (this.#refusal !== undefined) return write();
    const batch = this.#newBatch();
    batch.takesAll = true;
    try {
      return write();
    } finally {
      batch.takesAll = false;
    }
  }

  correct(correction: Correction): Deferred<void> {
    const done = new Deferred<void>();
    if (this.#refusal === undefined) this.#batchWith(done, [], []).corrections.push(correction);
    else done.fail(this.#refusal);
    return done;
  }

  /**
   * Resolves when all earlier writes have succeeded or failed. Returns undefined if none is
   * pending.
   */
  over(): Deferred<void> | undefined {
    if (this.#queue.length === 0 && this.#inFlight === undefined) return undefined;
    return this.write([], []).then(noop, noop);
  }

  /**
   * Resolves when all earlier writes are synced to disk. Later writes do not wait for the sync,
   * because a slow disk would otherwise stall every client once a second.
   */
  sync(): Deferred<void> {
    const done = new Deferred<void>();
    const isBusy = this.#queue.length > 0 || this.#inFlight !== undefined;
    if (isBusy || this.#refusal !== undefined) {
      const failed = (error: unknown): void => done.fail(error);
      this.write([], []).listen(() => this.#syncFor(done), failed);
    } else this.#syncFor(done);
    return done;
  }

  /** Runs one sync at a time. A request made during a sync waits for the next one. */
  #syncFor(done: Waiter): void {
    if (!this.#unsynced) {
      done.resolve();
      return;
    }
    this.#awaitingSync.push(done);
    if (!this.#isSyncing) this.#beginSync();
  }

  #beginSync(): void {
    const waiting = this.#awaitingSync.splice(0);
    const { number } = this.#committed;
    const opening = this.#openings;
    this.#isSyncing = true;
    this.#stopSyncTimer();
    this.#storage.sync().then(
      () => {
        if (opening === this.#openings) this.#haveSynced(number);
        for (const done of waiting) done.resolve();
      },
      (error: unknown) => {
        if (!(error instanceof StoreError)) throw error;
        if (opening === this.#openings) this.#failed(error);
        for (const done of waiting) done.fail(new StoreError('unknown', error.message, error));
      },
    );
  }

  #haveSynced(number: number): void {
    this.#isSyncing = false;
    this.synced = Math.max(this.synced, number);
    this.#unsynced = this.#committed.number > this.synced;
    if (this.#awaitingSync.length > 0) this.#beginSync();
    else if (this.#unsynced && this.#mode === 'everysec') this.#startSyncTimer();
  }

  /**
   * Adds a write to the last queued batch, or to a new batch if it does not fit. Returns that
   * batch.
   */
  #batchWith(
    waiter: Waiter,
    changes: readonly Change[],
    tallies: readonly TallyChange[],
  ): WriteBatch {
    const last = this.#queue.at(-1);
    const bytesBefore = last?.bytes ?? 0;
    if (last?.add(waiter, changes, tallies) === true) {
      this.acceptedBytes += last.bytes - bytesBefore;
      return last;
    }
    const batch = this.#newBatch();
    batch.add(waiter, changes, tallies);
    this.acceptedBytes += batch.bytes;
    return batch;
  }

  #newBatch(): WriteBatch {
    const batch = new WriteBatch(this.#system.clock.monotonicMs());
    this.#queue.push(batch);
    if (this.#inFlight === undefined) this.#startSoon();
    return batch;
  }

  /**
   * Defers the batch to the end of this tick, because a batch of fifty writes costs about the same
   * as a batch of one.
   */
  #startSoon(): void {
    if (this.#starting) return;
    this.#starting = true;
    this.#system.timers.soon(() => this.#start());
  }

  #start(): void {
    this.#options.beforeBatch?.();
    const throttled = this.#options.throttle?.();
    if (throttled !== undefined) {
      void throttled.then(() => this.#start());
      return;
    }
    this.#starting = false;
    const batch = this.#queue.shift();
    if (batch === undefined) return;
    const ceiling = this.#nextCeiling();
    const sync =
      this.#mode === 'always' ||
      ceiling !== this.#committed.ceiling ||
      batch.corrections.length > 0;
    const row = this.#rowAfter(batch, ceiling);
    const key = batchKey(row.number);
    const { changes } = batch;
    changes.push({ key, row: encodeBatchRow(key, row, this.#system.hashes.crc32) });
    const dropped = row.number - batchRowsMax;
    if (dropped >= this.#committed.first) changes.push({ key: batchKey(dropped), row: undefined });
    this.#inFlight = batch;
    this.#storage.batch(changes, sync).then(
      () => this.#succeeded(batch, row, sync),
      (error: unknown) => this.#failed(error),
    );
  }

  #nextCeiling(): Timestamp {
    const last = this.#options.lastStamp();
    const inTime = Math.min(last, timestampFromMs(this.#system.clock.wallMs()));
    const ahead = (part: number): Timestamp =>
      Math.max(inTime + ceilingAhead * part, last + writesAhead * part);
    const { ceiling } = this.#committed;
    return ahead(1 / 2) > ceiling ? ahead(1) : ceiling;
  }

  #rowAfter(batch: WriteBatch, ceiling: Timestamp): BatchRow {
    const before = this.#committed;
    const number = before.number + 1;
    const sums = new RowSum(before);
    sums.include(batch.sums);
    let first = Math.max(before.first, number - batchRowsMax + 1);
    const tallies = new Map(before.tallies);
    for (const change of batch.tallies) {
      tally(tallies, change);
      if ('reset' in change) this.#resetAt.set(change.index, number);
    }
    for (const correction of batch.corrections) {
      sums.include(correction.sums);
      first = Math.max(first, correction.first);
      this.#correctTallies(tallies, correction);
    }
    const { count, low, high } = sums;
    return { number, first, count, low, high, ceiling, tallies };
  }

  #correctTallies(tallies: Map<number, number>, correction: Correction): void {
    for (const [index, add] of correction.tallies) {
      if ((this.#resetAt.get(index) ?? 0) <= correction.sinceNumber) tally(tallies, { index, add });
    }
  }

  #succeeded(batch: WriteBatch, row: BatchRow, synced: boolean): void {
    this.#inFlight = undefined;
    this.#committed = row;
    this.batches += 1;
    this.finishedBytes += batch.bytes;
    this.#unsynced = !synced;
    if (synced) this.synced = row.number;
    if (synced) this.#stopSyncTimer();
    else if (this.#mode === 'everysec' && !this.#isSyncing) this.#startSyncTimer();
    this.#options.onCommitted(row.number, batch);
    this.#noteLongWait(batch);
    for (const waiter of batch.waiters) waiter.resolve();
    if (this.#queue.length > 0) this.#startSoon();
  }

  #noteLongWait({ sinceMs, changes }: WriteBatch): void {
    this.#options.longWaits?.recordBatch(sinceMs, () => {
      const slots = new Set<number>();
      for (const { key } of changes) if (isCounted(key)) slots.add(slotOfKey(key));
      return slots;
    });
  }

  /**
   * Calls `onFailed` first, so that uncommitted changes are rolled back before the writers see the
   * error.
   */
  #failed(error: unknown): void {
    if (!(error instanceof StoreError)) throw error;
    const lost = this.#inFlight;
    const queued = this.#queue.splice(0);
    this.finishedBytes = this.acceptedBytes;
    this.#inFlight = undefined;
    this.#stopSyncTimer();
    const awaitingSync = this.#awaitingSync.splice(0);
    const refusal = new StoreError(error.code === 'full' ? 'full' : 'fenced');
    this.#refusal ??= refusal;
    this.#options.onFailed(error);
    lost?.fail(new StoreError('unknown', error.message, error));
    for (const batch of queued) batch.fail(refusal);
    for (const done of awaitingSync) done.fail(refusal);
  }

  #startSyncTimer(): void {
    this.#syncTimer ??= this.#system.timers.after(everysecMs, () => {
      this.#syncTimer = undefined;
      this.sync();
    });
  }

  #stopSyncTimer(): void {
    this.#syncTimer?.cancel();
    this.#syncTimer = undefined;
  }
}
