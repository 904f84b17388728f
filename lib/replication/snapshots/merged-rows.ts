/** Merges sorted streams of records from several nodes into one, with a single record per key. */

import { sameBytes } from '../../base/bytes.ts';
import { noop } from '../../base/maybe-promise.ts';
import { mergeRecords, type Record } from '../../model/causal/record.ts';
import { decodeRecord } from '../../model/causal/record-codec.ts';
import { keySuccessor } from '../../storage/engine/keys.ts';
import type { SnapshotPage, SnapshotRow } from './snapshot-messages.ts';

export interface MergedRow {
  readonly key: Buffer;
  readonly record: Record;
  /** The size of the key and of the first copy of the record. */
  readonly bytes: number;
}

/** Reads the page that starts at a data key. */
export type PageReader = (from: Buffer) => Promise<SnapshotPage>;

/** Has one page in memory, and the next one on its way. */
class RowStream {
  readonly #read: PageReader;
  #rows: readonly SnapshotRow[] = [];
  #at = 0;
  #next: Promise<SnapshotPage> | undefined;

  constructor(read: PageReader, from: Buffer) {
    this.#read = read;
    this.#request(from);
  }

  /** Undefined at the end of a page. */
  get head(): SnapshotRow | undefined {
    return this.#rows[this.#at];
  }

  get needsPage(): boolean {
    return this.#at === this.#rows.length && this.#next !== undefined;
  }

  advance(): void {
    this.#at += 1;
  }

  async loadPage(): Promise<void> {
    if (this.#next === undefined) return;
    const { rows, isLast } = await this.#next;
    const last = rows.at(-1);
    this.#rows = rows;
    this.#at = 0;
    this.#next = undefined;
    if (!isLast && last !== undefined) this.#request(keySuccessor(last.key));
  }

  #request(from: Buffer): void {
    this.#next = this.#read(from);
    // The failure is reported when the page is needed, which may be never.
    this.#next.catch(noop);
  }
}

/** Limits how long storing one batch blocks the event loop. */
const maxBatchRows = 32;

/** Yields the rows from the data key `from` on, in key order. */
export async function* mergeStreams(
  readers: readonly PageReader[],
  from: Buffer,
): AsyncGenerator<readonly MergedRow[], void, void> {
  let streams = readers.map((read) => new RowStream(read, from));
  for (;;) {
    for (const stream of streams) if (stream.needsPage) await stream.loadPage();
    streams = streams.filter(({ head }) => head !== undefined);
    if (streams.length === 0) return;
    const rows: MergedRow[] = [];
    while (rows.length < maxBatchRows && streams.every(({ head }) => head !== undefined))
      rows.push(takeLowest(streams));
    yield rows;
  }
}

/** Removes the lowest key from every stream that has it. All streams must have a row. */
function takeLowest(streams: readonly RowStream[]): MergedRow {
  let lowest: RowStream[] = [];
  let first: SnapshotRow | undefined;
  for (const stream of streams) {
    const head = stream.head as SnapshotRow;
    const order = first === undefined ? -1 : Buffer.compare(head.key, first.key);
    if (order < 0) [first, lowest] = [head, [stream]];
    else if (order === 0) lowest.push(stream);
  }
  const { key, record: encoded } = first as SnapshotRow;
  let record = decodeRecord(encoded);
  for (const stream of lowest) {
    const other = (stream.head as SnapshotRow).record;
    if (other !== encoded && !sameBytes(other, encoded))
      record = mergeRecords(record, decodeRecord(other));
    stream.advance();
  }
  return { key, record, bytes: key.length + encoded.length };
}
