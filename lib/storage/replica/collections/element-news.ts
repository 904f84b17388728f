/**
 * Tracks element changes so that a coordinator can sync a collection from this replica
 * incrementally. For each key and requesting node, it logs the changes that did not come directly
 * from that node, and hands out a cursor into the log. Comparing a collection of any size then
 * takes one small request, and only changed elements are sent. This also works when two nodes
 * alternate as coordinator, for example when one runs a queue's scripts and the other its
 * single-key commands.
 */
import { LinkedMap } from '../../../base/linked-map.ts';
import type { Random } from '../../../base/runtime/ports.ts';

interface News {
  /** The cursor position of the first entry in `changes`. */
  first: number;
  /** Names of changed elements, in order. `metaChange` marks a change to the key itself. */
  readonly changes: string[];
}

/**
 * Maximum number of tracked keys. The least recently requested key is evicted and needs a full
 * comparison next time.
 */
const keysMax = 100_000;
/**
 * Maximum number of changes logged per key and node. Beyond this, a full read costs little more.
 */
const changesMax = 5000;
/** Maximum number of changes logged across all keys. */
const notedMax = 200_000;
const ofKey = '';
const noChanges = { isSame: true, elements: [] } as const;

export class ElementNews {
  readonly #random: Random;
  /** Change logs by key ID, then by requesting node. */
  readonly #news = new LinkedMap<string, Map<string, News>>();
  #notedCount = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  get isIdle(): boolean {
    return this.#news.size === 0;
  }

  /**
   * Returns the names of the elements changed since `cursor`, or undefined if the cursor is
   * unknown. `isSame` is true if neither the elements nor the key changed.
   */
  since(
    key: string,
    asker: string,
    number: number,
  ): { readonly isSame: boolean; readonly elements: readonly string[] } | undefined {
    const news = this.#news.get(key)?.get(asker);
    const told = news === undefined ? -1 : number - news.first;
    if (news === undefined || told < 0 || told > news.changes.length) return undefined;
    if (told === news.changes.length) return noChanges;
    const elements = new Set(news.changes.slice(told));
    elements.delete(ofKey);
    return { isSame: false, elements: [...elements] };
  }

  /**
   * Returns the current cursor for a requesting node. Call before reading the elements for that
   * node.
   */
  begin(key: string, asker: string): number {
    const known = this.#news.get(key) ?? new Map<string, News>();
    const news = known.get(asker) ?? { first: this.#draw(), changes: [] };
    // Older entries matter only to a concurrent read, which will then restart.
    if (news.changes.length > changesMax / 2) {
      this.#notedCount -= news.changes.length;
      news.first += news.changes.splice(0).length;
    }
    known.set(asker, news);
    this.#news.set(key, known);
    const { size, oldest } = this.#news;
    if (size > keysMax && oldest !== undefined) this.#forget(oldest.key);
    return news.first + news.changes.length;
  }

  /**
   * Logs a change to an element, or to the key itself if `element` is omitted. `source` is the
   * coordinator that sent the change and need not be told about it.
   */
  changed(key: string, by: string | undefined, element: string = ofKey): void {
    const known = this.#news.get(key);
    if (known === undefined) return;
    for (const [asker, { changes }] of known) {
      if (asker === by) continue;
      if (changes.length === changesMax) {
        this.#notedCount -= changes.length;
        known.delete(asker);
      } else {
        changes.push(element);
        this.#notedCount += 1;
      }
    }
    if (known.size === 0) this.#news.delete(key);
    if (this.#notedCount <= notedMax) return;
    this.#news.clear();
    this.#notedCount = 0;
  }

  #forget(key: string): void {
    for (const { changes } of this.#news.get(key)?.values() ?? []) {
      this.#notedCount -= changes.length;
    }
    this.#news.delete(key);
  }

  /** Returns a random nonzero starting cursor with enough headroom never to overflow. */
  #draw(): number {
    return 1 + Math.floor(this.#random.u48() / 2);
  }
}
