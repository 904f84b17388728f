/**
 * Verifies the blocks that an iterator reads (table-guard.ts). The iterator merges all sorted runs, and
 * in each it is at the next entry after its position, which may be in the following block.
 */
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { KeyRange } from '../storage.ts';
import { internalKeyTagBytes } from './level-coding.ts';
import type { SortedRun } from './live-tables.ts';
import type { LiveTable } from './manifest.ts';
import { firstTableFrom, type TableGuard } from './table-guard.ts';
import { type Reads, runReads } from './table-reader.ts';

const blocksPerRead = { first: 2, later: 4 };

interface RunPosition {
  readonly run: SortedRun;
  table: number;
  /** The next block to verify, or undefined on entering a table. */
  block: number | undefined;
  /** The far end of the last verified block. */
  last: Buffer | undefined;
  /** The far end of the block before it. The iterator is safe at any earlier key. */
  safeUntil: Buffer | undefined;
}

export class RangeCheck {
  readonly #guard: TableGuard;
  readonly #verifiesRows: boolean;
  readonly #start: Buffer;
  readonly #end: Buffer;
  readonly #direction: 1 | -1;
  /** The runs that have unverified blocks in the range, starting with the one that is furthest behind. */
  readonly #runs: RunPosition[];
  /** The reads whose blocks the iterator has not reached. */
  #ahead: { readonly from: Buffer; readonly entries: number; readonly bytes: number }[] = [];

  constructor(
    guard: TableGuard,
    runs: readonly SortedRun[],
    range: KeyRange,
    verifiesRows: boolean,
  ) {
    const { from, to, reverse = false } = range;
    this.#guard = guard;
    this.#verifiesRows = verifiesRows;
    [this.#start, this.#end, this.#direction] = reverse ? [to, from, -1] : [from, to, 1];
    this.#runs = runs.map((run) => {
      const table = Math.min(firstTableFrom(run, this.#start), run.length - (reverse ? 1 : 0));
      return { run, table, block: undefined, last: undefined, safeUntil: undefined };
    });
  }

  /** True if every block has been verified that the iterator reads up to `key`, or to its end. */
  covers(key: Buffer | undefined): boolean {
    const [first] = this.#runs;
    return first === undefined || (key !== undefined && this.#compare(first.safeUntil, key) > 0);
  }

  /** True if the range is verified for this many entries or bytes beyond `key`, or to its end. */
  isAhead(entries: number, bytes: number, key: Buffer | undefined): boolean {
    this.#ahead = this.#ahead.filter(({ from }) => this.#compare(from, key) > 0);
    const total = (field: 'entries' | 'bytes'): number =>
      this.#ahead.reduce((sum, read) => sum + read[field], 0);
    return this.covers(undefined) || total('entries') >= entries || total('bytes') >= bytes;
  }

  /** Verifies a few more blocks. The range must not be covered yet. */
  step(): MaybePromise<void> {
    return runReads(this.#step());
  }

  *#step(): Reads<void> {
    const position = this.#runs[0] as RunPosition;
    const table = position.run[position.table];
    if (table !== undefined) yield* this.#advance(position, table);
    if (table === undefined || this.#compare(position.safeUntil, this.#end) > 0) this.#runs.shift();
    this.#runs.sort((a, b) => this.#compare(a.safeUntil, b.safeUntil));
  }

  *#advance(position: RunPosition, table: LiveTable): Reads<void> {
    const direction = this.#direction;
    const index = yield* this.#guard.indexOf(table);
    if (index === undefined) return this.#leaveTable(position);
    const first = position.block ?? Math.min(index.seek(this.#start), index.blocks - 1);
    const wanted = position.last === undefined ? blocksPerRead.first : blocksPerRead.later;
    const left = direction > 0 ? index.blocks - first : first + 1;
    const numbers = Array.from(
      { length: Math.min(wanted, left) },
      (_, at) => first + at * direction,
    );
    const blocks = numbers.map((at) => index.block(at));
    const entries = yield* this.#guard.checkBlocks(table, blocks, {
      verifiesRows: this.#verifiesRows,
    });
    const bytes = blocks.reduce((sum, { size }) => sum + size, 0);
    if (position.safeUntil !== undefined)
      this.#ahead.push({ from: position.safeUntil, entries, bytes });
    for (const at of numbers) {
      // The limit in the index may lie beyond the table, and so within the next one.
      const isEdge = at === (direction > 0 ? index.blocks - 1 : 0);
      const edge = direction > 0 ? table.largest : table.smallest;
      position.safeUntil = position.last;
      position.last = isEdge
        ? edge.subarray(0, -internalKeyTagBytes)
        : index.block(direction > 0 ? at : at - 1).limit;
    }
    position.block = first + numbers.length * direction;
    if (numbers.length === left) this.#leaveTable(position);
  }

  #leaveTable(position: RunPosition): void {
    position.table += this.#direction;
    position.block = undefined;
  }

  /** Compares in the direction of the iterator. Undefined is before every key. */
  #compare(a: Buffer | undefined, b: Buffer | undefined): number {
    if (a === undefined || b === undefined)
      return Number(b === undefined) - Number(a === undefined);
    return this.#direction * a.compare(b);
  }
}
