/**
 * Decides which writes are admitted while members have full disks (storage/engine/disk-space.ts). Each
 * ping reports the sender's state.
 *
 * While the other members can take all writes, a full member stops coordinating and clients see no
 * errors. Otherwise it keeps coordinating so that data can be deleted, and commands that would add
 * data to it are refused before they execute. A single node is the simplest instance of that case.
 */

import type { DiskSpace } from '../../storage/engine/disk-space.ts';
import type { RingView } from './ring-view.ts';

const diskFull =
  'MISCONF no space left on device: commands that add data are refused until keys are deleted ' +
  'or disk space is added';
const tooLarge = 'MISCONF no space left on device for a write of this size';
const reclaiming =
  'MISCONF no space left on device until earlier deletes have been purged: retry later';

/** The tombstone of a small value is larger than the value, so many of them can fill the disk. */
const maxTombstones = 50_000;

export interface WriteCommand {
  /** The command may add data: it has Redis' `denyoom` flag. */
  readonly addsData: boolean;
  keysOf(args: readonly Buffer[]): readonly Buffer[];
}

export interface FullDisksOptions {
  readonly space: Pick<DiskSpace, 'isFull' | 'isExhausted' | 'fits'>;
  readonly ring: Pick<RingView, 'self' | 'active' | 'n' | 'isDown' | 'coordinatorOf' | 'placement'>;
  /** The write quorum of a database. */
  w(db: number): number;
  tombstones(): number;
}

export class FullDisks {
  readonly #options: FullDisksOptions;
  readonly #fullPeers = new Set<number>();

  constructor(options: FullDisksOptions) {
    this.#options = options;
  }

  setPeer(member: number, isFull: boolean): void {
    if (isFull) this.#fullPeers.add(member);
    else this.#fullPeers.delete(member);
  }

  /** False if this node's disk is full and the other members can take over its writes. */
  get mayCoordinate(): boolean {
    const { space, ring, w } = this.#options;
    if (!space.isFull) return true;
    const writable = this.#countWritable();
    return writable < w(0) || ring.active.length - writable >= ring.n;
  }

  /**
   * The error for a write that must not run, or undefined. With `usesReserve`, a command may add
   * data until the disk is exhausted.
   */
  refusal(
    command: WriteCommand,
    args: readonly Buffer[],
    db: number,
    usesReserve = false,
  ): string | undefined {
    const { space, tombstones } = this.#options;
    if (!command.addsData) {
      if (space.fits(0) || tombstones() <= maxTombstones || !this.mayCoordinate) return undefined;
      // Flushes have no keys and leave no tombstones.
      return command.keysOf(args).length > 0 ? reclaiming : undefined;
    }
    const isAnyFull = usesReserve ? space.isExhausted : space.isFull || this.#fullPeers.size > 0;
    if (isAnyFull && this.#needsFullMember(command.keysOf(args), db)) return diskFull;
    let bytes = 0;
    for (const { length } of args) bytes += length;
    return space.fits(bytes) || !this.mayCoordinate ? undefined : tooLarge;
  }

  #needsFullMember(keys: readonly Buffer[], db: number): boolean {
    const { ring, w } = this.#options;
    if (!ring.active.some((member) => this.isFull(member))) return false;
    const writable = this.#countWritable();
    if (writable < w(db)) return true;
    // A full coordinator is about to step down.
    if (writable >= w(0) && ring.active.length - writable < ring.n) return false;
    return keys.some((key) =>
      this.isFull(ring.coordinatorOf(ring.placement.slotOf(key)) ?? ring.self),
    );
  }

  #countWritable(): number {
    const { ring } = this.#options;
    return ring.active.filter((member) => !ring.isDown(member) && !this.isFull(member)).length;
  }

  isFull(member: number): boolean {
    const { space, ring } = this.#options;
    if (member === ring.self) return space.isFull;
    return this.#fullPeers.has(member) && !ring.isDown(member);
  }
}
