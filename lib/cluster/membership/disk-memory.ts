/**
 * Detects when a member's disk has been rolled back, for example by a restored backup or a
 * truncated log. Storage batches are numbered, and every ping reports the sender's last batch at
 * startup and its last synced batch.
 *
 * A short rollback only loses writes that other owners still have, and anti-entropy repairs it. A
 * disk rolled back by more than `lastEchoMs` may contain deleted values whose tombstones all owners
 * have since purged (replication/antientropy/reaper.ts). These would look like missed writes and be
 * resurrected, so the node must rebuild before it serves as an owner.
 *
 * This applies only if the previous process has exited. Otherwise the new one is a clone running on
 * a copy of its directory (twins.ts). The history is kept in memory only.
 */
import { lastEchoMs } from '../transport/limits.ts';
import type { PeerId } from '../transport/transport.ts';

export interface DiskState {
  /** The boot nonce of the process. */
  readonly nonce: number;
  /** The last batch on disk when the process started. */
  readonly opened: number;
  /** The last synced batch, or 0 if the process has not synced any yet. */
  readonly synced: number;
}

interface Mark {
  readonly atMs: number;
  readonly synced: number;
}

interface Known {
  readonly nonce: number;
  readonly opened: number;
  /**
   * The last batch that was synced well before the latest ping. A restarted node must still have
   * it.
   */
  settled: number;
  /** More recent sync positions, oldest first. */
  readonly marks: Mark[];
  /** When the link to the process was lost. Undefined if it has been heard from since. */
  goneAtMs: number | undefined;
}

const markEveryMs = 5000;

export class DiskMemory {
  readonly #peers = new Map<PeerId, Known>();

  /**
   * Returns false if the peer's disk was rolled back, so that it must rebuild. `isWiped` means that
   * its process has discarded the data it found. `sentAfterMs` is a lower bound on when the ping
   * was sent.
   */
  accepts(
    peer: PeerId,
    disk: DiskState,
    isEmptied: boolean,
    nowMs: number,
    sentAfterMs = nowMs,
  ): boolean {
    const { nonce, opened, synced } = disk;
    const known = this.#peers.get(peer);
    if (known?.nonce === nonce) {
      // A dead process's last pings may be read after its link has closed.
      if (sentAfterMs > (known.goneAtMs ?? 0)) known.goneAtMs = undefined;
      note(known, synced, nowMs);
      return true;
    }
    const before = known?.settled ?? 0;
    if (opened < before && !isEmptied) return known?.goneAtMs === undefined;
    // A rebuilding node continues the batch numbers of the stale copy, and that copy must not be
    // accepted if it is restored again.
    const settled = Math.min(before, opened + 1);
    this.#peers.set(peer, { nonce, opened, settled, marks: [], goneAtMs: undefined });
    return true;
  }

  /** Records that the link to the peer has closed or gone silent. */
  gone(peer: PeerId, nowMs: number): void {
    const known = this.#peers.get(peer);
    if (known !== undefined) known.goneAtMs = nowMs;
  }
}

/**
 * Records a sync position. Once a process has synced any batch, everything it found at startup is
 * durable too.
 */
function note(known: Known, synced: number, nowMs: number): void {
  const { marks, opened } = known;
  if (synced > 0) known.settled = Math.max(known.settled, opened);
  if (nowMs - (marks.at(-1)?.atMs ?? Number.NEGATIVE_INFINITY) >= markEveryMs) {
    marks.push({ atMs: nowMs, synced });
  }
  while (marks[0] !== undefined && nowMs - marks[0].atMs >= lastEchoMs) {
    known.settled = Math.max(known.settled, marks[0].synced);
    marks.shift();
  }
}
