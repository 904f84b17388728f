/**
 * Queues collections with so many dead elements that removing their rows takes seconds. They are
 * processed one at a time as throttled background work. If the queue falls behind, throttling stops
 * so that the disk does not fill up.
 */

import { StoreError } from '../../base/errors.ts';
import { Deferred } from '../../base/maybe-promise.ts';
import type { BackgroundThrottle } from '../../base/runtime/admission-controller.ts';
import type { WorkerSystem } from '../../base/runtime/worker.ts';
import { Worker } from '../../base/runtime/worker.ts';
import { copyRecordKey, type RecordKey } from '../records/record-key.ts';

/** Throttling stops when more keys than this are queued. */
const maxThrottledBacklog = 2;

/** Removes a key's dead rows in steps, for as long as `shouldContinue` returns true. */
export type RemoveDeadRows = (
  meta: RecordKey,
  shouldContinue: () => Promise<boolean>,
) => Promise<void>;

export class BulkCleanupQueue {
  readonly #worker: Worker;
  readonly #background: BackgroundThrottle;
  readonly #remove: RemoveDeadRows;
  /** Queued keys, by ID. */
  readonly #waiting = new Map<string, RecordKey>();
  /** The id of the key whose rows are being removed. */
  #current: string | undefined;
  /** Resolves after the next step. */
  #awaited: Deferred<void> | undefined;

  constructor(system: WorkerSystem, background: BackgroundThrottle, remove: RemoveDeadRows) {
    this.#background = background;
    this.#remove = remove;
    this.#worker = new Worker(system, 'bulk-cleanup', () => this.#removeAll());
  }

  has({ id }: RecordKey): boolean {
    return id === this.#current || this.#waiting.has(id);
  }

  get isBusy(): boolean {
    return this.#current !== undefined;
  }

  /** Resolves after the next step, and lets the one after it run without throttling. */
  nextStep(): PromiseLike<void> | undefined {
    if (this.isBusy) this.#awaited ??= new Deferred();
    return this.#awaited;
  }

  /**
   * Queues a key. If it is already being processed, it gets another pass for the newly dead
   * elements.
   */
  add(meta: RecordKey): void {
    if (this.#worker.isStopped) return;
    this.#waiting.set(meta.id, copyRecordKey(meta));
    this.#worker.wake();
  }

  /**
   * Stops and waits for the current step. The scan after the next startup finds any remaining rows.
   */
  stop(): Promise<void> {
    this.#waiting.clear();
    return this.#worker.stop();
  }

  async #removeAll(): Promise<void> {
    for (const [id, meta] of this.#waiting) {
      this.#waiting.delete(id);
      this.#current = id;
      try {
        await this.#remove(meta, () => this.#shouldContinue(id));
      } catch (error) {
        // The remaining rows will be removed when the key is purged.
        if (!(error instanceof StoreError)) throw error;
      }
    }
    this.#current = undefined;
    this.#endStep();
  }

  /** Returns true if anyone was waiting for the step. */
  #endStep(): boolean {
    const awaited = this.#awaited;
    this.#awaited = undefined;
    awaited?.resolve();
    return awaited !== undefined;
  }

  async #shouldContinue(id: string): Promise<boolean> {
    const isBehind = this.#waiting.size > maxThrottledBacklog || this.#waiting.has(id);
    if (!this.#endStep() && !isBehind) await this.#background.slice();
    return !this.#worker.isStopped;
  }
}
