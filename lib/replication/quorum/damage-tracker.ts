/**
 * Tracks whether this node or a peer may have lost records (rule: corruption is not absence). Until they are
 * restored from the other owners, such a node must not execute writes against its local replica
 * alone: if it saw no items in a list, it would delete the list and its items on every owner.
 * Members report this state in their pings, so that an owner that missed a write does not rely on a
 * damaged node to complete its read quorum.
 */

import { isRefusedWith } from '../../cluster/transport/transport.ts';
import type { Store } from '../../storage/engine/store.ts';

export class DamageTracker {
  readonly #store: Pick<Store, 'corruptRecords' | 'isUnverified' | 'lostRecords'>;
  /** The value of `count` before the latest anti-entropy exchanges with all other owners. */
  repairedCount = 0;
  /** Members whose latest ping reported possible damage. */
  readonly #members = new Set<number>();

  constructor(store: Pick<Store, 'corruptRecords' | 'isUnverified' | 'lostRecords'>) {
    this.#store = store;
  }

  /** Number of records found lost or corrupt since startup. */
  get count(): number {
    return this.#store.lostRecords + this.#store.corruptRecords;
  }

  /**
   * True if there is unrepaired damage, or if a storage check is running and may find some.
   */
  get isPossible(): boolean {
    return this.#store.isUnverified || this.count > this.repairedCount;
  }

  updateMember(member: number, isPossible: boolean): void {
    if (isPossible) this.#members.add(member);
    else this.#members.delete(member);
  }

  /** True if this node or `member` may be damaged. */
  isPossibleAt(member: number): boolean {
    return this.isPossible || (this.#members.size > 0 && this.#members.has(member));
  }

  /** True if this node or any of `members` may be damaged. */
  isPossibleAmong(members: readonly number[]): boolean {
    if (this.isPossible) return true;
    return this.#members.size > 0 && members.some((member) => this.#members.has(member));
  }
}

/**
 * Returns the access mode for merging a delayed record, such as a hint. It may be older than the
 * contents of a corrupt row, so if there are other owners it must not overwrite that row, which a
 * quorum repair will replace.
 */
export function delayedMergeAccess({ n }: { readonly n: number }): 'change' | 'overwrite' {
  return n > 1 ? 'change' : 'overwrite';
}

/** True if a peer rejected the request because its row is corrupt. */
export function isPeerCorruptionError(error: unknown): boolean {
  return isRefusedWith(error, 'corrupt');
}
