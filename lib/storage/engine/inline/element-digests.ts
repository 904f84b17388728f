/**
 * Remembers which elements the engine holds for a key, as a keyed 64-bit digest of their names. A
 * batch that deletes exactly those then needs no read to know that nothing remains. Without this, it
 * would read the inline row, or search for separate rows before removing the spill marker.
 *
 * The table is set-associative, and forgets a key if its bucket is full. A digest also depends on its
 * key, so one that is mistaken for another key's merely fails to match.
 */
import { writeLatin1 } from '../../../base/bytes.ts';
import { type Hash64, halfSipHash64 } from '../../../base/keyed-hash.ts';
import { inlineSuffix } from './inline-row.ts';

/** The element rows that the engine holds for a key. */
export interface Listing {
  /** The element keys without the collection's key. */
  readonly suffixes: readonly string[];
  readonly isSpilled: boolean;
}

/** An entry is a tag, which is 0 if the entry is free, and the two halves of a digest. */
const entryWords = 3;
const bucketEntries = 4;
/** The table takes up to 6 MB, which are allocated a page at a time. */
const pageBuckets = 512;
const pageCount = 256;

export class ElementDigests {
  readonly #secret: Hash64;
  readonly #scratch = Buffer.alloc(256);
  readonly #pages = new Map<number, Int32Array>();
  #scans = 0;

  constructor(secret: Hash64) {
    this.#secret = secret;
  }

  /** Call once a batch has added or deleted elements. Omit `listing` if they are not known. */
  set(parent: Buffer, listing?: Listing): void {
    const key = this.#hashOf(parent);
    this.#store(key, listing && this.#digestOf(key, listing));
  }

  /**
   * Call when a scan of all elements begins. Returns the function that takes its result, which counts
   * only if `set` was not called for the key meanwhile.
   */
  begin(parent: Buffer): (listing: Listing) => void {
    const key = this.#hashOf(parent);
    this.#scans = (this.#scans + 1) | 0;
    const ticket = { low: this.#scans, high: 1 };
    this.#store(key, ticket);
    return (listing) => {
      if (this.#holds(key, ticket)) this.#store(key, this.#digestOf(key, listing));
    };
  }

  /** Returns the key's stored form if its digest matches exactly these elements, else undefined. */
  match(parent: Buffer, suffixes: readonly string[]): 'inline' | 'spilled' | undefined {
    const key = this.#hashOf(parent);
    const digest = this.#digestOf(key, { suffixes, isSpilled: false });
    if (this.#holds(key, digest)) return 'inline';
    this.#toggle(digest, key, inlineSuffix);
    return this.#holds(key, digest) ? 'spilled' : undefined;
  }

  clear(): void {
    this.#pages.clear();
  }

  #hashOf(parent: Buffer): Hash64 {
    const hash = { low: 0, high: 0 };
    halfSipHash64(this.#secret, parent, parent.length, hash);
    return hash;
  }

  #digestOf(key: Hash64, { suffixes, isSpilled }: Listing): Hash64 {
    const digest = { low: 0, high: 0 };
    this.#toggle(digest, key, '');
    if (isSpilled) this.#toggle(digest, key, inlineSuffix);
    for (const suffix of suffixes) this.#toggle(digest, key, suffix);
    return digest;
  }

  #toggle(digest: Hash64, key: Hash64, suffix: string): void {
    const { low, high } = digest;
    const { length } = suffix;
    const bytes = length <= this.#scratch.length ? this.#scratch : Buffer.allocUnsafe(length);
    writeLatin1(bytes, 0, suffix);
    halfSipHash64(key, bytes, length, digest);
    digest.low ^= low;
    digest.high ^= high;
  }

  #holds(key: Hash64, { low, high }: Hash64): boolean {
    const page = this.#pages.get(pageOf(key));
    const at = page && findEntry(page, key, tagOf(key));
    return at !== undefined && page?.[at + 1] === low && page[at + 2] === high;
  }

  #store(key: Hash64, digest: Hash64 | undefined): void {
    let page = this.#pages.get(pageOf(key));
    const own = page && findEntry(page, key, tagOf(key));
    if (digest === undefined) {
      if (page !== undefined && own !== undefined) page[own] = 0;
      return;
    }
    if (page === undefined) {
      page = new Int32Array(pageBuckets * bucketEntries * entryWords);
      this.#pages.set(pageOf(key), page);
    }
    const at = own ?? findEntry(page, key, 0) ?? entryOf(key, (digest.low >>> 0) % bucketEntries);
    page[at] = tagOf(key);
    page[at + 1] = digest.low;
    page[at + 2] = digest.high;
  }
}

function findEntry(page: Int32Array, key: Hash64, tag: number): number | undefined {
  for (let index = 0; index < bucketEntries; index += 1)
    if (page[entryOf(key, index)] === tag) return entryOf(key, index);
  return undefined;
}

function tagOf({ high }: Hash64): number {
  return high | 1;
}

function pageOf({ low }: Hash64): number {
  return (low >>> 16) & (pageCount - 1);
}

function entryOf({ low }: Hash64, index: number): number {
  return ((low & (pageBuckets - 1)) * bucketEntries + index) * entryWords;
}
