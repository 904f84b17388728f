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
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { Timer } from '../../base/runtime/ports.ts';
import { PeerError } from '../../cluster/transport/transport.ts';
import type { Layout } from '../../model/ring/layout.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { Hint, HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { isCorruptThere } from '../coordinator/common/damage.ts';
import type { OperationCounts } from '../coordinator/common/operation-counts.ts';
import type { AskingParts } from '../coordinator/common/parts.ts';
import { allOwnersOf, pushSynced } from './synced-push.ts';

interface HandoffParts extends AskingParts {
  readonly background: AdmissionController;
  readonly counts: OperationCounts;
  readonly hints: HintStore;
  readonly replica: Replica;
  readonly store: Store;
}

const periodMs = 1000;
/** Maximum number of hints in flight per target. */
const inFlightMax = 64;
/** Interval between searches while stray hints remain undelivered. */
const searchMs = 5000;

export class Handoff {
  readonly #parts: HandoffParts;
  readonly #mayBeOld: () => boolean;
  readonly #running = new Map<number, Promise<unknown>>();
  #timer: Timer | undefined;
  #searching: Promise<void> | undefined;
  #searchedAtMs = Number.NEGATIVE_INFINITY;
  /** For each target, the layouts under which a search left no stray hints. */
  readonly #searched = new Map<string, readonly Layout[]>();
  #stopped = false;

  /** `mayHaveStaleDisk` returns true if the hints may come from an outdated disk (refill.ts). */
  constructor(parts: HandoffParts, mayBeOld: () => boolean) {
    this.#parts = parts;
    this.#mayBeOld = mayBeOld;
  }

  start(): void {
    const { system, ring } = this.#parts;
    this.#timer = system.timers.every(periodMs, () => this.#look());
    ring.onChange(() => {
      this.#searchedAtMs = Number.NEGATIVE_INFINITY;
    });
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#timer?.cancel();
    await Promise.all([...this.#running.values(), this.#searching]);
  }

  /** Starts delivering hints to a member that is reachable again. */
  peerBack(member: number): void {
    if (this.#stopped || this.#running.has(member) || this.#parts.hints.pending === 0) return;
    const target = this.#parts.ring.idBytesOf(member);
    const delivering = this.#walk(target, (hint) => this.#deliver(member, hint)).finally(() =>
      this.#running.delete(member),
    );
    this.#running.set(member, delivering);
  }

  #look(): void {
    const { ring, hints, system } = this.#parts;
    if (hints.pending === 0) return;
    for (const member of ring.active) {
      if (member !== ring.self && ring.status(member) === 'up') this.peerBack(member);
    }
    const nowMs = system.clock.monotonicMs();
    if (this.#searching !== undefined || nowMs - this.#searchedAtMs < searchMs) return;
    this.#searchedAtMs = nowMs;
    this.#searching = this.#search().finally(() => {
      this.#searching = undefined;
    });
  }

  /**
   * Searches each target's hints for strays, once per layout change. The search is repeated while
   * some cannot be delivered or the target is no longer an active member.
   */
  async #search(): Promise<void> {
    const { ring, hints, system } = this.#parts;
    try {
      for (const target of await hints.targets()) {
        const { layouts } = ring;
        const name = mapKey(target);
        const member = ring.numberOf(target.toString('hex')) ?? notAMember;
        if (ring.active.includes(member) && this.#searched.get(name) === layouts) continue;
        const haveGone = await this.#walk(target, (hint) => this.#sendOn(member, target, hint));
        if (haveGone && ring.layouts === layouts) this.#searched.set(name, layouts);
      }
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      system.log.verbose('search for stray hints postponed', { reason: error.message });
    }
  }

  /**
   * Calls `deliver` for each hint for `target`, and returns true if all calls did. Stops at the
   * first error, leaving the rest for the next round.
   */
  async #walk(target: Buffer, handOver: (hint: Hint) => Promise<boolean>): Promise<boolean> {
    const { hints, system, background } = this.#parts;
    let haveGone = true;
    let from: Buffer | undefined;
    try {
      while (!this.#stopped) {
        await background.slice();
        const page = await hints.page(target, from, inFlightMax);
        const last = page.at(-1);
        if (last === undefined) return haveGone;
        if (this.#mayBeOld()) break;
        from = last.recordKey.storageKey;
        const gone = await Promise.all(page.map(handOver));
        haveGone &&= gone.every((hasGone) => hasGone);
      }
    } catch (error) {
      if (!isPassing(error)) throw error;
      const fields = { target: target.toString('hex'), reason: error.message };
      system.log.verbose('hinted handoff postponed', fields);
    }
    return false;
  }

  /** Sends a hint to its target. */
  async #deliver(member: number, hint: Hint): Promise<boolean> {
    const target = this.#parts.ring.idBytesOf(member);
    if (allOwnersOf(this.#parts, hint.recordKey.slot).includes(member)) {
      try {
        await this.#handOver(target, hint, [member]);
        return true;
      } catch (error) {
        // Keep this hint until the target has repaired its row, but continue with the others.
        if (isCorruptThere(error)) return false;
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
  async #sendOn(member: number, target: Buffer, hint: Hint): Promise<boolean> {
    const { ring } = this.#parts;
    const owners = allOwnersOf(this.#parts, hint.recordKey.slot);
    if (owners.includes(member) && member !== ring.self) return true;
    if (owners.some((owner) => ring.isDown(owner))) return false;
    return this.#handOver(target, hint, owners).then(
      () => true,
      (error: unknown) => {
        if (!isPassing(error)) throw error;
        return false;
      },
    );
  }

  /** Sends the hint to these nodes and removes it once it is on their disks. */
  async #handOver(
    target: Buffer,
    { recordKey: place, record, row }: Hint,
    to: readonly number[],
  ): Promise<void> {
    const { hints, counts } = this.#parts;
    await pushSynced(this.#parts, place, record, to);
    if (await hints.removeIfUnchanged(target, place, row)) counts.hintsDelivered += 1;
  }
}

const notAMember = -1;

function isPassing(error: unknown): error is PeerError | StoreError {
  return error instanceof PeerError || error instanceof StoreError;
}
