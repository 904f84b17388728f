/**
 * A node of a counted B+tree (counted-tree.ts), and its stored form:
 *
 *   page         = u8 version (1) | u8 0 for a leaf, 1 for a branch | varint count | entries
 *   leaf entry   = name | value
 *   branch entry = sort prefix (7) | child page u48 | elements below it u48 | name | value
 *   name         = varint length | bytes
 *   value        = varint 2 * length | bytes, or varint 2 * length + 1 | its first 32 bytes
 *
 * The second form omits a long value that is stored elsewhere. A branch entry holds a lower bound
 * for its child, and searches ignore that of the first entry.
 */
import { ByteReader } from '../../../base/byte-reader.ts';
import {
  readLatin1,
  timestampBytes,
  varintBytes,
  writeLatin1,
  writeTimestamp,
  writeU48,
  writeVarint,
} from '../../../base/bytes.ts';
import { previewBytes } from './ordering.ts';

const version = 1;
const branchEntryBytes = timestampBytes + 12;
/** Approximate memory of a page and of each entry, excluding names and values. */
const pageOverheadBytes = 400;
const entryOverheadBytes = 80;

export interface OmittedValue {
  readonly preview: string;
  readonly length: number;
}

export type PageValue = string | OmittedValue;

/** The sort order of a tree, and which values its pages leave out. */
export interface TreeFormat {
  /** Returns a number below 2^53 that is compared first, which avoids most string comparisons. */
  prefixOf(name: string, value: string): number;
  /** True if equal prefixes are ordered by value and then by name, instead of by name alone. */
  readonly comparesValues: boolean;
  omits(value: string): boolean;
}

export class Page {
  readonly id: number;
  readonly format: TreeFormat;
  /**
   * Only a dirty page may change. A frozen page awaits its write, and only a clean page may be
   * evicted.
   */
  state: 'dirty' | 'frozen' | 'clean' = 'dirty';
  wasUsed = false;
  /** The memory that the page cache has last recorded for this page. */
  chargedBytes = 0;
  /** The length of the names and values that the stored form includes. */
  textBytes = 0;
  prefixes: number[] = [];
  names: string[] = [];
  values: PageValue[] = [];
  /** Undefined in a leaf. */
  children: number[] | undefined;
  counts: number[] | undefined;
  /** The length of the long values that are in memory until the page is written. */
  #heldBytes = 0;

  constructor(id: number, format: TreeFormat, isBranch: boolean) {
    this.id = id;
    this.format = format;
    this.children = isBranch ? [] : undefined;
    this.counts = isBranch ? [] : undefined;
  }

  get length(): number {
    return this.names.length;
  }

  /** The number of elements in this subtree. */
  get total(): number {
    return this.counts?.reduce((sum, count) => sum + count, 0) ?? this.length;
  }

  get memoryBytes(): number {
    return pageOverheadBytes + this.length * entryOverheadBytes + this.textBytes + this.#heldBytes;
  }

  insert(at: number, prefix: number, name: string, value: PageValue): void {
    insertAt(this.prefixes, at, prefix);
    insertAt(this.names, at, name);
    insertAt(this.values, at, value);
    this.#count(name, value, 1);
  }

  /** Completes an entry that has just been inserted in a branch. */
  insertChild(at: number, child: Page): void {
    insertAt(this.children as number[], at, child.id);
    insertAt(this.counts as number[], at, child.total);
  }

  replace(at: number, prefix: number, name: string, value: PageValue): void {
    this.#count(this.names[at] as string, this.values[at] as PageValue, -1);
    this.prefixes[at] = prefix;
    this.names[at] = name;
    this.values[at] = value;
    this.#count(name, value, 1);
  }

  remove(at: number): void {
    this.#count(this.names[at] as string, this.values[at] as PageValue, -1);
    removeAt(this.prefixes, at);
    removeAt(this.names, at);
    removeAt(this.values, at);
    if (this.children === undefined) return;
    removeAt(this.children, at);
    removeAt(this.counts as number[], at);
  }

  /** Appends the entries of `source`, starting with the one at `from`. */
  append(source: Page, from = 0): void {
    for (let at = from; at < source.length; at += 1) {
      const [name, value] = [source.names[at] as string, source.values[at] as PageValue];
      this.insert(this.length, source.prefixes[at] as number, name, value);
      this.children?.push(source.children?.[at] as number);
      this.counts?.push(source.counts?.[at] as number);
    }
  }

