/**
 * A fixed view of a large collection that can be read piece by piece while the collection changes.
 * It keeps a frozen root, and saves the row of each long value before that row is replaced.
 */
import { CodecError } from '../../../base/byte-reader.ts';
import { ownedCopy } from '../../../base/bytes.ts';
import { notLoaded, StoreError } from '../../../base/errors.ts';
import { toHashableString } from '../../../base/hashable.ts';
import { noop } from '../../../base/maybe-promise.ts';
import { emptyRecord } from '../../../model/causal/record.ts';
import type { Element } from '../../../model/collections/pages/ordering.ts';
import { Page, type TreeFormat } from '../../../model/collections/pages/page.ts';
import type { PageReader } from '../../../model/collections/pages/pager.ts';
import { TreeReader } from '../../../model/collections/pages/tree-reader.ts';
import { packedRecord } from '../../records/packed-elements.ts';
import {
  type OpenIndex,
  type OpenIndexDeps,
  type Visibility,
  visibleValueIn,
} from './open-index.ts';
import type { PageFile } from './page-files.ts';

/** Saved rows beyond this size go to disk. */
const maxSavedBytes = 4 * 1024 * 1024;
/** An estimate of the memory of an element, so that a piece of tiny ones is bounded too. */
const elementOverheadBytes = 64;

/** The ranks [from, to) of the primary order, or of the value order. */
export interface SnapshotRange {
  readonly from: number;
  readonly to: number;
  readonly isByValue?: boolean;
  readonly isReverse?: boolean;
}

export class IndexSnapshot implements PageReader {
  readonly index: OpenIndex;
  /** Set by every read, and cleared by the caller. */
  wasUsed = true;
  readonly #deps: OpenIndexDeps;
  readonly #tree: TreeReader;
  readonly #range: SnapshotRange;
  readonly #visibility: Visibility;
  readonly #minRowBytes: number;
  /** The rows that have been replaced, or their page numbers in `#overflow`. */
  readonly #saved = new Map<string, Buffer | number>();
  #savedBytes = 0;
  #overflow: PageFile | undefined;
  /** The name of the first element that may still be read, and its offset in the range. */
  #position = { offset: 0, prefix: 0, name: '' };
  #isClosed = false;

  /** Rows shorter than `minRowBytes` have their value in the pages. */
  constructor(deps: OpenIndexDeps, index: OpenIndex, range: SnapshotRange, minRowBytes: number) {
    const { pager, primary, byValue } = index.paged;
    const tree = range.isByValue ? byValue : primary;
    this.#range = range;
    this.#deps = deps;
    this.index = index;
    this.#minRowBytes = minRowBytes;
    this.#visibility = index.visibility;
    pager.freeze();
    this.#tree = new TreeReader(this, tree.format, tree);
    index.snapshots += 1;
    index.file.pin();
  }

  get size(): number {
    return this.#range.to - this.#range.from;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /**
   * Returns about `maxBytes` of elements from an offset in the range: a multiple of `multiple`,
   * except at the end. Returns undefined if the snapshot is closed or a later offset has been read.
   * Rejects with a StoreError or CodecError if data is damaged.
   */
  async read(
    offset: number,
    maxBytes: number,
    multiple: number,
  ): Promise<readonly Element[] | undefined> {
    this.wasUsed = true;
    while (!this.#isClosed && offset >= this.#position.offset) {
      try {
        return this.#readNow(offset, maxBytes, multiple);
      } catch (error) {
        if (error instanceof StoreError || error instanceof CodecError)
          this.#deps.onFailure(this.index, error);
        if (error !== notLoaded) throw error;
        await this.#deps.store.available();
      }
    }
    return undefined;
  }

  #readNow(offset: number, maxBytes: number, multiple: number): readonly Element[] {
    const elements: Element[] = [];
    let bytes = 0;
    const { from, to, isReverse } = this.#range;
    const rest = isReverse
      ? this.#tree.range(from, to - offset, true)
      : this.#tree.range(from + offset, to);
    for (const element of rest) {
      elements.push(element);
      bytes += elementOverheadBytes + element.name.length + element.value.length;
      if (bytes >= maxBytes && elements.length % multiple === 0) break;
    }
    const name = elements[0]?.name;
    if (name !== undefined)
      this.#position = { offset, name, prefix: this.#tree.format.prefixOf(name, '') };
    return elements;
  }

  get(id: number, format: TreeFormat): Page {
    const { file, paged } = this.index;
    return paged.pager.peek(id) ?? Page.decode(id, format, this.#deps.files.read(file, id));
  }

  readValue(name: string): string {
    const saved = this.#saved.get(toHashableString(name));
    const row =
      typeof saved === 'number' ? this.#deps.files.read(this.#overflow as PageFile, saved) : saved;
    return visibleValueIn(row ?? this.index.readRow(name), this.#visibility, this.index.kind, name);
  }

  /** Call before an element's row is written or deleted. `row` is empty if it has none yet. */
  beforeChange(name: string, row: Buffer): void {
    const isShort = row.length < this.#minRowBytes;
    if (isShort && packedRecord(this.#visibility.packs, this.index.kind, name) === emptyRecord)
      return;
    if (this.#hasPassed(name)) return;
    const key = toHashableString(name);
    if (this.#saved.has(key)) return;
    this.#saved.set(key, ownedCopy(row));
    this.#savedBytes += row.length;
    if (this.#savedBytes > maxSavedBytes && !isShort) this.#moveToDisk(key, row);
  }

  #hasPassed(name: string): boolean {
    // The value order omits no values.
    if (this.#range.isByValue || this.#range.isReverse) return this.#range.isByValue === true;
    const prefix = this.#tree.format.prefixOf(name, '');
    const position = this.#position;
    return prefix === position.prefix ? name < position.name : prefix < position.prefix;
  }

  #moveToDisk(key: string, row: Buffer): void {
    const { files, store } = this.#deps;
    if (this.#overflow === undefined) {
      this.#overflow = files.create(1);
      files.acquire(this.#overflow);
    }
    const page = this.#overflow.nextPage++;
    this.#overflow.storedBytes += row.length;
    store
      .write([files.encodePage(this.#overflow, page, row)])
      .listen(() => this.#isClosed || this.#saved.set(key, page), noop);
  }

  close(): void {
    if (this.#isClosed) return;
    const { files, store } = this.#deps;
    const { index } = this;
    this.#isClosed = true;
    this.#saved.clear();
    index.snapshots -= 1;
    index.file.unpin();
    const deletes = index.file.retire([]);
    if (deletes.length > 0) store.write(deletes).listen(noop, noop);
    if (this.#overflow !== undefined) files.release(this.#overflow);
  }
}
