/**
 * Hinted handoff (Dynamo 4.6). Hints are delivered as soon as their target is back up, and then
 * every second while any remain. They are sent in key order with bounded concurrency. A hint is
 * deleted only after the target has synced it to disk, and only if it is unchanged; a hint updated
 * in the meantime waits for the next round.
 *
 * After a layout change, a hint's target may have left or may no longer own the key. Such stray
 * hints are found after each change and sent to all current owners of the key.
 *
 * Delivery is triggered by timers, recovering targets and layout changes, never by idleness, so a
 * node under constant load still delivers its hints (OpenRiak #48, scylla #18761).
 */

import { mapKey } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import { Worker } from '../../base/runtime/worker.ts';
import { PeerError } from '../../cluster/transport/transport.ts';
import type { Layout } from '../../model/ring/layout.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { Hint, HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { OperationCounts } from '../operations/operation-counts.ts';
import { isPeerCorruptionError } from '../quorum/damage-tracker.ts';
import type { PeerCallDeps } from '../quorum/deps.ts';
import { allOwnersOf, pushTransactionDurably } from '../replicator/synced-push.ts';
import { type HintBatch, readHintBatches } from './hint-batches.ts';

interface HintedHandoffDeps extends PeerCallDeps {
  readonly background: AdmissionController;
  readonly counts: OperationCounts;
  readonly hints: HintStore;
  readonly replica: Replica;
  readonly store: Store;
}

const periodMs = 1000;
const batchesPerSlice = 8;
/** Interval between searches while stray hints remain undelivered. */
const searchMs = 5000;

export class HintedHandoff {
  readonly #deps: HintedHandoffDeps;
  readonly #mayHaveStaleDisk: () => boolean;
  /** Wakes the workers that deliver hints, of which there is one for each target. */
  readonly #scheduler: Worker;
  readonly #deliveries = new Map<number, Worker>();
  readonly #strays: Worker;
  #searchedAtMs = Number.NEGATIVE_INFINITY;
  /** For each target, the layouts under which a search left no stray hints. */
  readonly #searched = new Map<string, readonly Layout[]>();

  /** `mayHaveStaleDisk` returns true if the hints may come from an outdated disk (node-rebuild.ts). */
  constructor(deps: HintedHandoffDeps, mayHaveStaleDisk: () => boolean) {
    this.#deps = deps;
    this.#mayHaveStaleDisk = mayHaveStaleDisk;
    this.#scheduler = new Worker(deps.system, 'hinted-handoff', () => this.#wakeDeliveries());
    this.#strays = new Worker(deps.system, 'stray-hints', () => this.#searchIfDue());
  }

