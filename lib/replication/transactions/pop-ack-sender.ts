/**
 * Notifies owners that popped elements have reached their clients, with one message per owner per
 * tick. An owner that is marked down may still hold the pops, because it may be starting, stalled
 * or partitioned. It is therefore notified when it is back up, except of pops made well after it
 * went down, which it never received.
 */
import { noop } from '../../base/maybe-promise.ts';
import type { PeerCallDeps } from '../coordinator/common/deps.ts';
import { transactionKinds } from './peer-kinds.ts';
import { encodePopAcks } from './pop-messages.ts';

const retryDelayMs = 100;

interface AckBatch {
  readonly numbers: readonly number[];
  readonly sinceMs: number;
  /** The time of the oldest pop in this batch. */
  readonly poppedAtMs: number;
}

/** Acknowledgements that must be resent to one owner. */
interface PendingAcks {
  readonly acks: AckBatch[];
  /** When the owner first failed to respond. */
  readonly sinceMs: number;
}

export class PopAckSender {
  readonly #deps: PeerCallDeps;
  /** How long owners hold an unacknowledged pop. */
  readonly #retentionMs: () => number;
  /** The pop ids acknowledged in this tick, by owner. */
  #latest = new Map<number, number[]>();
  #latestTakenAtMs = Number.POSITIVE_INFINITY;
  /** Undelivered acknowledgements, by owner. */
  readonly #pending = new Map<number, PendingAcks>();

  constructor(deps: PeerCallDeps, retentionMs: () => number) {
    this.#deps = deps;
    this.#retentionMs = retentionMs;
  }

  /** True if some acknowledgements are waiting to be resent. */
  get isPending(): boolean {
    return this.#pending.size > 0;
  }

  /** Queues an acknowledgement. Pass `poppedAtMs` if the pop was not recent. */
  add(owner: number, number: number, poppedAtMs: number = Number.POSITIVE_INFINITY): void {
    this.#latestTakenAtMs = Math.min(this.#latestTakenAtMs, poppedAtMs);
    if (this.#latest.size === 0) this.#deps.system.timers.soon(() => this.#sendAll());
    const numbers = this.#latest.get(owner);
    if (numbers === undefined) this.#latest.set(owner, [number]);
    else numbers.push(number);
  }

  #sendAll(): void {
    const latest = this.#latest;
    this.#latest = new Map();
    const sinceMs = this.#deps.system.clock.monotonicMs();
    const poppedAtMs = Math.min(this.#latestTakenAtMs, sinceMs);
    this.#latestTakenAtMs = Number.POSITIVE_INFINITY;
    for (const [owner, numbers] of latest) this.#send(owner, [{ numbers, sinceMs, poppedAtMs }]);
  }

  #send(owner: number, acks: readonly AckBatch[]): void {
    const { ring, settings, transport } = this.#deps;
    if (ring.isDown(owner)) {
      this.#sendLater(owner, acks);
      return;
    }
    const body = encodePopAcks(acks.flatMap(({ numbers }) => numbers));
    transport
      .call(ring.idOf(owner), transactionKinds.ackPops, body, settings().timeoutMs)
      .listen(noop, () => this.#sendLater(owner, acks));
  }

  #sendLater(owner: number, acks: readonly AckBatch[]): void {
    const pending = this.#pending.get(owner);
    if (pending === undefined) {
      const sinceMs = this.#deps.system.clock.monotonicMs();
      this.#pending.set(owner, { acks: [...acks], sinceMs });
      this.#await(owner);
      return;
    }
    const latestMs = pending.sinceMs + this.#retentionMs();
    for (const one of acks) if (one.poppedAtMs < latestMs) pending.acks.push(one);
  }

  /** Resends once the owner is back up, or gives up when it is no longer a member. */
  #await(owner: number, wasAway = false): void {
    const { ring, system } = this.#deps;
    system.timers.after(retryDelayMs, () => {
      const isAway = ring.isDown(owner);
      if (isAway && ring.retained.includes(owner)) {
        this.#await(owner, true);
        return;
      }
      const { acks = [] } = this.#pending.get(owner) ?? {};
      this.#pending.delete(owner);
      const left = wasAway ? this.#renewed(acks) : this.#stillKept(acks);
      if (left.length > 0 && !isAway) this.#send(owner, left);
    });
  }

  #renewed(acks: readonly AckBatch[]): readonly AckBatch[] {
    const numbers = acks.flatMap((one) => one.numbers);
    const sinceMs = this.#deps.system.clock.monotonicMs();
    return [{ numbers, sinceMs, poppedAtMs: sinceMs }];
  }

  /**
   * Drops acknowledgements so old that an owner that stayed up has already requeued the elements.
   */
  #stillKept(acks: readonly AckBatch[]): readonly AckBatch[] {
    const earliestMs = this.#deps.system.clock.monotonicMs() - this.#retentionMs();
    return acks.filter(({ sinceMs }) => sinceMs > earliestMs);
  }
}
