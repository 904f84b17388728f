/**
 * A map that finds its oldest entry in O(1), for caches that evict. To find the first entry of a
 * native `Map`, V8 skips over all deleted entries before it, which takes a millisecond in a table
 * of a million.
 */
export interface Entry<K, V> {
  readonly key: K;
  readonly value: V;
}

interface Link<K, V> {
  readonly key: K;
  value: V;
  older: Link<K, V> | undefined;
  newer: Link<K, V> | undefined;
}

export class LinkedMap<K, V> {
  readonly #links = new Map<K, Link<K, V>>();
  #oldest: Link<K, V> | undefined;
  #newest: Link<K, V> | undefined;

  get size(): number {
    return this.#links.size;
  }

  /** The least recently set entry. */
  get oldest(): Entry<K, V> | undefined {
    return this.#oldest;
  }

  /** In no particular order. */
  entries(): IterableIterator<Entry<K, V>> {
    return this.#links.values();
  }

  has(key: K): boolean {
    return this.#links.has(key);
  }

  get(key: K): V | undefined {
    return this.#links.get(key)?.value;
  }

  /** Sets the value and makes the entry the newest, even if the key already existed. */
  set(key: K, value: V): void {
    let link = this.#links.get(key);
    if (link === undefined) {
      link = { key, value, older: undefined, newer: undefined };
      this.#links.set(key, link);
    } else this.#unlink(link);
    link.value = value;
    link.older = this.#newest;
    link.newer = undefined;
    if (this.#newest === undefined) this.#oldest = link;
    else this.#newest.newer = link;
    this.#newest = link;
  }

  delete(key: K): void {
    const link = this.#links.get(key);
    if (link === undefined) return;
    this.#links.delete(key);
    this.#unlink(link);
  }

  clear(): void {
    this.#links.clear();
    this.#oldest = undefined;
    this.#newest = undefined;
  }

  #unlink({ older, newer }: Link<K, V>): void {
    if (older === undefined) this.#oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.#newest = older;
    else newer.older = older;
  }
}
