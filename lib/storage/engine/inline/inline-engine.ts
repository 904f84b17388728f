/**
 * Stores the elements of a small collection in one row of the engine (inline-row.ts), so that
 * loading it takes a point read instead of an iterator. The layers above still see a row per element.
 *
 * A newly created store has nothing to convert, so its first collection is already inline. In any other
 * store, nothing is inline until `convertRows` is called while there are collections. It converts
 * them in key order, and records its position in the same batch:
 *
 *   m inline-rows   u8 version (1) | the first key that has not been converted
 *
 * Invariant: before that position, a key with separate element rows has a spill marker. If damage
 * breaks this, the conversion starts again.
 */

import { emptyBytes, mapKey } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { andThen, type MaybePromise, noop } from '../../../base/maybe-promise.ts';
import type { System } from '../../../base/runtime/interfaces.ts';
import { yieldToEventLoop } from '../../../base/runtime/time-slicing.ts';
import { parentKeyOf } from '../element-keys.ts';
import { familyRange, nodeMetadataKey } from '../keys.ts';
import { flushedFrameKey } from '../log/buffer-flusher.ts';
import { encodeMetadataRow } from '../node-metadata.ts';
import { guardRow, isRowIntact, rowBodyEnd, rowBodyStart } from '../row.ts';
import type {
  Cursor,
  DataFiles,
  KeyRange,
  OpenMode,
  OpenResult,
  RowChange,
  Snapshot,
  StorageEngine,
  StorageFailureHandler,
} from '../storage.ts';
import { type InlineLimits, planConversionStep } from './conversion.ts';
import { ElementDigests } from './element-digests.ts';
import type { StoredRows } from './inline-reads.ts';
import { openCursor } from './inline-reads.ts';
import { findInline, inlineKey, isSpillMarker } from './inline-row.ts';
import { type InlineWriteDeps, writeTranslated } from './inline-writes.ts';
import { RowCache } from './row-cache.ts';
import { ScannedRows } from './scanned-rows.ts';

const version = 1;
const stateKey = nodeMetadataKey('inline-rows');
const records = familyRange('data');
const defaultLimits: InlineLimits = {
  maxInlineBytes: 2048,
  maxNewInlineBytes: 8192,
  stepBytes: 64 * 1024,
};
const maxSpilledHints = 1024;

export class InlineEngine implements StorageEngine {
  readonly files: DataFiles;
  readonly #engine: StorageEngine;
  readonly #system: Pick<System, 'timers' | 'hashes' | 'log'>;
  readonly #limits: InlineLimits;
  readonly #digests: ElementDigests;
  readonly #scanned: ScannedRows;
  /** Saves reading the inline row of a busy collection for every batch. */
  readonly #rewritten: RowCache;
  readonly #writeDeps: InlineWriteDeps;
  /** Collections that recently had separate rows. This only decides which row is read first. */
  readonly #spilledHints = new Set<string>();
  /** The first key that has not been converted. Undefined while there are no inline rows at all. */
  #position: Buffer | undefined;
  /** Counts restarts of the conversion, so that a step in flight does not undo one. */
  #restarts = 0;
  #hasElements = false;
  /** True if this process created the store and has not yet written a collection element to it. */
  #isNew = false;
  #isConversionStuck = false;
  #lastWrite: Promise<unknown> = Promise.resolve();

  constructor(
    engine: StorageEngine,
    system: Pick<System, 'timers' | 'hashes' | 'log' | 'random'>,
    limits: InlineLimits = defaultLimits,
  ) {
    this.files = engine.files;
    this.#engine = engine;
    this.#system = system;
    this.#limits = limits;
    const secret = { low: system.random.u48() | 0, high: system.random.u48() | 0 };
    this.#digests = new ElementDigests(secret);
    const rewritten = new RowCache(secret.high);
    const rows: StoredRows = {
      get: (key, isUrgent) => rewritten.get(key) ?? engine.get(key, isUrgent),
      cursor: (range) => engine.cursor(range),
    };
    this.#rewritten = rewritten;
    this.#scanned = new ScannedRows(rows, secret.low);
    this.#writeDeps = {
      rows,
      rewritten,
      digests: this.#digests,
      maxInlineBytes: limits.maxInlineBytes,
      maxNewInlineBytes: limits.maxNewInlineBytes,
      isConverted: (parent) => isBefore(parent, this.#position),
      yieldToOthers: () => yieldToEventLoop(system.timers),
    };
  }

