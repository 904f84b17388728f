/**
 * Holds back a node's writes while the ring takes a snapshot (rule: ring snapshots). A batch waits here
 * once it has its locks, so later requests queue behind it as they would behind any slow batch.
 */

import type { Batch, LockListener } from '../requests/batch.ts';

export class WriteGate {
  isClosed = false;
  #held: { readonly batch: Batch; readonly listener: LockListener }[] = [];

  close(): void {
    this.isClosed = true;
  }

  /** Resumes the waiting batches in order. */
  open(): void {
    const held = this.#held;
    this.isClosed = false;
    this.#held = [];
    for (const { batch, listener } of held) listener.onLocked(batch);
  }

  /**
   * Returns true if the batch must wait, and then passes it to `listener` later. A participant commits
   * nothing, and the transaction that it serves has already passed the gate of its own node.
   */
  holds(batch: Batch, listener: LockListener): boolean {
    if (!this.isClosed || batch.mode === 'participant') return false;
    if (batch.requests.every(({ isReadOnly }) => isReadOnly)) return false;
    this.#held.push({ batch, listener });
    return true;
  }
}
