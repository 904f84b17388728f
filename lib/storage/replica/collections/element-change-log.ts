/**
 * Tracks element changes so that a coordinator can sync a collection from this replica
 * incrementally. For each key and requesting node, it logs the changes that did not come directly
 * from that node, and hands out a cursor into the log. Comparing a collection of any size then
 * takes one small request, and only changed elements are sent. This also works when two nodes
 * alternate as coordinator, for example when one runs a queue's scripts and the other its
 * single-key commands.
 */
import { LinkedMap } from '../../../base/linked-map.ts';
import type { Random } from '../../../base/runtime/interfaces.ts';

interface PeerLog {
  /** The cursor position of the first entry in `changes`. */
  first: number;
  /** Names of changed elements, in order. `metaChange` marks a change to the key itself. */
  readonly changes: string[];
}

/**
 * Maximum number of tracked keys. The least recently requested key is evicted and needs a full
 * comparison next time.
 */
const maxKeys = 100_000;
/**
 * Maximum number of changes logged per key and node. Beyond this, a full read costs little more.
 */
const maxChanges = 5000;
/** Maximum number of changes logged across all keys. */
const maxTotalChanges = 200_000;
const metaChange = '';
const noChanges = { isSame: true, elements: [] } as const;

export class ElementChangeLog {
  readonly #random: Random;
  /** Change logs by key ID, then by requesting node. */
  readonly #logs = new LinkedMap<string, Map<string, PeerLog>>();
  #totalChanges = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  get isIdle(): boolean {
    return this.#logs.size === 0;
  }

  /**
   * Returns the names of the elements changed since `cursor`, or undefined if the cursor is
   * unknown. `isSame` is true if neither the elements nor the key changed.
   */
  since(
    key: string,
    requester: string,
    cursor: number,
  ): { readonly isSame: boolean; readonly elements: readonly string[] } | undefined {
    const log = this.#logs.get(key)?.get(requester);
    const offset = log === undefined ? -1 : cursor - log.first;
    if (log === undefined || offset < 0 || offset > log.changes.length) return undefined;
    if (offset === log.changes.length) return noChanges;
    const elements = new Set(log.changes.slice(offset));
    elements.delete(metaChange);
    return { isSame: false, elements: [...elements] };
  }

  /**
   * Returns the current cursor for a requesting node. Call before reading the elements for that
   * node.
   */
  cursorFor(key: string, requester: string): number {
    const logsByPeer = this.#logs.get(key) ?? new Map<string, PeerLog>();
    const log = logsByPeer.get(requester) ?? { first: this.#randomCursor(), changes: [] };
    // Older entries matter only to a concurrent read, which will then restart.
    if (log.changes.length > maxChanges / 2) {
      this.#totalChanges -= log.changes.length;
      log.first += log.changes.splice(0).length;
    }
    logsByPeer.set(requester, log);
    this.#logs.set(key, logsByPeer);
    const { size, oldest } = this.#logs;
    if (size > maxKeys && oldest !== undefined) this.#evict(oldest.key);
    return log.first + log.changes.length;
  }

  /**
   * Logs a change to an element, or to the key itself if `element` is omitted. `source` is the
   * coordinator that sent the change and need not be told about it.
   */
  changed(key: string, source: string | undefined, element: string = metaChange): void {
    const logsByPeer = this.#logs.get(key);
    if (logsByPeer === undefined) return;
    for (const [requester, { changes }] of logsByPeer) {
      if (requester === source) continue;
      if (changes.length === maxChanges) {
        this.#totalChanges -= changes.length;
        logsByPeer.delete(requester);
      } else {
        changes.push(element);
        this.#totalChanges += 1;
      }
    }
    if (logsByPeer.size === 0) this.#logs.delete(key);
    if (this.#totalChanges <= maxTotalChanges) return;
    this.#logs.clear();
    this.#totalChanges = 0;
  }

  #evict(key: string): void {
    for (const { changes } of this.#logs.get(key)?.values() ?? []) {
      this.#totalChanges -= changes.length;
    }
    this.#logs.delete(key);
  }

  /** Returns a random nonzero starting cursor with enough headroom never to overflow. */
  #randomCursor(): number {
    return 1 + Math.floor(this.#random.u48() / 2);
  }
}
