/**
 * The queue of rumours to gossip. Each is transmitted a limited number of times. The least
 * transmitted go first, and the newest among those. A new rumour about a member replaces the
 * previous one.
 *
 * Invariant: a rumour's level is its transmission count. Replaced rumours stay in their level and
 * are dropped lazily.
 */
import type { PeerId } from '../transport/transport.ts';

interface Rumour {
  readonly id: PeerId;
  readonly bytes: Buffer;
}

/**
 * Returns 4 * ceil(log10(n + 1)), the number of transmissions after which a rumour has almost
 * certainly reached all n members.
 */
export function retransmitLimit(memberCount: number): number {
  return 4 * Math.ceil(Math.log10(memberCount + 1));
}

export class RumourQueue {
  readonly #current = new Map<PeerId, Rumour>();
  /** Rumours indexed by transmission count, with the newest last in each level. */
  readonly #levels: Rumour[][] = [];

  get count(): number {
    return this.#current.size;
  }

  add(id: PeerId, bytes: Buffer): void {
    const rumour = { id, bytes };
    this.#current.set(id, rumour);
    this.#level(0).push(rumour);
  }

  /**
   * Returns the next rumours to send and increments their transmission counts. The first rumour may
   * exceed the byte limit.
   */
  take(maxBytes: number, maxTransmissions: number): Buffer[] {
    const selected: { readonly rumour: Rumour; readonly transmissions: number }[] = [];
    let bytes = 0;
    for (let level = this.#firstLevel(); level >= 0; level = this.#firstLevel()) {
      const rumour = this.#level(level).at(-1) as Rumour;
      bytes += rumour.bytes.length;
      if (bytes > maxBytes && selected.length > 0) break;
      this.#level(level).pop();
      selected.push({ rumour, transmissions: level + 1 });
    }
    for (const { rumour, transmissions } of selected.toReversed()) {
      if (transmissions >= maxTransmissions) this.#current.delete(rumour.id);
      else this.#level(transmissions).push(rumour);
    }
    return selected.map(({ rumour }) => rumour.bytes);
  }

  /** Returns the lowest non-empty level, or -1. Drops any replaced rumours that it encounters. */
  #firstLevel(): number {
    for (const [index, level] of this.#levels.entries()) {
      for (let last = level.at(-1); last !== undefined; last = level.at(-1)) {
        if (this.#current.get(last.id) === last) return index;
        level.pop();
      }
    }
    return -1;
  }

  #level(index: number): Rumour[] {
    const level = this.#levels[index] ?? [];
    this.#levels[index] = level;
    return level;
  }
}
