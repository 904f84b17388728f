/** Accounts for the pages of all collections, and evicts clean ones (CLOCK). */
import { LinkedMap } from '../../../base/linked-map.ts';
import type { Page } from './page.ts';

export interface PageOwner {
  evict(page: Page): void;
}

export interface PageCacheOptions {
  /** The memory that pages may use at the moment. */
  maxBytes(): number;
  /** Called whenever pages change while the cache needs a checkpoint. */
  onPressure(): void;
}

/** Unwritten pages may take this share of the cache before they must be written. */
const unwrittenShare = 3 / 4;

export class PageCache {
  bytes = 0;
  /** The part of `bytes` that cannot be evicted. */
  unwrittenBytes = 0;
  readonly #options: PageCacheOptions;
  /** Oldest first. */
  readonly #clean = new LinkedMap<Page, PageOwner>();

  constructor(options: PageCacheOptions) {
    this.#options = options;
  }

  get maxUnwrittenBytes(): number {
    return this.#options.maxBytes() * unwrittenShare;
  }

  get isUnderPressure(): boolean {
    return this.unwrittenBytes > this.maxUnwrittenBytes;
  }

  /** True if the unwritten pages alone exceed the limit. */
  get isOverfull(): boolean {
    return this.unwrittenBytes > this.#options.maxBytes();
  }

  addUnwritten(bytes: number): void {
    this.bytes += bytes;
    this.unwrittenBytes += bytes;
    if (bytes <= 0) return;
    this.trim();
    if (this.isUnderPressure) this.#options.onPressure();
  }

  addClean(page: Page, owner: PageOwner): void {
    this.bytes += page.chargedBytes;
    this.#clean.set(page, owner);
    this.trim();
  }

  removeClean(page: Page): void {
    this.bytes -= page.chargedBytes;
    this.#clean.delete(page);
  }

  /** Safe at any time: a clean page never changes, so its readers may keep using it. */
  trim(): void {
    const maxBytes = this.#options.maxBytes();
    while (this.bytes > maxBytes && this.#clean.oldest !== undefined) {
      const { key: page, value: owner } = this.#clean.oldest;
      if (page.wasUsed) this.#clean.set(page, owner);
      else owner.evict(page);
      page.wasUsed = false;
    }
  }
}