  start(): void {
    this.#scheduler.runEvery(periodMs);
    this.#strays.runEvery(periodMs);
    this.#deps.ring.onChange(() => {
      this.#searchedAtMs = Number.NEGATIVE_INFINITY;
    });
  }

  async stop(): Promise<void> {
    const workers = [this.#scheduler, this.#strays, ...this.#deliveries.values()];
    await Promise.all(workers.map((worker) => worker.stop()));
  }

  /** Starts delivering hints to a member that is reachable again. */
  onPeerUp(member: number): void {
    if (this.#scheduler.isStopped || this.#deps.hints.pending === 0) return;
    const delivery = this.#deliveries.get(member) ?? this.#createDelivery(member);
    if (!delivery.isRunning) delivery.wake();
  }

  #createDelivery(member: number): Worker {
    const { ring, system } = this.#deps;
    const worker: Worker = new Worker(system, `hints-for-${ring.nameOf(member)}`, () =>
      this.#forEachHint(worker, ring.idBytesOf(member), (batch) => this.#deliver(member, batch)),
    );
    this.#deliveries.set(member, worker);
    return worker;
  }

  #wakeDeliveries(): void {
    const { ring, hints } = this.#deps;
    for (const [member, worker] of this.#deliveries) {
      if (worker.isRunning || (hints.pending > 0 && ring.active.includes(member))) continue;
      this.#deliveries.delete(member);
      void worker.stop();
    }
    if (hints.pending === 0) return;
    for (const member of ring.others) if (ring.status(member) === 'up') this.onPeerUp(member);
  }

  #searchIfDue(): Promise<void> | undefined {
    const nowMs = this.#deps.system.clock.monotonicMs();
    if (this.#deps.hints.pending === 0 || nowMs - this.#searchedAtMs < searchMs) return undefined;
    this.#searchedAtMs = nowMs;
    return this.#search();
  }

  /**
   * Searches each target's hints for strays, once per layout change. The search is repeated while
   * some cannot be delivered or the target is no longer an active member.
   */
  async #search(): Promise<void> {
    const { ring, hints, system } = this.#deps;
    try {
      for (const target of await hints.targets()) {
        const { layouts } = ring;
        const name = mapKey(target);
        const member = ring.numberOf(target.toString('hex')) ?? notAMember;
        if (ring.active.includes(member) && this.#searched.get(name) === layouts) continue;
        const allDelivered = await this.#forEachHint(this.#strays, target, (batch) =>
          this.#redirectStray(member, target, batch),
        );
        if (allDelivered && ring.layouts === layouts) this.#searched.set(name, layouts);
      }
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      system.log.verbose('search for stray hints postponed', { reason: error.message });
    }
  }

  /**
   * Calls `deliver` for each batch of hints for `target`, and returns true if all calls did. Stops at the
   * first error, leaving the rest for the next round.
   */
  async #forEachHint(
    worker: Worker,
    target: Buffer,
    deliver: (batch: HintBatch) => Promise<boolean>,
  ): Promise<boolean> {
    const { hints, system, background } = this.#deps;
    let allDelivered = true;
    try {
      if (worker.isStopped) return false;
      await background.slice();
      for await (const batches of readHintBatches(hints, target)) {
        if (worker.isStopped || this.#mayHaveStaleDisk()) return false;
        const results = await this.#inSlices(batches, deliver);
        allDelivered &&= results.every((isDelivered) => isDelivered);
        await background.slice();
        if (worker.isStopped) return false;
      }
      return allDelivered;
    } catch (error) {
      if (!isTransient(error)) throw error;
      worker.reportFailure(error.message);
      const fields = { target: target.toString('hex'), reason: error.message };
      system.log.verbose('hinted handoff postponed', fields);
    }
    return false;
  }

  /** Starts the deliveries a few at a time, because a whole step can delay clients on both nodes. */
  async #inSlices(
    batches: readonly HintBatch[],
    deliver: (batch: HintBatch) => Promise<boolean>,
  ): Promise<readonly boolean[]> {
    const deliveries: Promise<boolean>[] = [];
    for (const [at, batch] of batches.entries()) {
      if (at > 0 && at % batchesPerSlice === 0) await this.#deps.background.slice();
      const delivery = this.#mayHaveStaleDisk() ? Promise.resolve(false) : deliver(batch);
      // Prevents an unhandled rejection. `Promise.all` below still reports the error.
      delivery.catch(noop);
      deliveries.push(delivery);
    }
    return Promise.all(deliveries);
  }

  /** Sends hints to their target. */
  async #deliver(member: number, batch: HintBatch): Promise<boolean> {
    const target = this.#deps.ring.idBytesOf(member);
    if (allOwnersOf(this.#deps, batch[0].recordKey.slot).includes(member)) {
      try {
        await this.#pushAndRemove(target, batch, [member]);
        return true;
      } catch (error) {
        // Keep this hint until the target has repaired its row, but continue with the others.
        if (isPeerCorruptionError(error)) return false;
        throw error;
      }
    }
    this.#searched.delete(mapKey(target));
    return false;
  }

  /**
   * Sends a stray hint to all current owners. Does nothing if its target is a peer that still owns
   * the key. The target can be this node itself, because older releases created such hints.
   */
  async #redirectStray(member: number, target: Buffer, batch: HintBatch): Promise<boolean> {
    const { ring } = this.#deps;
    const owners = allOwnersOf(this.#deps, batch[0].recordKey.slot);
    if (owners.includes(member) && member !== ring.self) return true;
    if (owners.some((owner) => ring.isDown(owner))) return false;
    return this.#pushAndRemove(target, batch, owners).then(
      () => true,
      (error: unknown) => {
        if (!isTransient(error)) throw error;
        return false;
      },
    );
  }

  /** Sends the hints to these nodes and removes them once they are on their disks. */
  async #pushAndRemove(target: Buffer, batch: HintBatch, to: readonly number[]): Promise<void> {
    const { hints, counts } = this.#deps;
    await pushTransactionDurably(this.#deps, batch, to);
    const remove = async ({ recordKey, row }: Hint): Promise<void> => {
      if (await hints.removeIfUnchanged(target, recordKey, row)) counts.hintsDelivered += 1;
    };
    await Promise.all(batch.map(remove));
  }
}

const notAMember = -1;

function isTransient(error: unknown): error is PeerError | StoreError {
  return error instanceof PeerError || error instanceof StoreError;
}
