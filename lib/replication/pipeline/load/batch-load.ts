/**
 * The load stage. It brings a batch's records into memory, and passes them on in the same tick. Each
 * commit mode has a subclass, which decides what must happen before the local copy can be used.
 */

import { assert } from '../../../base/assert.ts';
import type { RedisError } from '../../../base/errors.ts';
import { StoreError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { runWithCallbacks } from '../../../base/maybe-promise.ts';
import { expiryTimeMs } from '../../../base/runtime/expiry-time.ts';
import type { System } from '../../../base/runtime/interfaces.ts';
import type { Record } from '../../../model/causal/record.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { LoadOptions } from '../../../storage/replica/point-lookup.ts';
import {
  canSkipLoadWithQuorum,
  combineLookupModes,
} from '../../../storage/replica/point-lookup.ts';
import type { RecordStore } from '../../../storage/replica/record-store.ts';
import type { OpenStagedRecord } from '../../../storage/replica/staged-record.ts';
import type { QuorumRecord } from '../../reads/digest-reads.ts';
import type { Batch } from '../requests/batch.ts';
import type { RequestWait, WriteRequest } from '../requests/write-request.ts';
import { requestTimeoutError } from '../requests/write-request.ts';
import { CorruptRowStore } from './corrupt-row-store.ts';
import type { LoadedRecords, LoadedRecordsDeps, RecordOrigin } from './loaded-records.ts';

export interface BatchLoadDeps extends LoadedRecordsDeps {
  readonly system: System;
}

export interface LoadListener {
  /** Called with `load.records` in memory. They must be used before the call returns. */
  onLoaded(load: BatchLoad): void;
  /** Called when the load has ended on its own, or when a `close` that returned false has finished. */
  onLoadClosed(load: BatchLoad): void;
}

/** A collection with millions of elements takes seconds to load, so it gets this many timeouts. */
const loadTimeouts = 2.5;

export abstract class BatchLoad implements RequestWait, RecordOrigin {
  readonly batch: Batch;
  store: RecordStore;
  known: Map<string, QuorumRecord> | undefined;
  readonly #deps: BatchLoadDeps;
  readonly #listener: LoadListener;
  #records: LoadedRecords | undefined;
  /** True while the store has the rows locked, during which the next batch must not start. */
  #holdsRows = false;
  #isClosed = false;

  constructor(deps: BatchLoadDeps, batch: Batch, listener: LoadListener) {
    this.batch = batch;
    this.store = deps.records;
    this.#deps = deps;
    this.#listener = listener;
  }

  get records(): LoadedRecords {
    assert(this.#records !== undefined, 'a batch must be loaded before it executes');
    return this.#records;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get isReplica(): boolean {
    return this.store === this.#deps.records;
  }

  start(): void {
    for (const request of this.batch.requests) request.isSloppy = false;
    this.startWaiting();
    this.prepare();
  }

  /** Returns true if all records are in memory already. */
  openCached(): boolean {
    this.#records = this.createRecords(this.#expiryTimeMs(), undefined);
    return this.#records.openAll();
  }

  /** Ends the load. Returns false if the batch must keep its locks until `onLoadClosed`. */
  close(): boolean {
    this.#isClosed = true;
    this.#stopWaiting();
    return !this.#holdsRows;
  }

  /** Ends the load, and has all requests lock their keys again. */
  lockAgain(): void {
    if (this.#isClosed) return;
    this.batch.deferAll();
    this.#abandon();
  }

  expire(request: WriteRequest): RedisError | undefined {
    const { collections } = this.#deps.replica.elements;
    const isLoading = request.recordKeys.some((recordKey) => collections.isLoading(recordKey));
    if (isLoading && request.isWithin(loadTimeouts)) return undefined;
    // A stuck read must not keep the keys locked when no request needs it any more.
    if (this.batch.requests.every((other) => other === request || !other.isPending))
      this.#abandon();
    return requestTimeoutError();
  }

  /** Does whatever precedes the local read, and then calls `loadLocal`. */
  protected abstract prepare(): void;
  protected abstract createRecords(
    nowMs: number,
    open: OpenStagedRecord | undefined,
  ): LoadedRecords;
  /** Returns false if the records cannot be used, after starting another step or ending the load. */
  protected abstract accept(records: LoadedRecords): boolean;
  /** Handles a corrupt row among the keys of a single request (rule: corruption is not absence). */
  protected abstract recover(request: WriteRequest, error: StoreError): void;

  protected loadLocal(): void {
    if (this.#isClosed) return;
    if (this.openCached()) this.#deliver();
    else this.#loadFromDisk(this.records.nowMs);
  }

  protected loadLocalAfter(wait: MaybePromise<unknown>): void {
    Promise.resolve(wait).then(
      () => this.loadLocal(),
      (error: unknown) => this.#fail(error),
    );
  }

  /** Loads again with corrupt rows reading as absent. Returns false if that was tried already. */
  protected replaceCorruptRows(): boolean {
    const { records, replica } = this.#deps;
    if (this.store !== records) return false;
    this.store = new CorruptRowStore(records, replica);
    this.loadLocalAfter(undefined);
    return true;
  }

  protected giveUp(error: unknown): void {
    if (this.#isClosed) return;
    const { first, requests } = this.batch;
    this.#stopWaiting();
    if (requests.length === 1) first.fail(error);
    else {
      // The unreadable key may belong to just one request, so retry them separately.
      for (const request of requests) request.runsAlone = true;
      this.batch.deferAll();
    }
    this.#abandon();
  }

  protected startWaiting(): void {
    for (const request of this.batch.requests) request.waitsFor = this;
  }

  #stopWaiting(): void {
    for (const request of this.batch.requests)
      if (request.waitsFor === this) request.waitsFor = undefined;
  }

  #expiryTimeMs(): number {
    return this.batch.nowMs ?? expiryTimeMs(this.#deps.system.clock);
  }

  #loadFromDisk(nowMs: number): void {
    /** Returns true if it has closed the load. */
    const deliver = (open: OpenStagedRecord): boolean => {
      if (this.#isClosed) return false;
      this.#records = this.createRecords(nowMs, open);
      this.#records.openAll();
      this.#holdsRows = true;
      try {
        this.#deliver();
      } finally {
        this.#holdsRows = false;
      }
      return this.#isClosed;
    };
    runWithCallbacks(
      () => this.store.load(this.batch.localKeys, nowMs, deliver, this.#loadOptions()),
      (hasClosed) =>
        hasClosed && void Promise.resolve().then(() => this.#listener.onLoadClosed(this)),
      (error) => this.#fail(error),
    );
  }

  #loadOptions(): LoadOptions {
    const mode = combineLookupModes(this.batch.requests, ({ looksUp }) => looksUp);
    const quorumRecordOf = ({ id }: RecordKey): Record | undefined => this.known?.get(id)?.record;
    return { canSkipLoad: mode && canSkipLoadWithQuorum(quorumRecordOf, mode) };
  }

  #deliver(): void {
    if (!this.accept(this.records)) return;
    this.#stopWaiting();
    this.#listener.onLoaded(this);
  }

  #fail(error: unknown): void {
    if (this.#isClosed) return;
    const { first, requests } = this.batch;
    if (requests.length === 1 && error instanceof StoreError && error.code === 'corrupt')
      this.recover(first, error);
    else this.giveUp(error);
  }

  #abandon(): void {
    if (!this.#isClosed && this.close()) this.#listener.onLoadClosed(this);
  }
}
