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
import { Deferred, noop } from '../../base/maybe-promise.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { WaitTracker } from '../../base/runtime/wait-tracker.ts';
import { type Timestamp, timestampFromMs } from '../../model/causal/hybrid-clock.ts';
import {
  applyCounterChange,
  type BatchRow,
  type CounterChange,
  encodeBatchRow,
  initialBatchRow,
  maxBatchRows,
  type StoreChange,
} from './batch-row.ts';
import { batchKey, isDataOrHintKey, slotOfKey } from './keys.ts';
import { RowSetChecksum } from './row.ts';
import type { RowChange, Storage } from './storage.ts';
import { type CommitWaiter, type TotalsCorrection, WriteBatch } from './write-batch.ts';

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
  lastTimestamp(): Timestamp;
  /** Called before a batch is written. */
  beforeBatch?(): void;
  /** Returns further changes for the batch with this number. */
  extraChanges?(number: number): readonly RowChange[];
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
  #committed: BatchRow = initialBatchRow;
  /** Batches waiting to be written. New writes join the last one. */
  readonly #queue: WriteBatch[] = [];
  #inFlight: WriteBatch | undefined;
  #starting = false;
  #unsynced = false;
  #isSyncing = false;
  readonly #awaitingSync: CommitWaiter[] = [];
  /**
   * Incremented whenever storage is opened, so that sync results from before a reopen can be
   * ignored.
   */
  #openCount = 0;
  #syncTimer: Timer | undefined;
  #rejection: StoreError | undefined = new StoreError('closed');
  batches = 0;
  /** Running totals of the bytes queued for writing, and of those since committed or failed. */
  acceptedBytes = 0;
  finishedBytes = 0;
  /** Number of the last batch that this process has synced, or 0 if none. */
  synced = 0;
  /** The time taken to write and sync the last batch, or 0 unless `appendfsync` is `always`. */
  syncWaitMs = 0;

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

  /** The error with which a new write would be rejected, or undefined if it would be accepted. */
  get rejection(): StoreError | undefined {
    return this.#rejection;
  }

  /** Starts accepting writes, continuing the batch sequence after `row`. */
  resume(row: BatchRow): void {
    assert(this.#inFlight === undefined, 'no batch may be in flight while storage is being opened');
    this.#committed = row;
    this.#openCount += 1;
    this.#unsynced = false;
    this.#isSyncing = false;
    this.#rejection = undefined;
  }

  /** Rejects all new writes with `error`. Writes that are already queued proceed. */
  rejectWrites(error: StoreError): void {
    this.#rejection = error;
  }

  /** Reports a storage failure that occurred while no batch was in flight. */
  fail(error: StoreError): void {
    if (this.#rejection === undefined) this.#handleFailure(error);
  }

  setAppendfsync(mode: Appendfsync): void {
    this.#mode = mode;
    this.#stopSyncTimer();
    if (mode === 'no' || !this.#unsynced) return;
    if (mode === 'always') this.sync();
    else this.#startSyncTimer();
  }

  write(changes: readonly StoreChange[], counters: readonly CounterChange[]): Deferred<void> {
    const done = new Deferred<void>();
    this.writeFor(done, changes, counters);
    return done;
  }

  /** Like `write`, but notifies `waiter` instead of allocating a `Deferred`. */
  writeFor(
    waiter: CommitWaiter,
    changes: readonly StoreChange[],
    counters: readonly CounterChange[],
  ): void {
    if (this.#rejection === undefined) this.#enqueue(waiter, changes, counters);
    else waiter.reject(this.#rejection);
  }

  /**
   * Puts all writes made by the callback into one batch, so that a crash preserves all of them or
   * none.
   */
  atomically<T>(write: () => T): T {
    if (this.#rejection !== undefined) return write();
    const batch = this.#newBatch();
    batch.ignoresLimits = true;
    try {
      return write();
    } finally {
      batch.ignoresLimits = false;
    }
  }

  correct(correction: TotalsCorrection): Deferred<void> {
    const done = new Deferred<void>();
    if (this.#rejection === undefined) this.#enqueue(done, [], []).corrections.push(correction);
    else done.reject(this.#rejection);
    return done;
  }

  /**
   * Resolves when all earlier writes have succeeded or failed. Returns undefined if none is
   * pending.
   */
  drain(): Deferred<void> | undefined {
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
    if (isBusy || this.#rejection !== undefined) {
      const failed = (error: unknown): void => done.reject(error);
      this.write([], []).listen(() => this.#requestSync(done), failed);
    } else this.#requestSync(done);
    return done;
  }

  /** Runs one sync at a time. A request made during a sync waits for the next one. */
  #requestSync(done: CommitWaiter): void {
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
    const openCount = this.#openCount;
    this.#isSyncing = true;
    this.#stopSyncTimer();
    this.#storage.sync().then(
      () => {
        if (openCount === this.#openCount) this.#onSynced(number);
        for (const done of waiting) done.resolve();
      },
      (error: unknown) => {
        if (!(error instanceof StoreError)) throw error;
        if (openCount === this.#openCount) this.#handleFailure(error);
        for (const done of waiting) done.reject(new StoreError('unknown', error.message, error));
      },
    );
  }

  #onSynced(number: number): void {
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
  #enqueue(
    waiter: CommitWaiter,
    changes: readonly StoreChange[],
    counters: readonly CounterChange[],
  ): WriteBatch {
    const last = this.#queue.at(-1);
    const bytesBefore = last?.bytes ?? 0;
    if (last?.add(waiter, changes, counters) === true) {
      this.acceptedBytes += last.bytes - bytesBefore;
      return last;
    }
    const batch = this.#newBatch();
    batch.add(waiter, changes, counters);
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
    this.#system.timers.inPhase('append', () => this.#start());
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
    const row = this.#nextBatchRow(batch, ceiling);
    const key = batchKey(row.number);
    const { changes } = batch;
    for (const change of this.#options.extraChanges?.(row.number) ?? []) changes.push(change);
    changes.push({ key, row: encodeBatchRow(key, row, this.#system.hashes.crc32) });
    const dropped = row.number - maxBatchRows;
    if (dropped >= this.#committed.first) changes.push({ key: batchKey(dropped), row: undefined });
    this.#inFlight = batch;
    const { clock } = this.#system;
    const startedAtMs = this.#mode === 'always' ? clock.monotonicMs() : undefined;
    const onWritten = (): void => {
      this.syncWaitMs = startedAtMs === undefined ? 0 : clock.monotonicMs() - startedAtMs;
      this.#onBatchCommitted(batch, row, sync);
    };
    const written = this.#storage.batch(changes, sync);
    if (written === undefined) onWritten();
    else written.then(onWritten, (error: unknown) => this.#handleFailure(error));
  }

  #nextCeiling(): Timestamp {
    const last = this.#options.lastTimestamp();
    const cappedAtWallTime = Math.min(last, timestampFromMs(this.#system.clock.wallMs()));
    const ahead = (fraction: number): Timestamp =>
      Math.max(cappedAtWallTime + ceilingAhead * fraction, last + writesAhead * fraction);
    const { ceiling } = this.#committed;
    return ahead(1 / 2) > ceiling ? ahead(1) : ceiling;
  }

  #nextBatchRow(batch: WriteBatch, ceiling: Timestamp): BatchRow {
    const before = this.#committed;
    const number = before.number + 1;
    const sums = new RowSetChecksum(before);
    sums.include(batch.sums);
    let first = Math.max(before.first, number - maxBatchRows + 1);
    for (const correction of batch.corrections) {
      sums.include(correction.sums);
      first = Math.max(first, correction.first);
    }
    const { count, low, high } = sums;
    const counters = this.#nextCounters(batch, number);
    return { number, first, count, low, high, ceiling, counters };
  }

  #nextCounters(batch: WriteBatch, number: number): BatchRow['counters'] {
    if (batch.counters.length + batch.corrections.length === 0) return this.#committed.counters;
    const counters = new Map(this.#committed.counters);
    for (const change of batch.counters) {
      applyCounterChange(counters, change);
      if ('reset' in change) this.#resetAt.set(change.index, number);
    }
    for (const correction of batch.corrections) this.#correctCounters(counters, correction);
    return counters;
  }

  #correctCounters(counters: Map<number, number>, correction: TotalsCorrection): void {
    for (const [index, add] of correction.counters) {
      if ((this.#resetAt.get(index) ?? 0) <= correction.sinceNumber)
        applyCounterChange(counters, { index, add });
    }
  }

  #onBatchCommitted(batch: WriteBatch, row: BatchRow, synced: boolean): void {
    this.#inFlight = undefined;
    this.#committed = row;
    this.batches += 1;
    this.finishedBytes += batch.bytes;
    this.#unsynced = !synced;
    if (synced) this.synced = row.number;
    if (synced) this.#stopSyncTimer();
    else if (this.#mode === 'everysec' && !this.#isSyncing) this.#startSyncTimer();
    this.#options.onCommitted(row.number, batch);
    this.#recordLongWait(batch);
    for (const waiter of batch.waiters) waiter.resolve();
    if (this.#queue.length > 0) this.#startSoon();
  }

  #recordLongWait({ sinceMs, changes }: WriteBatch): void {
    this.#options.longWaits?.recordBatch(sinceMs, () => {
      const slots = new Set<number>();
      for (const { key } of changes) if (isDataOrHintKey(key)) slots.add(slotOfKey(key));
      return slots;
    });
  }

  /**
   * Calls `onFailed` first, so that uncommitted changes are rolled back before the writers see the
   * error.
   */
  #handleFailure(error: unknown): void {
    if (!(error instanceof StoreError)) throw error;
    const lost = this.#inFlight;
    const queued = this.#queue.splice(0);
    this.finishedBytes = this.acceptedBytes;
    this.#inFlight = undefined;
    this.#stopSyncTimer();
    const awaitingSync = this.#awaitingSync.splice(0);
    const rejection = new StoreError(error.code === 'full' ? 'full' : 'fenced');
    this.#rejection ??= rejection;
    this.#options.onFailed(error);
    lost?.fail(new StoreError('unknown', error.message, error));
    for (const batch of queued) batch.fail(rejection);
    for (const done of awaitingSync) done.reject(rejection);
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
