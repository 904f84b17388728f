/**
 * Tells the members that decide on a key cheaply what this replica holds of its elements that they
 * do not know. For each of them it notes the changes that have not come straight from that member,
 * and gives it a number that says how far it has been told. So a collection is compared with one
 * small question, whatever its size, and only what is new is sent, also where two members decide on
 * it in turn: one runs the scripts of a queue, another the commands on this key alone.
 */
import { LinkedMap } from '../../../base/linked-map.ts';
import type { Random } from '../../../base/runtime/ports.ts';

interface News {
  /** The number of a member that has not been told of any of the changes. */
  first: number;
  /** Elements, in the order of their changes; `ofKey` for the key itself. */
  readonly changes: string[];
}

/** Keys at once: the one asked for longest ago is forgotten, and compared as a whole next time. */
const keysMax = 100_000;
/** Changes noted for one member; with more, reading everything costs little more. */
const changesMax = 5000;
/** Changes noted of all keys. */
const notedMax = 200_000;
const ofKey = '';
const noChanges = { isSame: true, elements: [] } as const;

export class ElementNews {
  readonly #random: Random;
  /** By the id of the key, then by the member that asks. */
  readonly #news = new LinkedMap<string, Map<string, News>>();
  #notedCount = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  get isIdle(): boolean {
    return this.#news.size === 0;
  }

  /**
   * What has changed since the member was given the number: elements, as text; undefined: that
   * is not known. `isSame`: nothing, the key included.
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

  /** The number for a member; call it before the elements are read for it. */
  begin(key: string, asker: string): number {
    const known = this.#news.get(key) ?? new Map<string, News>();
    const news = known.get(asker) ?? { first: this.#draw(), changes: [] };
    // The earlier ones matter only to another reading that is under way, which then begins anew.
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
   * An element of the key has changed; left out: the key itself. `by`: the member whose decision
   * that was, if it sent it.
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

  /** Not 0, and with room for all changes to come. */
  #draw(): number {
    return 1 + Math.floor(this.#random.u48() / 2);
  }
}
