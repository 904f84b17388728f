/**
 * Finds hashes with expired fields in the cleanup index, and has them removed by a replicated write.
 * Reads never depend on it, because they check each field against the clock.
 *
 * Removing a field's row also removes its entry. Any entry that remains is examined again: its
 * coordinator may have failed, or it may belong to a chunk, whose row outlives its fields.
 */

import { StoreError } from '../../base/errors.ts';
import { expiryTimeMs } from '../../base/runtime/expiry-time.ts';
import { forEachConcurrently } from '../../base/runtime/for-each-concurrently.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { Worker } from '../../base/runtime/worker.ts';
import { fieldExpiryOf } from '../../model/collections/hash-fields.ts';
import { collectionKeyOf, elementKinds } from '../engine/element-keys.ts';
import { cleanupIndexRange, cleanupIndexTime, parseCleanupIndexKey } from '../engine/keys.ts';
import type { Store } from '../engine/store.ts';
import { fieldIndexEntry } from '../records/field-expiry-index.ts';
import { parseRecordKey, type RecordKey } from '../records/record-key.ts';
import { firstEntryTime, forEachKeyPage } from './cleanup-index-reader.ts';
import type { Replica } from './replica.ts';
import { nonEmpty } from './rows/row-store.ts';

const never = Number.POSITIVE_INFINITY;
/** Fields that expire within this time of each other are removed together. */
const minIntervalMs = 10;
/** The longest sleep, because the wall clock can step and an import can freeze it. */
const maxIntervalMs = 1000;
const rescanMs = 5000;
/** The object buffer can list a range of this length without sorting all its rows. */
const lookAheadMs = 60_000;
const concurrentKeys = 32;

interface DueKey {
  readonly meta: RecordKey;
  readonly entries: Buffer[];
  /** True if an entry also stands for later expiry times, as that of a chunk does. */
  isShared: boolean;
}

export class FieldSweeper {
  readonly #worker: Worker;
  /** Removes some expired fields if this node coordinates the key. Returns true if more remain. */
  removeExpired: (meta: RecordKey) => Promise<boolean> = async () => false;
  /** The number of fields that this node has removed since startup or CONFIG RESETSTAT. */
  expiredFields = 0;
  readonly #replica: Replica;
  readonly #store: Store;
  readonly #system: System;
  /** The time of the earliest entry that has not been visited. */
  #nextMs = 0;
  /** The time of the earliest visited entry that may still exist. */
  #leftMs = never;
  #rescanAtMs = 0;

  constructor(replica: Replica, store: Store, system: System) {
    this.#replica = replica;
    this.#store = store;
    this.#system = system;
    this.#worker = new Worker(system, 'field-expiry', () =>
      this.#run().finally(() => this.#sleep()),
    );
  }

  start(): void {
    this.#replica.onFieldExpiry((atMs) => {
      if (atMs >= this.#nextMs) return;
      this.#nextMs = atMs;
      this.#sleep();
    });
    this.#sleep();
  }

  stop(): Promise<void> {
    return this.#worker.stop();
  }

  #sleep(): void {
    this.#worker.suspend();
    if (this.#nextMs === never && this.#leftMs === never) return;
    const untilNextMs = this.#nextMs - expiryTimeMs(this.#system.clock);
    this.#worker.runAfter(Math.min(Math.max(untilNextMs, minIntervalMs), maxIntervalMs));
  }

  async #run(): Promise<void> {
    const { clock, log } = this.#system;
    const nowMs = expiryTimeMs(clock);
    const isRescan = this.#leftMs !== never && clock.monotonicMs() >= this.#rescanAtMs;
    const firstVisitMs = this.#nextMs;
    const fromMs = Math.min(firstVisitMs, isRescan ? this.#leftMs : never);
    if (fromMs > nowMs && !isRescan) return;
    this.#nextMs = never;
    if (isRescan) this.#leftMs = never;
    try {
      await this.#store.readable();
      await forEachKeyPage(this.#store, cleanupIndexRange('fields', nowMs, fromMs), (keys) =>
        this.#visit(keys, firstVisitMs),
      );
      const foundMs = await this.#firstEntryAfter(nowMs);
      this.#nextMs = Math.min(this.#nextMs, foundMs);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      log.debug('field expiry postponed', { reason: error.message });
      this.#leave(fromMs);
    }
  }

  async #firstEntryAfter(atMs: number): Promise<number> {
    for (const untilMs of [atMs + lookAheadMs, Number.MAX_SAFE_INTEGER]) {
      const range = cleanupIndexRange('fields', untilMs, atMs + 1);
      const firstMs = await firstEntryTime(this.#store, range);
      if (firstMs !== undefined) return firstMs;
    }
    return never;
  }

  #leave(atMs: number): void {
    if (this.#leftMs === never) this.#rescanAtMs = this.#system.clock.monotonicMs() + rescanMs;
    this.#leftMs = Math.min(this.#leftMs, atMs);
  }

  /** Entries before `firstVisitMs` have been visited before. */
  async #visit(indexKeys: readonly Buffer[], firstVisitMs: number): Promise<boolean> {
    this.#leave(cleanupIndexTime(indexKeys[0] as Buffer));
    await forEachConcurrently(groupByHash(indexKeys), concurrentKeys, async (due) => {
      while (!this.#worker.isStopped && (await this.removeExpired(due.meta)));
      const isLeftOver = cleanupIndexTime(due.entries[0] as Buffer) < firstVisitMs;
      if (!this.#worker.isStopped && (due.isShared || isLeftOver)) await this.#dropEntries(due);
    });
    return !this.#worker.isStopped;
  }

  /** Deletes the entries, unless this node's copy of the hash still has expired fields. */
  async #dropEntries({ meta, entries, isShared }: DueKey): Promise<void> {
    const { rows, elements } = this.#replica;
    const loading = await rows.withKeys([meta], (find) => {
      const row = find(meta);
      return { done: row && elements.collections.load(meta, nonEmpty(row)) };
    });
    await loading.done;
    const collection = elements.collections.peek(meta);
    if (collection === undefined && rows.mayHoldElements(meta)) return;
    const first = collection?.of(elementKinds.hash).expiring?.at(0);
    const nextMs = first === undefined ? never : fieldExpiryOf(first.value);
    if (nextMs <= expiryTimeMs(this.#system.clock)) return;
    const changes = entries.map((key) => ({ key, row: undefined, previous: undefined }));
    const successor =
      isShared && nextMs !== never ? [fieldIndexEntry(nextMs, meta.storageKey)] : [];
    await this.#store.write([...changes, ...successor]);
    if (isShared) this.#nextMs = Math.min(this.#nextMs, nextMs);
  }
}

function groupByHash(indexKeys: readonly Buffer[]): readonly DueKey[] {
  const byId = new Map<string, DueKey>();
  for (const indexKey of indexKeys) {
    const { dataKey } = parseCleanupIndexKey(indexKey);
    const meta = parseRecordKey(collectionKeyOf(dataKey));
    const due = byId.get(meta.id) ?? { meta, entries: [], isShared: false };
    byId.set(meta.id, due);
    due.entries.push(indexKey);
    due.isShared ||= dataKey[meta.storageKey.length] !== elementKinds.hash;
  }
  return [...byId.values()];
}
