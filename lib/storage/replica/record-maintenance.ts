/**
 * Background changes to stored records: refreshing their state, purging dead records, and dropping
 * copies that this node no longer owns. None of these operations allocates a dot.
 */

import { emptyBytes, mapKey } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { expiryTimeMs } from '../../base/runtime/expiry-time.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { peekSingleValueExpiry } from '../../model/causal/overwrite.ts';
import { emptyRecord, pruneDots, removeSiblings } from '../../model/causal/record.ts';
import {
  compareDots,
  coversDot,
  makeVersionVector,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import { isExpired, isFullyFlushed } from '../../model/causal/visibility.ts';
import { elementKindOf, elementKinds, parseElementKey } from '../engine/element-keys.ts';
import { noActors } from '../records/actor-allocator.ts';
import { pinnedTombstone, statusUnderKey } from '../records/expired-elements.ts';
import type { FlushTimestamps } from '../records/flush-timestamps.ts';
import { activePacksInRow } from '../records/meta-row.ts';
import {
  dissolvedDot,
  dotsOfPacks,
  endsPack,
  includesPack,
  packedRecord,
  withPacked,
} from '../records/packed-elements.ts';
import { noPacks, type Pack, PackCursor } from '../records/packs.ts';
import { elementRecordKey, parentRecordKey, type RecordKey } from '../records/record-key.ts';
import { computeRecordStatus, type RecordStatus } from '../records/record-state.ts';
import { withoutReleasedMarkers } from '../records/released-markers.ts';
import {
  decodeRecordRow,
  encodedRecordInRow,
  readRecord,
  readRecordStatus,
  rowFromEncodedRecord,
  type StoredRecord,
  versionVectorIn,
} from '../records/stored-record.ts';
import type { PrunedActors } from './pruned-actors.ts';
import type { RecordWriter } from './record-writer.ts';
import type { PendingWrite } from './rows/overlay.ts';
import type { RowBatch } from './rows/row-batch.ts';
import { nonEmpty, type RowStore } from './rows/row-store.ts';

/**
 * The action to take on a row. `refresh` recomputes its state and cleanup time from the record and
 * the clock.
 */
export type MaintenanceAction = 'keep' | 'refresh' | 'delete';

export interface RecordMaintenanceOptions {
  readonly system: System;
  readonly prunedActors: PrunedActors;
  flushed(): FlushTimestamps;
}

export class RecordMaintenance {
  readonly #rows: RowStore;
  readonly #writer: RecordWriter;
  readonly #options: RecordMaintenanceOptions;

  constructor(rows: RowStore, writer: RecordWriter, options: RecordMaintenanceOptions) {
    this.#rows = rows;
    this.#writer = writer;
    this.#options = options;
  }

  /**
   * Refreshes the status of a key's latest row or deletes the row, as chosen by `decide`. The
   * record itself is not modified. `decide` runs in the key's queue order, in the same tick as the
   * change. `isFlushed` is true if a flush hides the record's entire history.
   */
  maintain(
    recordKey: RecordKey,
    decide: (stored: StoredRecord | undefined, isFlushed: boolean) => MaintenanceAction,
  ): MaybePromise<void> {
    return this.#rows.change(recordKey, 'change', (row) => {
      const none = { pending: undefined, result: undefined };
      const stored = row && decodeRecordRow(row);
      const flushTimestamp = this.#options.flushed().of(recordKey.db);
      const action = decide(
        stored,
        stored !== undefined && isFullyFlushed(stored.record, flushTimestamp),
      );
      if (row === undefined || stored === undefined || action === 'keep') return none;
      const refreshed = {
        ...stored,
        ...computeRecordStatus(stored.record, expiryTimeMs(this.#options.system.clock)),
      };
      const next = action === 'delete' ? undefined : refreshed;
      return { pending: this.#writer.write(this.#rows, recordKey, row, next), result: undefined };
    });
  }

  /**
   * Fast path of `maintain` for a cached record whose only value has expired. Marks it as expired,
   * or deletes it if `purge` is set. Returns undefined in all other cases, including when leftover
   * elements may have to be removed first.
   */
  expire(recordKey: RecordKey, indexedAtMs: number, purge: boolean): PendingWrite | undefined {
    const row = nonEmpty(this.#rows.peekForUpdate(recordKey) ?? emptyBytes);
    if (row === undefined) return undefined;
    const { state, dueAtMs } = readRecordStatus(row);
    if (state !== 'expiring' || dueAtMs !== indexedAtMs) return undefined;
    const record = encodedRecordInRow(row);
    const expiredAtMs = peekSingleValueExpiry(record);
    if (expiredAtMs === 0 || !this.#hasExpired(expiredAtMs)) return undefined;
    if (purge && !recordKey.isElement && this.#rows.mayHoldElements(recordKey)) return undefined;
    if (purge) return this.#writer.store(this.#rows, recordKey, row, undefined, undefined);
    const status: RecordStatus = { state: 'expired', dueAtMs: expiredAtMs };
    const { crc32 } = this.#options.system.hashes;
    const next = rowFromEncodedRecord(recordKey.storageKey, record, status, row, crc32);
    return this.#writer.store(this.#rows, recordKey, row, next, status);
  }

  /**
   * Deletes a record that this node no longer needs, provided that `precondition` holds for its
   * row. Its local actors are deleted with it, so later writes use new ones (rule: actor lifetime).
   */
  drop(recordKey: RecordKey, precondition: (row: Buffer) => boolean): MaybePromise<boolean> {
    return this.#changeIf(recordKey, precondition, () => undefined);
  }

  dropIfUnchanged(recordKey: RecordKey, row: Buffer): MaybePromise<boolean> {
    return this.drop(recordKey, (current) => current.equals(row));
  }

  /**
   * Extends the key's version vector to cover the dead element writes in `seen`, provided that
   * `precondition` holds.
   */
  cover(
    recordKey: RecordKey,
    seen: VersionVector,
    precondition: (row: Buffer) => boolean,
  ): MaybePromise<boolean> {
    return this.#changeIf(recordKey, precondition, (row) => {
      const stored = decodeRecordRow(row);
      return { ...stored, record: removeSiblings(stored.record, seen) };
    });
  }

  /**
   * If `precondition` holds, stores the result of `next`, or deletes the row if that is undefined.
   */
  #changeIf(
    recordKey: RecordKey,
    precondition: (row: Buffer) => boolean,
    next: (row: Buffer) => StoredRecord | undefined,
  ): MaybePromise<boolean> {
    return this.#rows.change(recordKey, 'overwrite', (row) => {
      if (row === undefined || !precondition(row)) return { pending: undefined, result: false };
      return { pending: this.#writer.write(this.#rows, recordKey, row, next(row)), result: true };
    });
  }

  /**
   * Prunes the actors in `past` regardless of intervening writes, and strips them from incoming
   * records for `forMs`.
   */
  pruneActors(recordKey: RecordKey, past: VersionVector, forMs: number): MaybePromise<void> {
    this.#options.prunedActors.add(recordKey, past, forMs);
    return this.#rows.change(recordKey, 'change', (row, pending) => {
      const stored = row && decodeRecordRow(row);
      const record = stored && pruneDots(stored.record, past);
      if (stored === undefined || record === undefined || record === stored.record) {
        return { pending, result: undefined };
      }
      const next = { ...stored, record };
      return { pending: this.#writer.write(this.#rows, recordKey, row, next), result: undefined };
    });
  }

  /**
   * Finds the packs that contain the element, and returns their dots. Returns undefined if the
   * collection's metadata row is corrupt.
   */
  async packsOf(element: RecordKey): Promise<VersionVector | undefined> {
    const { kind, name } = parseElementKey(element.storageKey);
    const find = (row: Buffer | undefined): VersionVector =>
      packedRecord(row ? activePacksInRow(row) : noPacks, elementKinds[kind], mapKey(name)).vv;
    try {
      return await this.#rows.read(parentRecordKey(element), find);
    } catch (error) {
      if (error instanceof StoreError && error.code === 'corrupt') return undefined;
      throw error;
    }
  }

  /**
   * Returns true if a dead element's row must not be purged, because its packed value would return or
   * its key is unreadable. In the first case, the row leaves the cleanup index until the pack is gone.
   */
  async pinIfPacked(element: RecordKey): Promise<boolean> {
    const packs = await this.packsOf(element);
    if (packs === undefined) return true;
    if (packs.length === 0) return false;
    await this.#rows.change(element, 'overwrite', (row) => {
      const isDeleted = row !== undefined && readRecordStatus(row).state === 'deleted';
      const pending = isDeleted
        ? this.#writer.restate(this.#rows, element, row, pinnedTombstone)
        : undefined;
      return { pending, result: undefined };
    });
    return true;
  }

  /**
   * Stores the elements of the packs with these dots in their own rows (rule: dissolved packs). Returns
   * false if this replica lacks one of the packs, or if the key has expired.
   */
  async unpack(meta: RecordKey, dots: VersionVector): Promise<boolean> {
    const packsIn = (row: Buffer | undefined): readonly Pack[] =>
      (row ? activePacksInRow(row, this.#options.flushed().of(meta.db)) : noPacks).filter(
        ({ dot }) => dots.some((one) => compareDots(one, dot) === 0),
      );
    const listed = await this.#rows.read(meta, packsIn);
    const elements = elementKeysOfPacks(meta, listed);
    const written = await this.#rows.withKeys([meta, ...elements], (find) => {
      const metaRow = nonEmpty(find(meta) ?? emptyBytes);
      if (metaRow === undefined || readRecordStatus(metaRow).state === 'expired') return undefined;
      const packs = packsIn(metaRow).filter((pack) => includesPack(listed, pack));
      const vv = versionVectorIn(metaRow);
      const present = dotsOfPacks(packs);
      if (!dots.every((dot) => coversDot(present, dot) || endsPack(vv, dot))) return undefined;
      const batch = this.#rows.newBatch();
      for (const element of elements)
        this.#mergePacked(batch, element, nonEmpty(find(element) ?? emptyBytes), packs);
      return { done: this.#rows.writeAll(batch) };
    });
    await written?.done;
    return written !== undefined;
  }

  #mergePacked(
    batch: RowBatch,
    element: RecordKey,
    row: Buffer | undefined,
    packs: readonly Pack[],
  ): void {
    const { kind, name } = parseElementKey(element.storageKey);
    const own = row ? readRecord(row) : emptyRecord;
    const record = withPacked(own, packs, elementKinds[kind], mapKey(name));
    if (record === own) return;
    const status = computeRecordStatus(record, expiryTimeMs(this.#options.system.clock));
    this.#writer.write(batch, element, row, { ...status, record, localActors: noActors });
  }

  /**
   * Marks these packs as dissolved, so that reads ignore them. Call this only after `unpack` has
   * succeeded on every owner, or their elements would disappear.
   */
  dissolve(meta: RecordKey, dots: VersionVector): MaybePromise<boolean> {
    const hasPack = (row: Buffer): boolean =>
      activePacksInRow(row).some(({ dot }) => coversDot(dots, dot));
    return this.cover(meta, makeVersionVector(dots.map(dissolvedDot)), hasPack);
  }

  /** Deletes the row unconditionally, even if it is corrupt. */
  remove(recordKey: RecordKey): MaybePromise<void> {
    return this.#rows.change(recordKey, 'overwrite', (row) => {
      return {
        pending: this.#writer.write(this.#rows, recordKey, row, undefined),
        result: undefined,
      };
    });
  }

  /** Deletes the row only if it is corrupt. Returns true if it was deleted. */
  dropCorrupt(recordKey: RecordKey): MaybePromise<boolean> {
    return this.#rows.change(recordKey, 'overwrite', (_, _pending, corrupt) => {
      if (corrupt === undefined) return { pending: undefined, result: false };
      return {
        pending: this.#writer.write(this.#rows, recordKey, undefined, undefined),
        result: true,
      };
    });
  }

  /**
   * Atomically deletes the element rows selected by `choose`, in the same tick as the selection. The
   * others get the status that matches their key's row, and lose the markers that it has released.
   */
  removeElements(
    meta: RecordKey,
    elements: readonly RecordKey[],
    choose: (find: (recordKey: RecordKey) => Buffer | undefined) => readonly RecordKey[],
  ): MaybePromise<{ readonly gone: number; readonly done: MaybePromise<void> }> {
    return this.#rows.withKeys([meta, ...elements], (find) => {
      const rowOf = (recordKey: RecordKey): Buffer | undefined =>
        nonEmpty(find(recordKey) ?? emptyBytes);
      const chosen = new Set(choose(rowOf));
      const metaRow = rowOf(meta);
      const batch = this.#rows.newBatch();
      for (const element of elements) {
        const row = rowOf(element);
        if (row === undefined) continue;
        if (chosen.has(element)) this.#writer.write(batch, element, row, undefined);
        else if (metaRow !== undefined) this.#matchKey(batch, element, row, metaRow);
      }
      return { gone: chosen.size, done: this.#rows.writeAll(batch) };
    });
  }

  #matchKey(batch: RowBatch, element: RecordKey, row: Buffer, metaRow: Buffer): void {
    const record = withoutReleasedMarkers(metaRow, row);
    if (record !== undefined) {
      const status = computeRecordStatus(record, expiryTimeMs(this.#options.system.clock));
      this.#writer.write(batch, element, row, { ...decodeRecordRow(row), ...status, record });
      return;
    }
    const status = statusUnderKey(metaRow, row);
    if (status !== undefined) this.#writer.restate(batch, element, row, status);
  }

  #hasExpired(expireAtMs: number): boolean {
    return isExpired(expireAtMs, expiryTimeMs(this.#options.system.clock));
  }
}

function elementKeysOfPacks(meta: RecordKey, packs: readonly Pack[]): readonly RecordKey[] {
  const keys = new Map<string, RecordKey>();
  for (const pack of packs) {
    const kind = elementKindOf(pack.kind);
    if (kind === undefined) throw new StoreError('corrupt', `a pack has the type ${pack.kind}`);
    for (const cursor = new PackCursor(pack); cursor.next();) {
      const element = elementRecordKey(meta, kind, cursor.name);
      keys.set(element.id, element);
    }
  }
  return [...keys.values()];
}
