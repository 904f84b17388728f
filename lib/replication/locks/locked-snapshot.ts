/**
 * A snapshot of many keys on a single node. It locks the keys instead of copying their values. When
 * another request waits for a key, the snapshot copies that value and releases the lock, so a slow
 * reader does not hold up writers.
 */

import { hashableKey } from '../../base/hashable.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { Deferred } from '../../base/maybe-promise.ts';
import type { Timer, Timers } from '../../base/runtime/interfaces.ts';
import { yieldToEventLoop } from '../../base/runtime/time-slicing.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import type { KeyLocator } from '../../storage/records/record-key.ts';
import type { KeySnapshot } from '../operations/coordinator.ts';
import type { LockRequest, LockTable } from './lock-table.ts';
import { keyLockId } from './lock-table.ts';

export interface LockedSnapshotDeps {
  readonly locator: KeyLocator;
  readonly locks: LockTable;
  readonly timers: Timers;
  /** Reads a key without waiting for its lock. */
  read(key: Buffer): MaybePromise<VisibleValue | undefined>;
}

/**
 * Once it has copied this much, the snapshot makes writers wait for `graceMs`. It then releases all
 * its locks, and the remaining reads return current values.
 */
const maxCopiedBytes = 64 * 1024 * 1024;
const graceMs = 2000;
/** Looking for waiters visits every lock, so larger snapshots do it less often. */
const minCheckMs = 5;
const checkMsPerLock = 0.0005;
const copiesPerSlice = 1024;

export class LockedSnapshot implements KeySnapshot, LockRequest {
  readonly opened: Deferred<KeySnapshot> = new Deferred<KeySnapshot>();
  readonly lockIds: readonly number[];
  awaitedLocks = 0;
  readonly #deps: LockedSnapshotDeps;
  readonly #keys: readonly Buffer[];
  /** The lock of each key. */
  readonly #keyLocks: readonly number[];
  readonly #held: Set<number>;
  readonly #copies = new Map<string, VisibleValue | undefined>();
  #copiedBytes = 0;
  /** The keys before this index will not be read again. */
  #position = 0;
  #timer: Timer | undefined;

  constructor(deps: LockedSnapshotDeps, keys: readonly Buffer[]) {
    this.#deps = deps;
    this.#keys = keys;
    this.#keyLocks = keys.map((key) => keyLockId(deps.locator.hashOf(key)));
    this.#held = new Set(this.#keyLocks);
    this.lockIds = [...this.#held];
  }

  onLocked(): void {
    this.#scheduleCheck();
    this.opened.resolve(this);
  }

  read(index: number): MaybePromise<VisibleValue | undefined> {
    const key = this.#keys[index] as Buffer;
    this.#position = index + 1;
    if (this.#copies.size === 0) return this.#deps.read(key);
    const name = hashableKey(key);
    return this.#copies.has(name) ? this.#copies.get(name) : this.#deps.read(key);
  }

  close(): void {
    this.#timer?.cancel();
    this.#release([...this.#held]);
  }

  #scheduleCheck(): void {
    this.#after(Math.max(minCheckMs, this.#held.size * checkMsPerLock), () => {
      // If a value cannot be copied, the reader gets that error when it reaches the key.
      this.#yieldToWaiters().catch(() => this.#after(graceMs, () => this.close()));
    });
  }

  #after(delayMs: number, run: () => void): void {
    if (this.#held.size > 0) this.#timer = this.#deps.timers.after(delayMs, run);
  }

  async #yieldToWaiters(): Promise<void> {
    const wanted = new Set<number>();
    for (const id of this.#held) if (this.#deps.locks.lastWaiterFor(id)) wanted.add(id);
    if (wanted.size === 0 || (await this.#copyValues(wanted))) {
      this.#release([...wanted]);
      this.#scheduleCheck();
    } else this.#after(graceMs, () => this.close());
  }

  /** Copies the unread values under these locks. Returns false if they do not fit. */
  async #copyValues(lockIds: ReadonlySet<number>): Promise<boolean> {
    for (let at = this.#position; at < this.#keys.length && this.#held.size > 0; at += 1) {
      if (at < this.#position || !lockIds.has(this.#keyLocks[at] as number)) continue;
      const key = this.#keys[at] as Buffer;
      const name = hashableKey(key);
      if (this.#copies.has(name)) continue;
      if (this.#copiedBytes > maxCopiedBytes) return false;
      const value = await this.#deps.read(key);
      this.#copies.set(name, value);
      this.#copiedBytes += value?.bytes.length ?? 0;
      if (this.#copies.size % copiesPerSlice === 0) await yieldToEventLoop(this.#deps.timers);
    }
    return true;
  }

  #release(ids: readonly number[]): void {
    const lockIds = ids.filter((id) => this.#held.delete(id));
    this.#deps.locks.release({ lockIds });
  }
}
