/**
 * Verifies the checksums of the table blocks that LevelDB is about to read, because its binding
 * cannot make it do so (rule: storage verification). A flipped bit in a key, a length, an index or a
 * filter would otherwise hide rows, uncover replaced ones or abort the process, and no row checksum
 * would show it.
 *
 * A single flipped bit is corrected in the file. LevelDB maps its tables, so it sees that at once.
 * After wider damage, a data block that LevelDB can still parse is reported once and then left to the
 * checks in `store.ts`. Any other block fails the reads that need it.
 */
import { emptyBytes, maxBorrowedBytes, sameBytes } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { andThen, Deferred, noop } from '../../../base/maybe-promise.ts';
import type { System } from '../../../base/runtime/interfaces.ts';
import type { RandomAccessFiles } from './disk-files.ts';
import { LevelCorruptionError } from './level-coding.ts';
import type { SortedRun } from './live-tables.ts';
import { type LiveTable, tableFileName } from './manifest.ts';
import { ReadLatency } from './read-latency.ts';
import { type BlockHandle, checkDamagedBlock } from './table-check.ts';
import {
  bloomHash,
  compareUserKey,
  correctTable,
  endOf,
  findFirst,
  minEntriesOf,
  type Reads,
  readTableIndex,
  runReads,
  type TableFile,
  type TableIndex,
  verifyBlock,
} from './table-reader.ts';

/**
 * Indexes and filters are too large to verify for every read. Damage on the disk shows only when the
 * kernel reads a page again, and it keeps a page that is in use for much longer than this.
 */
const indexTrustMs = 250;
/** Long keys make an index as large as its table. Trusting it for longer bounds its share of the CPU. */
const trustedBytesPerMs = 4096;
const maxIndexBytes = 8 * 1024 * 1024;
/** One read can need an index from each table of level 0 and from each other level, whatever their size. */
const minIndexes = 18;

interface TrustedIndex {
  readonly index: TableIndex;
  readonly untilMs: number;
}

/** Shared by the point reads of one tick, which often need the same blocks. */
export interface ReadBurst {
  readonly runs: readonly SortedRun[];
  /** The blocks that have been verified, by `blockId`. */
  readonly verified: Set<number>;
}

/** A compaction has replaced the table, so LevelDB no longer reads it. */
class TableDeleted extends Error {}

export class TableGuard {
  /** Called once for each damaged block that is left to LevelDB. Without it, no read fails for that. */
  onDamage: ((problem: string) => void) | undefined;
  /** Called with the size of a large block before it is read. See `Storage.onLargeRow`. */
  onLargeBlock: (bytes: number) => void = noop;
  /** The number of bits corrected so far. */
  corrections = 0;
  readonly #files: RandomAccessFiles;
  readonly #system: Pick<System, 'clock' | 'log'>;
  readonly #latency: ReadLatency;
  /** By table number, oldest first. */
  readonly #indexes = new Map<number, TrustedIndex>();
  /** Index reads in flight, by table number. Concurrent readers wait for these instead of repeating them. */
  readonly #loading = new Map<number, Deferred<Buffer>>();
  readonly #scratch = Buffer.allocUnsafeSlow(32 * 1024);
  #indexBytes = 0;
  /** One entry for each damaged block that was found. */
  readonly #reported = new Set<string>();

  constructor(files: RandomAccessFiles, system: Pick<System, 'clock' | 'log'>) {
    this.#files = files;
    this.#system = system;
    this.#latency = new ReadLatency(system.clock);
  }

