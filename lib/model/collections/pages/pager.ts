/**
 * Holds the pages of one collection. Pages are copy-on-write: once a page is frozen, a change creates
 * a page with a new number. A frozen root therefore describes a fixed state, which a checkpoint can
 * write and a snapshot can read while the collection keeps changing.
 *
 * All pages stay in memory until the pager is attached to a file.
 */
import { assert } from '../../../base/assert.ts';
import { notLoaded } from '../../../base/errors.ts';
import { Page, type TreeFormat } from './page.ts';
import type { PageCache, PageOwner } from './page-cache.ts';

export interface PageReader {
  get(id: number, format: TreeFormat): Page;
  /** Returns a value that its page omits. */
  readValue(name: string): string;
}

/** Its methods throw `notLoaded` if they cannot read synchronously. */
export interface PageSource extends PageReader {
  /** Returns a page number that has not been used before. */
  allocate(): number;
}

export interface FrozenPages {
  /** The pages to write. Pass each to `markWritten` once it can be read back. */
  readonly unwritten: readonly Page[];
  /** The pages that the frozen state no longer uses. */
  readonly freed: readonly number[];
}

export class Pager implements PageReader, PageOwner {
  /** The memory of the dirty and frozen pages. */
  unwrittenBytes = 0;
  /** The approximate stored size of the current pages. */
  storedBytes = 0;
  /** Set by every access, and cleared by the caller. */
  wasUsed = true;
  /** The next page number of a pager that is not attached. */
  nextId = 1;
  readonly #pages = new Map<number, Page>();
  readonly #dirty = new Set<Page>();
  #frozen: Page[] = [];
  #freed: number[] = [];
  #source: PageSource | undefined;
  #cache: PageCache | undefined;
  #isClosed = false;

  get isAttached(): boolean {
    return this.#source !== undefined;
  }

  /** True after `close`, or after a failed read that may have left a change half done. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  get dirtyPages(): number {
    return this.#dirty.size;
  }

  /** True if the state differs from the one that `takeFrozen` last returned. */
  get hasChanges(): boolean {
    return this.#dirty.size + this.#frozen.length + this.#freed.length > 0;
  }

  attach(source: PageSource, cache: PageCache): void {
    assert(this.#source === undefined, 'a pager can be attached only once');
    this.#source = source;
    this.#cache = cache;
    cache.addUnwritten(this.unwrittenBytes);
  }

  get(id: number, format: TreeFormat): Page {
    if (this.#isClosed) throw notLoaded;
    this.wasUsed = true;
    const cached = this.#pages.get(id);
    if (cached !== undefined) {
      cached.wasUsed = true;
      return cached;
    }
    const page = this.#read((source) => source.get(id, format));
    page.chargedBytes = page.memoryBytes;
    this.#pages.set(id, page);
    this.#cache?.addClean(page, this);
    return page;
  }

  /** Returns a page if it is in memory. Works even if the pager is closed. */
  peek(id: number): Page | undefined {
    return this.#pages.get(id);
  }

  readValue(name: string): string {
    return this.#read((source) => source.readValue(name));
  }

  #read<T>(read: (source: PageSource) => T): T {
    assert(this.#source !== undefined, 'the pages of an unattached pager must be in memory');
    try {
      return read(this.#source);
    } catch (error) {
      this.#isClosed = true;
      throw error;
    }
  }

  create(format: TreeFormat, isBranch: boolean): Page {
    return this.#addDirty(new Page(this.#allocate(), format, isBranch));
  }

  /** Returns the page if it is dirty, or else a dirty copy that replaces it. */
  writable(page: Page): Page {
    if (page.state === 'dirty') return page;
    const copy = page.copy(this.#allocate());
    this.release(page);
    return this.#addDirty(copy);
  }

  /** Updates the memory accounting after a dirty page has changed. */
  resized(page: Page): void {
    this.#charge(page, page.memoryBytes);
  }

  /** Called for a page that the collection no longer uses. */
  release(page: Page): void {
    if (page.state === 'dirty') {
      this.#dirty.delete(page);
      this.#pages.delete(page.id);
      this.#charge(page, 0);
      return;
    }
    this.#freed.push(page.id);
    this.storedBytes -= page.textBytes;
    const cached = this.#pages.get(page.id);
    if (cached?.state === 'clean') this.evict(cached);
  }

  evict(page: Page): void {
    this.#pages.delete(page.id);
    this.#cache?.removeClean(page);
  }

  /** Makes the current pages immutable. */
  freeze(): void {
    for (const page of this.#dirty) {
      page.state = 'frozen';
      this.storedBytes += page.textBytes;
      this.#frozen.push(page);
    }
    this.#dirty.clear();
  }

  /** Freezes the current state, and returns what has changed since the last call. */
  takeFrozen(): FrozenPages {
    this.freeze();
    const frozen = { unwritten: this.#frozen, freed: this.#freed };
    this.#frozen = [];
    this.#freed = [];
    return frozen;
  }

  markWritten(page: Page): void {
    if (this.#pages.get(page.id) !== page) return;
    this.#charge(page, 0);
    page.state = 'clean';
    page.chargedBytes = page.memoryBytes;
    this.#cache?.addClean(page, this);
  }

  /** Releases all memory. Any further access throws `notLoaded`. */
  close(): void {
    this.#isClosed = true;
    for (const page of this.#pages.values())
      if (page.state === 'clean') this.#cache?.removeClean(page);
    this.#cache?.addUnwritten(-this.unwrittenBytes);
    this.#cache = undefined;
    this.unwrittenBytes = 0;
    this.#pages.clear();
    this.#dirty.clear();
    this.#frozen = [];
  }

  #allocate(): number {
    return this.#source?.allocate() ?? this.nextId++;
  }

  #addDirty(page: Page): Page {
    if (this.#isClosed) throw notLoaded;
    this.#pages.set(page.id, page);
    this.#dirty.add(page);
    this.resized(page);
    return page;
  }

  #charge(page: Page, bytes: number): void {
    const added = bytes - page.chargedBytes;
    page.chargedBytes = bytes;
    this.unwrittenBytes += added;
    this.#cache?.addUnwritten(added);
  }
}
