/**
 * Whether this node may lack records that it has held (rule: no guessing). Until the other owners
 * have given them back, it does not decide on its own copies alone: a list of which it sees no item
 * would end, and take all items along at every owner. Members say it in their pings: an owner that
 * has missed a write must not take the answer of such a node for that of a quorum.
 */

import { isRefusedWith } from '../../../cluster/transport/transport.ts';
import type { Store } from '../../../storage/engine/store.ts';

export class Damage {
  readonly #store: Pick<Store, 'corruptRecords' | 'lostRecords' | 'verified'>;
  /** The `count` before the latest comparisons with all other owners. */
  mendedCount = 0;
  /** Members that have said last that it is possible for them. */
  readonly #members = new Set<number>();

  constructor(store: Pick<Store, 'corruptRecords' | 'lostRecords' | 'verified'>) {
    this.#store = store;
  }

  /** Records that were found lost or corrupt since the start. */
  get count(): number {
    return this.#store.lostRecords + this.#store.corruptRecords;
  }

  /** Some was found and is not mended yet, or the check after the start may still find some. */
  get isPossible(): boolean {
    return this.#store.verified.pending || this.count > this.mendedCount;
  }

  hear(member: number, isPossible: boolean): void {
    if (isPossible) this.#members.add(member);
    else this.#members.delete(member);
  }

  /** At this node, or at one of these members. */
  isPossibleAmong(members: readonly number[]): boolean {
    if (this.isPossible) return true;
    return this.#members.size > 0 && members.some((member) => this.#members.has(member));
  }
}

/**
 * How a record is merged that has waited somewhere, as a hint has. It may be older than what a
 * corrupt row held, so that is left to a repair from a quorum, if there are other owners.
 */
export function accessOfLate({ n }: { readonly n: number }): 'change' | 'overwrite' {
  return n > 1 ? 'change' : 'overwrite';
}

/** Whether a member has refused because its row is corrupt. */
export function isCorruptThere(error: unknown): boolean {
  return isRefusedWith(error, 'corrupt');
}
