/** Cursors, snapshots and asynchronous reads of LevelDB. */
import type { ClassicLevel, Iterator as LevelIterator } from 'classic-level';
import { emptyBytes } from '../../../base/bytes.ts';
import type { Cursor, Put, Range, Snapshot } from '../storage.ts';
import { storeError } from './disk-files.ts';

export type Level = ClassicLevel<Buffer, Buffer>;
type LevelSnapshot = ReturnType<Level['snapshot']>;

/** Approximate limit on the bytes that a cursor fetches per call. */
const cursorBytesMax = 64 * 1024;
/**
 * The LevelDB binding allocates memory for every requested row and frees it only in a full garbage
 * collection. With one cursor per small hash, that can reach a gigabyte. Cursors therefore start
 * with a small page and grow it on each call.
 */
const firstRowsMax = 16;
const rowsGrowth = 4;

/**
 * The LevelDB binding leaks its copy of every empty value, and all cleanup index entries are empty.
 * An empty row is therefore stored as a single zero byte, which is never a valid row otherwise.
 */
const emptyValue = Buffer.of(0);

export function toValue(row: Buffer): Buffer {
  return row.length === 0 ? emptyValue : row;
}

/** Reverses `toLevelValue`. Older data may also contain values that really are empty. */
export function toRow(value: Buffer): Buffer {
  return value.length === 1 && value[0] === 0 ? emptyBytes : value;
}

export async function readLater(
  level: Level,
  key: Buffer,
  snapshot?: LevelSnapshot,
): Promise<Buffer | undefined> {
  try {
    const value = await level.get(key, snapshot === undefined ? {} : { snapshot });
    return value && toRow(value);
  } catch (error) {
    throw storeError(error);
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
    return readLater(this.#level, key, this.#snapshot);
  }

  cursor(range: Range): Cursor {
    return new LevelCursor(this.#level, range, this.#snapshot);
  }

  async close(): Promise<void> {
    await this.#snapshot.close();
  }
}

export class LevelCursor implements Cursor {
  readonly #iterator: LevelIterator<Level, Buffer, Buffer>;
  #rowsMax = firstRowsMax;

  constructor(level: Level, range: Range, snapshot: LevelSnapshot | undefined) {
    try {
      this.#iterator = level.iterator({
        gte: range.from,
        lt: range.to,
        reverse: range.reverse ?? false,
        values: range.keysOnly !== true,
        fillCache: false,
        highWaterMarkBytes: cursorBytesMax,
        ...(snapshot === undefined ? {} : { snapshot }),
      });
    } catch (error) {
      throw storeError(error);
    }
  }

  async next(count: number): Promise<readonly Put[]> {
    const asked = Math.min(count, this.#rowsMax);
    this.#rowsMax = Math.max(this.#rowsMax, asked * rowsGrowth);
    try {
      const entries = await this.#iterator.nextv(asked);
      return entries.map(([key, value]) => ({
        key,
        value: value === undefined ? emptyBytes : toRow(value),
      }));
    } catch (error) {
      throw storeError(error);
    }
  }

  async close(): Promise<void> {
    await this.#iterator.close();
  }
}
