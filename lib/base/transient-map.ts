/**
 * A long-lived map of short-lived entries, such as the requests in flight.
 *
 * A plain `Map` would defeat generational garbage collection. Whenever V8 replaces a map's hash
 * table, the old table keeps its entries and points to the new one. Once one table has reached the
 * old generation, it therefore keeps all later tables alive, with their deleted entries, until the
 * next full collection. Moving the entries to a new `Map` from time to time ends that chain.
 */

const minDeletionsPerMove = 16;

export class TransientMap<K, V> {
  #map = new Map<K, V>();
  #deletions = 0;

  get size(): number {
    return this.#map.size;
  }

  has(key: K): boolean {
    return this.#map.has(key);
  }

  get(key: K): V | undefined {
    return this.#map.get(key);
  }

  set(key: K, value: V): void {
    this.#map.set(key, value);
  }

  /** Returns true if the key was present. Takes amortized constant time. */
  delete(key: K): boolean {
    if (!this.#map.delete(key)) return false;
    this.#deletions += 1;
    if (this.#deletions >= minDeletionsPerMove + 2 * this.#map.size) {
      this.#map = new Map(this.#map);
      this.#deletions = 0;
    }
    return true;
  }

  // These return arrays in insertion order. An iterator would go stale when `delete` replaces the
  // underlying `Map`.

  keys(): K[] {
    return [...this.#map.keys()];
  }

  values(): V[] {
    return [...this.#map.values()];
  }

  entries(): [K, V][] {
    return [...this.#map];
  }
}