  /** Corrects what it can in a table of a closed database. */
  async correct(table: LiveTable): Promise<void> {
    try {
      await runReads(correctTable(this.#open(table, false)));
    } catch (error) {
      if (!(error instanceof LevelCorruptionError)) throw error;
    }
  }

  /** Verifies the blocks that may hold a key. See `Storage.get` for `isUrgent`. */
  *checkKey({ runs, verified }: ReadBurst, key: Buffer, isUrgent: boolean): Reads<void> {
    const hash = bloomHash(key);
    for (const run of runs) {
      for (let at = firstTableFrom(run, key); at < run.length; at += 1) {
        const table = run[at] as LiveTable;
        if (compareUserKey(table.smallest, key) > 0) break;
        const index = yield* this.indexOf(table, isUrgent);
        // The versions of one key can span several blocks.
        for (let next = index?.seek(key) ?? 0; index && next < index.blocks; next += 1) {
          const block = index.block(next);
          if (!verified.has(blockId(table, next)) && index.mayHold(block, hash)) {
            yield* this.checkBlocks(table, [block], { isUrgent });
            verified.add(blockId(table, next));
          }
          if (!sameBytes(block.limit, key)) break;
        }
      }
    }
  }

  /** Returns undefined if the table has been deleted. */
  *indexOf(table: LiveTable, isUrgent = false): Reads<TableIndex | undefined> {
    const { number } = table;
    const loading = this.#loading.get(number);
    if (loading !== undefined && !isUrgent) yield loading;
    const known = this.#indexes.get(number);
    if (known && this.#system.clock.monotonicMs() <= known.untilMs) return known.index;
    const loaded = new Deferred<Buffer>();
    this.#loading.set(number, loaded);
    try {
      return this.#trust(number, yield* readTableIndex(this.#open(table, isUrgent)));
    } catch (error) {
      return ignoreDeleted(table, error);
    } finally {
      this.#loading.delete(number);
      loaded.resolve(emptyBytes);
    }
  }

  #trust(tableNumber: number, index: TableIndex): TableIndex {
    const nowMs = this.#system.clock.monotonicMs();
    this.#forget(tableNumber);
    for (const [oldest, { untilMs }] of this.#indexes) {
      const isFull = this.#indexBytes > maxIndexBytes && this.#indexes.size >= minIndexes;
      if (nowMs <= untilMs && !isFull) break;
      this.#forget(oldest);
    }
    const untilMs = nowMs + Math.max(indexTrustMs, index.bytes / trustedBytesPerMs);
    this.#indexes.set(tableNumber, { index, untilMs });
    this.#indexBytes += index.bytes;
    return index;
  }

  #forget(tableNumber: number): void {
    this.#indexBytes -= this.#indexes.get(tableNumber)?.index.bytes ?? 0;
    this.#indexes.delete(tableNumber);
  }

  /**
   * Verifies adjacent blocks, and returns a lower bound on their number of entries. A scan that
   * `verifiesRows` itself must get past a damaged block.
   */
  *checkBlocks(
    table: LiveTable,
    blocks: readonly BlockHandle[],
    { isUrgent = false, verifiesRows = false },
  ): Reads<number> {
    const file = this.#open(table, isUrgent, this.#scratch);
    let entries = 0;
    const start = Math.min(...blocks.map(({ offset }) => offset));
    for (const { size } of blocks) if (size > maxBorrowedBytes) this.onLargeBlock(size);
    try {
      const bytes = yield file.read(start, Math.max(...blocks.map(endOf)) - start);
      for (const block of blocks) {
        const stored = bytes.subarray(block.offset - start);
        if (!verifyBlock(file, block, stored)) {
          checkDamagedBlock(stored, block.size);
          this.#report(`level/${tableFileName(table)} is damaged at ${block.offset}`, verifiesRows);
        }
        entries += minEntriesOf(stored, block);
      }
    } catch (error) {
      ignoreDeleted(table, error);
    }
    return entries;
  }

  #report(problem: string, verifiesRows: boolean): void {
    if (this.#reported.has(problem)) return;
    this.#reported.add(problem);
    if (this.onDamage === undefined) return;
    this.onDamage(problem);
    // The reader may already have decided to rely on this node's copy.
    if (!verifiesRows) throw new StoreError('io', problem);
  }

  /** With `scratch`, each read may overwrite the result of the previous one. */
  #open(table: LiveTable, isUrgent: boolean, scratch?: Buffer): TableFile {
    const name = tableFileName(table);
    const whole = (length: number) => (bytes: Buffer | undefined) => {
      if (bytes === undefined) throw new TableDeleted();
      if (bytes.length < length) throw new LevelCorruptionError('its length is wrong');
      return bytes;
    };
    return {
      table,
      read: (offset, length) => {
        const read = this.#latency.allowsSync(isUrgent)
          ? this.#latency.measure(() => this.#files.readSync(name, offset, length, scratch))
          : this.#files.read(name, offset, length);
        return andThen(read, whole(length));
      },
      correct: (offset, byte) => {
        this.#files.patchSync(name, offset, byte);
        this.corrections += 1;
        this.#system.log.warning('corrected a flipped bit in a storage file; check the hardware', {
          file: `level/${name}`,
          offset,
        });
      },
    };
  }
}

/** Returns the position of the first table that has keys from `key` on, or the length of the run. */
export function firstTableFrom(run: SortedRun, key: Buffer): number {
  return findFirst(run.length, (at) => compareUserKey((run[at] as LiveTable).largest, key) >= 0);
}

function blockId(table: LiveTable, position: number): number {
  return table.number * 2 ** 20 + position;
}

function ignoreDeleted(table: LiveTable, error: unknown): undefined {
  if (error instanceof TableDeleted) return undefined;
  if (!(error instanceof LevelCorruptionError)) throw error;
  throw new StoreError('corrupt', `level/${tableFileName(table)} is damaged (${error.message})`);
}
