/**
 * Remembers which elements a scan has found if they are about to be deleted. The batch that deletes
 * them all then needs no read to know that nothing remains. Without this, it would read the inline row
 * again, or search for separate rows before removing the spill marker.
 */
import { LinkedMap } from '../../../base/linked-map.ts';

/** The element rows that the engine held for a key when the scan began. */
export interface Listing {
  /** The element keys without the collection's key. */
  readonly suffixes: readonly string[];
  readonly isSpilled: boolean;
}

interface Entry {
  /** Undefined until the scan has reached its end. */
  listing: Listing | undefined;
  bytes: number;
}

/** Enough for a write buffer full of deletions, which is how long they take to reach the engine. */
const maxBytes = 16 * 1024 * 1024;
/** Approximate memory per key and per element, apart from their names. */
const entryBytes = 250;
const suffixBytes = 32;

export class RemovalListings {
  /** By the `mapKey` of the collection's key. */
  readonly #entries = new LinkedMap<string, Entry>();
  #bytes = 0;

  /** Call when a scan of all elements begins. Returns the function that takes its result. */
  begin(id: string): (listing: Listing) => void {
    this.take(id);
    const entry: Entry = { listing: undefined, bytes: 0 };
    this.#entries.set(id, entry);
    this.#grow(entry, entryBytes + id.length);
    return (listing) => {
      if (this.#entries.get(id) !== entry || entry.listing !== undefined) return;
      entry.listing = listing;
      this.#grow(
        entry,
        listing.suffixes.reduce((sum, { length }) => sum + suffixBytes + length, 0),
      );
    };
  }

  /**
   * Removes and returns the listing of a key. Call before a batch changes the
   * key's elements, and again afterwards, because a scan may have begun in between.
   */
  take(id: string): Listing | undefined {
    const entry = this.#entries.get(id);
    if (entry === undefined) return undefined;
    this.#entries.delete(id);
    this.#bytes -= entry.bytes;
    return entry.listing;
  }

  clear(): void {
    this.#entries.clear();
    this.#bytes = 0;
  }

  #grow(entry: Entry, bytes: number): void {
    entry.bytes += bytes;
    this.#bytes += bytes;
    while (this.#bytes > maxBytes) this.take(this.#entries.oldest?.key as string);
  }
}
