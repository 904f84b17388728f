/** Cursors, snapshots and asynchronous reads of LevelDB. */
import type { ClassicLevel, Iterator as LevelIterator } from 'classic-level';
import { emptyBytes } from '../../../base/bytes.ts';
import type { Cursor, KeyRange, Snapshot, StorageEntry } from '../storage.ts';
import { toStoreError } from './disk-files.ts';

export type Level = ClassicLevel<Buffer, Buffer>;
type LevelSnapshot = ReturnType<Level['snapshot']>;

/** Approximate limit on the bytes that a cursor fetches per call. */
const maxCursorBytes = 64 * 1024;
/**
 * The LevelDB binding allocates memory for every requested row and frees it only in a full garbage
 * collection. With one cursor per small hash, that can reach a gigabyte. Cursors therefore start
 * with a small page and grow it on each call.
 */
const maxFirstRows = 16;
const rowsGrowth = 4;

/**
 * The LevelDB binding leaks its copy of every empty value, and all cleanup index entries are empty.
 * An empty row is therefore stored as a single zero byte, which is never a valid row otherwise.
 */
const emptyValue = Buffer.of(0);

export function toLevelValue(row: Buffer): Buffer {
  return row.length === 0 ? emptyValue : row;
}

/** Reverses `toLevelValue`. Older data may also contain values that really are empty. */
export function fromLevelValue(value: Buffer): Buffer {
  return value.length === 1 && value[0] === 0 ? emptyBytes : value;
}

export async function readAsync(
  level: Level,
  key: Buffer,
  snapshot?: LevelSnapshot,
): Promise<Buffer | undefined> {
  try {
    const value = await level.get(key, snapshot === undefined ? {} : { snapshot });
    return value && fromLevelValue(value);
  } catch (error) {
    throw toStoreError(error);
  }
}

/** A point-in-time snapshot of LevelDB. */
export class LevelView implements Snapshot {
  readonly #level: Level;
  readonly #snapshot: LevelSnapshot;

  constructor(level: Level) {
    this.#level = level;
    this.#snapshot = level.snapshot();
  }

  get(key: Buffer): Promise<Buffer | undefined> {
    return readAsync(this.#level, key, this.#snapshot);
  }

  cursor(range: KeyRange): Cursor {
    return new LevelCursor(this.#level, range, this.#snapshot);
  }

  async close(): Promise<void> {
    await this.#snapshot.close();
  }
}

export class LevelCursor implements Cursor {
  readonly #iterator: LevelIterator<Level, Buffer, Buffer>;
  #maxRows = maxFirstRows;

  constructor(level: Level, range: KeyRange, snapshot: LevelSnapshot | undefined) {
    try {
      this.#iterator = level.iterator({
        gte: range.from,
        lt: range.to,
        reverse: range.reverse ?? false,
        values: range.keysOnly !== true,
        fillCache: false,
        highWaterMarkBytes: maxCursorBytes,
        ...(snapshot === undefined ? {} : { snapshot }),
      });
    } catch (error) {
      throw toStoreError(error);
    }
  }

  async next(count: number): Promise<readonly StorageEntry[]> {
    const pageSize = Math.min(count, this.#maxRows);
    this.#maxRows = Math.max(this.#maxRows, pageSize * rowsGrowth);
    try {
      const entries = await this.#iterator.nextv(pageSize);
      return entries.map(([key, value]) => ({
        key,
        value: value === undefined ? emptyBytes : fromLevelValue(value),
      }));
    } catch (error) {
      throw toStoreError(error);
    }
  }

  async close(): Promise<void> {
    await this.#iterator.close();
  }
}
