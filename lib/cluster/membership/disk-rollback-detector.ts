/**
 * Detects when a member's disk has been rolled back, for example by a restored backup or a
 * truncated log. Storage batches are numbered, and every ping reports the sender's last batch at
 * startup and its last synced batch.
 *
 * A short rollback only loses writes that other owners still have, and anti-entropy repairs it. A
 * disk rolled back by more than `maxMessageEffectMs` may contain deleted values whose tombstones all owners
 * have since purged (replication/antientropy/reaper.ts). These would look like missed writes and be
 * resurrected, so the node must rebuild before it serves as an owner.
 *
 * This applies only if the previous process has exited. Otherwise the new one is a clone running on
 * a copy of its directory (clone-detector.ts). The history is kept in memory only.
 */
import { maxMessageEffectMs } from '../transport/limits.ts';
import type { PeerId } from '../transport/transport.ts';

export interface DiskState {
  /** The boot nonce of the process. */
  readonly nonce: number;
  /** The last batch on disk when the process started. */
  readonly opened: number;
  /** The last synced batch, or 0 if the process has not synced any yet. */
  readonly synced: number;
}

interface SyncMark {
  readonly atMs: number;
  readonly synced: number;
}

interface DiskHistory {
  readonly nonce: number;
  readonly opened: number;
  /**
   * The last batch that was synced well before the latest ping. A restarted node must still have
   * it.
   */
  requiredBatch: number;
  /** More recent sync positions, oldest first. */
  readonly marks: SyncMark[];
  /** When the link to the process was lost. Undefined if it has been heard from since. */
  disconnectedAtMs: number | undefined;
}

const markEveryMs = 5000;

export class DiskRollbackDetector {
  readonly #peers = new Map<PeerId, DiskHistory>();

  /**
   * Returns false if the peer's disk was rolled back, so that it must rebuild. `isWiped` means that
   * its process has discarded the data it found. `sentAfterMs` is a lower bound on when the ping
   * was sent.
   */
  accepts(
    peer: PeerId,
    disk: DiskState,
    isWiped: boolean,
    nowMs: number,
    sentAfterMs = nowMs,
  ): boolean {
    const { nonce, opened, synced } = disk;
    const known = this.#peers.get(peer);
    if (known?.nonce === nonce) {
      // A dead process's last pings may be read after its link has closed.
      if (sentAfterMs > (known.disconnectedAtMs ?? 0)) known.disconnectedAtMs = undefined;
      recordSync(known, synced, nowMs);
      return true;
    }
    const before = known?.requiredBatch ?? 0;
    if (opened < before && !isWiped) return known?.disconnectedAtMs === undefined;
    // A rebuilding node continues the batch numbers of the stale copy, and that copy must not be
    // accepted if it is restored again.
    const requiredBatch = Math.min(before, opened + 1);
    this.#peers.set(peer, { nonce, opened, requiredBatch, marks: [], disconnectedAtMs: undefined });
    return true;
  }

  /** Records that the link to the peer has closed or gone silent. */
  onDisconnected(peer: PeerId, nowMs: number): void {
    const known = this.#peers.get(peer);
    if (known !== undefined) known.disconnectedAtMs = nowMs;
  }
}

/**
 * Records a sync position. Once a process has synced any batch, everything it found at startup is
 * durable too.
 */
function recordSync(known: DiskHistory, synced: number, nowMs: number): void {
  const { marks, opened } = known;
  if (synced > 0) known.requiredBatch = Math.max(known.requiredBatch, opened);
  if (nowMs - (marks.at(-1)?.atMs ?? Number.NEGATIVE_INFINITY) >= markEveryMs) {
    marks.push({ atMs: nowMs, synced });
  }
  while (marks[0] !== undefined && nowMs - marks[0].atMs >= maxMessageEffectMs) {
    known.requiredBatch = Math.max(known.requiredBatch, marks[0].synced);
    marks.shift();
  }
}
