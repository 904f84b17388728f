/**
 * Rumours still to be spread. Each is told a number of times, those told least often first, and of
 * these the newest. A newer rumour of the same member replaces the older one.
 *
 * Invariant: the level of a rumour is how often it was told. Outdated rumours stay in their level
 * and are dropped when their turn comes.
 */
import type { PeerId } from '../transport/transport.ts';

interface Rumour {
  readonly id: PeerId;
  readonly bytes: Buffer;
}

/** 4 * ceil(log10(n + 1)): after so many tellings all members have almost certainly heard it. */
export function tellingsFor(membersCount: number): number {
  return 4 * Math.ceil(Math.log10(membersCount + 1));
}

export class Rumours {
  readonly #current = new Map<PeerId, Rumour>();
  /** Rumours by how often they were told; the newest at the end of each level. */
  readonly #levels: Rumour[][] = [];

  get count(): number {
    return this.#current.size;
  }

  add(id: PeerId, bytes: Buffer): void {
    const rumour = { id, bytes };
    this.#current.set(id, rumour);
    this.#level(0).push(rumour);
  }

  /** Takes rumours to tell now, up to `bytesMax` but at least one, and counts them as told. */
  take(bytesMax: number, tellings: number): Buffer[] {
    const told: { readonly rumour: Rumour; readonly times: number }[] = [];
    let bytes = 0;
    for (let level = this.#firstLevel(); level >= 0; level = this.#firstLevel()) {
      const rumour = this.#level(level).at(-1) as Rumour;
      bytes += rumour.bytes.length;
      if (bytes > bytesMax && told.length > 0) break;
      this.#level(level).pop();
      told.push({ rumour, times: level + 1 });
    }
    for (const { rumour, times } of told.toReversed()) {
      if (times >= tellings) this.#current.delete(rumour.id);
      else this.#level(times).push(rumour);
    }
    return told.map(({ rumour }) => rumour.bytes);
  }

  /** The lowest level with a rumour, or -1. Drops outdated rumours on the way. */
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