  truncate(length: number): void {
    while (this.length > length) this.remove(this.length - 1);
  }

  copy(id: number): Page {
    const copy = new Page(id, this.format, false);
    copy.prefixes = this.prefixes.slice();
    copy.names = this.names.slice();
    copy.values = this.values.slice();
    copy.children = this.children?.slice();
    copy.counts = this.counts?.slice();
    copy.textBytes = this.textBytes;
    copy.#heldBytes = this.#heldBytes;
    return copy;
  }

  /** Returns the stored form. The long values are dropped from memory too. */
  encode(): Buffer {
    this.#omitLongValues();
    const { children, counts, length, names, prefixes, values } = this;
    let size = 2 + varintBytes(length) + this.textBytes;
    for (let at = 0; at < length; at += 1) {
      size += varintBytes((names[at] as string).length);
      size += varintBytes(2 * (values[at] as PageValue).length);
    }
    const bytes = Buffer.allocUnsafe(size + (children ? length * branchEntryBytes : 0));
    bytes[0] = version;
    bytes[1] = children ? 1 : 0;
    let offset = writeVarint(bytes, length, 2);
    for (let at = 0; at < length; at += 1) {
      if (children !== undefined) {
        offset = writeTimestamp(bytes, prefixes[at] as number, offset);
        offset = writeU48(bytes, children[at] as number, offset);
        offset = writeU48(bytes, counts?.[at] as number, offset);
      }
      const name = names[at] as string;
      const value = values[at] as PageValue;
      const isWhole = typeof value === 'string';
      offset = writeLatin1(bytes, writeVarint(bytes, name.length, offset), name);
      offset = writeVarint(bytes, 2 * value.length + (isWhole ? 0 : 1), offset);
      offset = writeLatin1(bytes, offset, isWhole ? value : value.preview);
    }
    return bytes;
  }

  /** Throws a CodecError if the bytes are malformed. */
  static decode(id: number, format: TreeFormat, bytes: Buffer): Page {
    const reader = new ByteReader('an index page', bytes);
    const found = reader.byte();
    if (found !== version) throw reader.error(`has unknown version ${found}`);
    const page = new Page(id, format, reader.byte() === 1);
    const readText = (length: number): string => {
      reader.ensureAvailable(length);
      reader.at += length;
      return length === 0 ? '' : readLatin1(bytes, reader.at - length, reader.at);
    };
    for (let left = reader.varint(); left > 0; left -= 1) {
      const prefix = page.children && reader.timestamp();
      page.children?.push(reader.u48());
      page.counts?.push(reader.u48());
      const name = readText(reader.varint());
      const tagged = reader.varint();
      const length = Math.floor(tagged / 2);
      const text = readText(tagged % 2 === 0 ? length : previewBytes);
      const value = tagged % 2 === 0 ? text : { preview: text, length };
      page.insert(page.length, prefix ?? format.prefixOf(name, text), name, value);
    }
    reader.expectEnd();
    if (page.length === 0) throw reader.error('is empty');
    page.state = 'clean';
    return page;
  }

  #omitLongValues(): void {
    for (let at = 0; at < this.length && this.#heldBytes > 0; at += 1) {
      const value = this.values[at] as PageValue;
      if (typeof value !== 'string' || !this.format.omits(value)) continue;
      // A slice would keep the whole value alive.
      const preview = Buffer.from(value.slice(0, previewBytes), 'latin1').toString('latin1');
      this.values[at] = { preview, length: value.length };
      this.#heldBytes -= value.length;
    }
  }

  #count(name: string, value: PageValue, sign: 1 | -1): void {
    const isWhole = typeof value === 'string';
    const isHeld = isWhole && this.format.omits(value);
    if (isHeld) this.#heldBytes += sign * value.length;
    this.textBytes += sign * (name.length + (isWhole && !isHeld ? value.length : previewBytes));
  }
}

function insertAt<T>(items: T[], at: number, item: T): void {
  if (at === items.length) items.push(item);
  else if (at === 0) items.unshift(item);
  else items.splice(at, 0, item);
}

function removeAt<T>(items: T[], at: number): void {
  if (at === items.length - 1) items.pop();
  else if (at === 0) items.shift();
  else items.splice(at, 1);
}
