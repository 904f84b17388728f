/**
 * Tracks whether sloppy writes are still on their way to their owners. Such a write may be on one
 * owner or none, so a read quorum need not include it (rule: ordered handoff).
 */

import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';

export class SloppyWriteTracker {
  readonly #hints: Pick<HintStore, 'mayHoldPartial'>;
  readonly #ring: Pick<RingView, 'retained'>;
  /** Members whose latest ping reported partial hints. */
  readonly #holders = new Set<number>();

  constructor(hints: Pick<HintStore, 'mayHoldPartial'>, ring: Pick<RingView, 'retained'>) {
    this.#hints = hints;
    this.#ring = ring;
  }

  updateMember(member: number, holdsSloppyWrites: boolean): void {
    if (holdsSloppyWrites) this.#holders.add(member);
    else this.#holders.delete(member);
  }

  get areUndelivered(): boolean {
    if (this.#hints.mayHoldPartial) return true;
    return (
      this.#holders.size > 0 && this.#ring.retained.some((member) => this.#holders.has(member))
    );
  }
}
