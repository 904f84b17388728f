/** The keys that may be evicted, and a set of them from which random samples can be drawn. */
import { toHashableString } from '../../base/hashable.ts';
import type { Random } from '../../base/runtime/interfaces.ts';

export interface Candidate {
  /** The storage key, from `mapKey`. */
  readonly name: string;
  readonly db: number;
  readonly slot: number;
  readonly hash32: number;
  /** For a collection, the time of its creation. */
  readonly writtenAtMs: number;
  readonly expireAtMs: number;
  readonly isCollection: boolean;
  /** The size of the key's own row, without any elements. */
  readonly bytes: number;
}

/** Approximate memory per candidate, apart from its name. */
const overheadBytes = 220;

export class CandidateSet {
  /** Approximate memory use. */
  bytes = 0;
  readonly #all: Candidate[] = [];
  readonly #positions = new Map<string, number>();

  has(name: string): boolean {
    return this.#positions.has(toHashableString(name));
  }

  put(candidate: Candidate): void {
    const id = toHashableString(candidate.name);
    const at = this.#positions.get(id) ?? this.#all.length;
    if (at === this.#all.length) {
      this.#positions.set(id, at);
      this.bytes += overheadBytes + candidate.name.length;
    }
    this.#all[at] = candidate;
  }

  remove(name: string): void {
    const id = toHashableString(name);
    const at = this.#positions.get(id);
    if (at === undefined) return;
    const last = this.#all.pop() as Candidate;
    if (at < this.#all.length) {
      this.#all[at] = last;
      this.#positions.set(toHashableString(last.name), at);
    }
    this.#positions.delete(id);
    this.bytes -= overheadBytes + name.length;
  }

  /** Returns `count` different candidates, or all if there are fewer. */
  sample(count: number, random: Random): readonly Candidate[] {
    const stride = Math.max(this.#all.length / count, 1);
    return Array.from(
      { length: Math.min(count, this.#all.length) },
      (_, at) => this.#all[Math.floor(at * stride) + random.below(Math.floor(stride))] as Candidate,
    );
  }
}