  async open(onFailure?: StorageFailureHandler, mode?: OpenMode): Promise<OpenResult> {
    const result = await this.#scanned.whileWriting(() => this.#engine.open(onFailure, mode));
    this.#digests.clear();
    this.#rewritten.clear();
    try {
      const stored = await this.#readPosition();
      // A restart may not have been stored yet when the engine is reopened.
      const restarts = result.dropped.length > 0 || this.#position?.equals(records.from) === true;
      this.#position = stored && restarts ? records.from : stored;
      this.#isNew = result.created && !restarts;
      return result;
    } catch (error) {
      await this.#engine.close();
      throw error;
    }
  }

  async #readPosition(): Promise<Buffer | undefined> {
    const { crc32 } = this.#system.hashes;
    let row: Buffer | undefined;
    try {
      row = await this.#engine.get(stateKey);
    } catch (error) {
      if (!isCorruption(error)) throw error;
      row = emptyBytes;
    }
    if (row === undefined) return undefined;
    if (!isRowIntact(stateKey, row, crc32)) return records.from;
    const found = row[rowBodyStart];
    if (found !== version) throw new StoreError('format', `inline row format ${found}`);
    return Buffer.from(row.subarray(rowBodyStart + 1, rowBodyEnd(row)));
  }

  async close(): Promise<void> {
    await this.#lastWrite;
    this.#rewritten.clear();
    await this.#scanned.whileWriting(() => this.#engine.close());
  }

  get(key: Buffer, isUrgent?: boolean): MaybePromise<Buffer | undefined> {
    const parent = parentKeyOf(key);
    if (parent === undefined) return this.#scanned.get(key, isUrgent);
    if (this.#position !== undefined && !this.#spilledHints.has(mapKey(parent)))
      return this.#getElement(parent, key, isUrgent);
    return andThen(
      this.#engine.get(key, isUrgent),
      (row) => row ?? (this.#position && this.#getElement(parent, key, isUrgent)),
    );
  }

  #getElement(parent: Buffer, key: Buffer, isUrgent?: boolean): MaybePromise<Buffer | undefined> {
    const engine = this.#engine;
    const isConverted = isBefore(parent, this.#position);
    const withInlineRow = (
      otherwise: (isMarked: boolean) => MaybePromise<Buffer | undefined>,
    ): MaybePromise<Buffer | undefined> =>
      andThen(this.#scanned.get(inlineKey(parent), isUrgent), (row) => {
        if (row === undefined || isSpillMarker(row)) return otherwise(row !== undefined);
        this.#spilledHints.delete(mapKey(parent));
        return findInline(row, parent, key);
      });
    return withInlineRow((isMarked) => {
      if (this.#spilledHints.size >= maxSpilledHints) this.#spilledHints.clear();
      if (isMarked) this.#spilledHints.add(mapKey(parent));
      // The conversion may move the element between the two reads.
      return andThen(
        engine.get(key, isUrgent),
        (row) => row ?? (isConverted ? undefined : withInlineRow(() => undefined)),
      );
    });
  }

  recent(): undefined {}

  cursor(range: KeyRange): Cursor {
    const isListed = range.precedesRemoval === true && this.#position?.equals(records.to) === true;
    const digests = isListed ? this.#digests : undefined;
    return openCursor(this.#scanned, range, this.#unmarkedRowHandler(), digests);
  }

  snapshot(): Snapshot {
    // Snapshots are scanned for damage, and other reads must then see the same rows.
    this.#rewritten.clear();
    const snapshot = this.#engine.snapshot();
    const onUnmarked = this.#unmarkedRowHandler();
    return {
      get: async (key) => {
        const parent = parentKeyOf(key);
        const row = parent && (await snapshot.get(inlineKey(parent)));
        return parent && row && !isSpillMarker(row)
          ? findInline(row, parent, key)
          : snapshot.get(key);
      },
      cursor: (range) => openCursor(snapshot, range, onUnmarked),
      close: () => snapshot.close(),
    };
  }

  /** The handler judges rows by the position at the time that the reader's view was created. */
  #unmarkedRowHandler(): (parent: Buffer) => void {
    const [position, restarts] = [this.#position, this.#restarts];
    return (parent) => {
      this.#hasElements = true;
      if (restarts !== this.#restarts || !isBefore(parent, position)) return;
      this.#restarts += 1;
      this.#position = records.from;
    };
  }

  batch(changes: readonly RowChange[], sync: boolean): Promise<void> {
    return this.#exclusively(async () => {
      if (this.#position === undefined) {
        this.#hasElements ||= changes.some(({ key }) => parentKeyOf(key) !== undefined);
        if (!this.#hasElements || !this.#isNew) return this.#engine.batch(changes, sync);
        this.#position = records.to;
      }
      await writeTranslated(this.#writeDeps, changes, (stored) => {
        const frameRow = changes.at(-1);
        const guard = frameRow?.key.equals(flushedFrameKey) ? this.#guarded(frameRow.row) : [];
        return this.#engine.batch([...stored, ...guard, ...this.#unstoredState()], sync);
      });
      this.#isNew = false;
    });
  }

  /** Returns the state row to add to a batch if the store is new or the conversion has restarted. */
  #unstoredState(): readonly RowChange[] {
    const position = this.#position;
    if (position === undefined) return [];
    return this.#isNew || position.equals(records.from) ? [this.#stateRow(position)] : [];
  }

  convertRows(): Promise<boolean> {
    return this.#exclusively(async () => {
      const from = this.#position ?? (this.#hasElements ? records.from : records.to);
      if (from.equals(records.to) || this.#isConversionStuck) return false;
      const restarts = this.#restarts;
      this.#digests.clear();
      this.#rewritten.clear();
      const cursor = this.#engine.cursor({ from, to: records.to });
      try {
        const { changes, next = records.to } = await planConversionStep(cursor, this.#limits);
        const guard = this.#guarded(await this.#engine.get(flushedFrameKey));
        // Reads must look for inline rows from the moment that the batch may have been applied.
        this.#position ??= records.from;
        await this.#engine.batch([...changes, ...guard, this.#stateRow(next)], false);
        if (restarts === this.#restarts) this.#position = Buffer.from(next);
        if (next === records.to) this.#system.log.notice('small collections are now stored inline');
        return true;
      } catch (error) {
        if (!isCorruption(error)) throw error;
        this.#isConversionStuck = true;
        this.#system.log.warning('stopped inlining small collections at an unreadable row');
        return false;
      } finally {
        await cursor.close();
      }
    });
  }

  #stateRow(position: Buffer): RowChange {
    const body = Buffer.concat([Buffer.of(version), position]);
    return encodeMetadataRow(stateKey, body, this.#system.hashes.crc32);
  }

  /** Every release reads this row before it writes any, so the earlier ones refuse to start. */
  #guarded(frameRow: Buffer | undefined): readonly RowChange[] {
    const { crc32 } = this.#system.hashes;
    if (frameRow === undefined || !isRowIntact(flushedFrameKey, frameRow, crc32)) return [];
    const row = Buffer.from(frameRow);
    guardRow(flushedFrameKey, row, crc32);
    return [{ key: flushedFrameKey, row }];
  }

  #exclusively<T>(write: () => Promise<T>): Promise<T> {
    const result = this.#lastWrite.then(() => this.#scanned.whileWriting(write));
    this.#lastWrite = result.catch(noop);
    return result;
  }

  sync(): Promise<void> {
    return this.#engine.sync();
  }

  compact(range: KeyRange): Promise<void> {
    return this.#engine.compact(range);
  }

  consolidate(): Promise<void> {
    return this.#engine.consolidate();
  }

  get sizeScale(): number | undefined {
    return this.#engine.sizeScale;
  }

  consolidationBytes(): Promise<number> {
    return this.#engine.consolidationBytes();
  }

  sizeBytes(): Promise<number> {
    return this.#engine.sizeBytes();
  }

  onDamage(listener: (problem: string) => void): void {
    this.#engine.onDamage?.(listener);
  }

  onLargeRow(listener: (bytes: number) => void): void {
    this.#engine.onLargeRow?.(listener);
  }

  orphanedBytes(): Promise<number> {
    return this.#engine.orphanedBytes();
  }

  manifestBytes(): Promise<number> {
    return this.#engine.manifestBytes();
  }

  flush(): Promise<void> {
    return this.#engine.flush();
  }
}

function isBefore(key: Buffer, position: Buffer | undefined): boolean {
  return position !== undefined && key.compare(position) < 0;
}

function isCorruption(error: unknown): boolean {
  return error instanceof StoreError && error.code === 'corrupt';
}
