/**
 * Remembers how far the disk of each member was, to notice when it has gone back: a restored
 * backup, or a log that lost its end. Batches on a disk are numbered, and every ping says with
 * which batch the sender's process began and up to which one its disk is synced.
 *
 * A disk that lacks a moment misses writes that other owners have; anti-entropy repairs that. A
 * disk that lacks more than `lastEchoMs` may hold values that were deleted since and forgotten by
 * all owners (replication/antientropy/reaper.ts). They would look like writes that the others have missed. So
 * its node must fill itself anew before it counts as an owner.
 *
 * This holds only if the earlier process is gone; while it lives, the new one runs on a copy of its
 * directory (twins.ts). The memory ends with this process.
 */
import { lastEchoMs } from '../transport/limits.ts';
import type { PeerId } from '../transport/transport.ts';

export interface DiskState {
  /** The boot nonce of the process. */
  readonly nonce: number;
  /** The last batch that it found on its disk. */
  readonly opened: number;
  /** The last batch that is synced now; 0: none since it began. */
  readonly synced: number;
}

interface Mark {
  readonly atMs: number;
  readonly synced: number;
}

interface Known {
  readonly nonce: number;
  readonly opened: number;
  /** The last batch that was synced long before the process was last heard from. */
  settled: number;
  /** What it has synced later, oldest first. */
  readonly marks: Mark[];
  /** When the link to the process was lost, if the process has not been heard since. */
  goneAtMs: number | undefined;
}

const markEveryMs = 5000;

export class DiskMemory {
  readonly #peers = new Map<PeerId, Known>();

  /**
   * False if the disk has gone back; the node must fill itself anew. `isEmptied`: this process has
   * deleted what it found. `sentAfterMs`: a moment at which the peer had not said this yet.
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
      // The last pings of a dead process may be read after the end of its link.
      if (sentAfterMs > (known.goneAtMs ?? 0)) known.goneAtMs = undefined;
      note(known, synced, nowMs);
      return true;
    }
    const before = known?.settled ?? 0;
    if (opened < before && !isEmptied) return known?.goneAtMs === undefined;
    // A disk that is being filled anew counts on from its copy, which must not be taken again.
    const settled = Math.min(before, opened + 1);
    this.#peers.set(peer, { nonce, opened, settled, marks: [], goneAtMs: undefined });
    return true;
  }

  /** The link to the process of this peer is lost or silent. */
  gone(peer: PeerId, nowMs: number): void {
    const known = this.#peers.get(peer);
    if (known !== undefined) known.goneAtMs = nowMs;
  }
}

/** The first batch that a process syncs comes after all that it found. */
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
