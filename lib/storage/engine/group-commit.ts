/**
 * The only place that writes to the map. One batch is in flight; what arrives meanwhile goes into
 * the next one. When nothing is in flight the batch starts at the end of the turn, so that a whole
 * pipeline shares it. One batch a turn instead of one write a command is worth 15 times with a sync
 * and three times without.
 *
 * Writes settle in their order, all of one batch in one turn, once the batch is as durable as
 * `appendfsync` says. When a batch fails its outcome is unknown and nothing more is taken until
 * `resume`: LevelDB may have lost track of its own log (fence.ts).
 */
import { assert } from '../../base/assert.ts';
import { StoreError } from '../../base/errors.ts';
import { Deferred, nothing } from '../../base/later.ts';
import type { LongWaits } from '../../base/runtime/long-waits.ts';
import type { System, Timer } from '../../base/runtime/ports.ts';
import { type Stamp, stampOf } from '../../model/causal/stamp-clock.ts';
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
/** A synced ceiling lasts for ten seconds of stamps, and is renewed when half of it is used. */
const ceilingAhead: Stamp = 10_000 * 4096;
/**
 * A clock that starts at its ceiling gives out one stamp a write until time has caught up with it.
 * So that restarts in quick succession do not add up, its ceiling is only so many writes ahead.
 */
const writesAhead = 1_000_000;

export interface GroupCommitOptions {
  readonly appendfsync: Appendfsync;
  /** The highest stamp given out so far. */
  lastStamp(): Stamp;
  /** Called before a batch is written. */
  beforeBatch?(): void;
  /** Returns a promise if the next batch must wait for it. */
  throttle?(): Promise<void> | undefined;
  onCommitted(number: number, batch: WriteBatch): void;
  /** A batch failed; called before any of its writes fails. */
  onFailed(error: StoreError): void;
  readonly longWaits?: LongWaits | undefined;
}

export class GroupCommit {
  readonly #storage: Storage;
  readonly #system: System;
  readonly #options: GroupCommitOptions;
  readonly #resetAt = new Map<number, number>();
  #mode: Appendfsync;
  #committed: BatchRow = beforeFirstBatch;
  /** Batches that wait; new writes go into the last one. */
  readonly #queue: WriteBatch[] = [];
  #inFlight: WriteBatch | undefined;
  #starting = false;
  #unsynced = false;
  #isSyncing = false;
  readonly #awaitingSync: Waiter[] = [];
  /** Counts openings of the map; results from earlier ones are ignored. */
  #openings = 0;
  #syncTimer: Timer | undefined;
  #refusal: StoreError | undefined = new StoreError('closed');
  batches = 0;
  /** Running totals of the bytes queued for writing, and of those since committed or failed. */
  acceptedBytes = 0;
  finishedBytes = 0;
  /** The latest batch that this process has synced; 0: none. */
  synced = 0;

  constructor(storage: Storage, system: System, options: GroupCommitOptions) {
    this.#storage = storage;
    this.#system = system;
    this.#options = options;
    this.#mode = options.appendfsync;
  }

  /** The latest batch that has been written. */
  get committed(): BatchRow {
    return this.#committed;
  }

  /** Accepts writes from now on and numbers them after `row`. */
  resume(row: BatchRow): void {
    assert(this.#inFlight === undefined, 'nothing is in flight while the map is opened');
    this.#committed = row;
    this.#openings += 1;
    this.#unsynced = false;
    this.#isSyncing = false;
    this.#refusal = undefined;
  }

  /** Fails all further writes with `error`; queued ones continue. */
  refuse(error: StoreError): void {
    this.#refusal = error;
  }

  /** The storage has failed while nothing was in flight. */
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

  /** As `write`, but tells `waiter` instead of making a Deferred. */
  writeFor(waiter: Waiter, changes: readonly Change[], tallies: readonly TallyChange[]): void {
    if (this.#refusal === undefined) this.#batchWith(waiter, changes, tallies);
    else waiter.fail(this.#refusal);
  }

  /** A crash leaves all that `write` writes, or nothing of it. */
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

  /** Settles when all writes so far have succeeded or failed; undefined: none is under way. */
  over(): Deferred<void> | undefined {
    if (this.#queue.length === 0 && this.#inFlight === undefined) return undefined;
    return this.write([], []).then(nothing, nothing);
  }

  /**
   * Settles when everything written so far is on the disk. Writes that come meanwhile do not wait
   * for it, because a slow disk would hold up every client once a second.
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

  /** Syncs one at a time; a request during a sync waits for the next one. */
  #syncFor(done: Waiter): void {
    if (!this.#unsynced) {
      done.settle();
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
        for (const done of waiting) done.settle();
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

  /** The batch that has taken the write: the last one, or a new one behind it. */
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
   * Starts the batch after the other work of this turn, because a batch costs the same for one
   * write and for fifty.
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

  #nextCeiling(): Stamp {
    const last = this.#options.lastStamp();
    const inTime = Math.min(last, stampOf(this.#system.clock.wallMs()));
    const ahead = (part: number): Stamp =>
      Math.max(inTime + ceilingAhead * part, last + writesAhead * part);
    const { ceiling } = this.#committed;
    return ahead(1 / 2) > ceiling ? ahead(1) : ceiling;
  }

  #rowAfter(batch: WriteBatch, ceiling: Stamp): BatchRow {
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
    for (const waiter of batch.waiters) waiter.settle();
    if (this.#queue.length > 0) this.#startSoon();
  }

  #noteLongWait({ sinceMs, changes }: WriteBatch): void {
    this.#options.longWaits?.noteWrites(sinceMs, () => {
      const slots = new Set<number>();
      for (const { key } of changes) if (isCounted(key)) slots.add(slotOfKey(key));
      return slots;
    });
  }

  /** The listener takes pending changes back first; then the writers are told. */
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
