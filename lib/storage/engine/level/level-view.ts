/** Cursors, snapshots and asynchronous reads of LevelDB. */
import type { ClassicLevel, Iterator as LevelIterator } from 'classic-level';
import { emptyBytes } from '../../../base/bytes.ts';
import type { Cursor, Put, Range, Snapshot } from '../storage.ts';
import { storeError } from './disk-files.ts';

export type Level = ClassicLevel<Buffer, Buffer>;
type LevelSnapshot = ReturnType<Level['snapshot']>;

/** Bytes that a cursor collects per call. */
const cursorBytesMax = 64 * 1024;
/**
 * LevelDB's binding reserves memory for as many rows as it is asked for, and frees it only in a
 * full garbage collection: with a cursor for each small hash that came to a gigabyte. So a cursor
 * asks for few rows at first, and for more each time.
 */
const firstRowsMax = 16;
const rowsGrowth = 4;

/**
 * LevelDB's binding copies each value that is written and never frees the copy of an empty one,
 * which is what each row of an agenda has. So an empty row is a zero byte there; no other row is.
 */
const emptyValue = Buffer.of(0);

export function toValue(row: Buffer): Buffer {
  return row.length === 0 ? emptyValue : row;
}

/** Rows that are older may be empty in LevelDB, too. */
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

/** One moment of the map. */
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
