/**
 * Notifies owners that popped elements have reached their clients, with one lazy message per owner
 * per tick. An owner that is marked down may still hold the pops, because it may be starting, stalled
 * or partitioned. It is therefore notified when it is back up, except of pops made well after it
 * went down and well before it returns, which it never receives.
 *
 * If only the link to this node is broken, the owner does receive those pops. The other owners of
 * the popped keys are therefore asked to pass on what this node cannot deliver.
 */

import { noop } from '../../base/maybe-promise.ts';
import type { Timer } from '../../base/runtime/interfaces.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { PeerCallDeps } from '../quorum/deps.ts';
import { encodePopAcks, encodeRelayedPopAcks } from './pop-messages.ts';

const retryDelayMs = 100;
/**
 * Shorter than the usual wait of a lazy message. Until an owner has stored the acknowledgement, a crash
 * delivers the element again, so this leaves half of the documented 10 ms for the trip and the write.
 */
const maxDelayMs = 5;

interface AckBatch {
  readonly numbers: readonly number[];
  readonly sinceMs: number;
  /** The time of the oldest pop in this batch. */
  readonly poppedAtMs: number;
}

interface NewAcks {
  readonly numbers: number[];
  /** The owners of the popped keys. */
  readonly relays: Set<number>;
}

/** Acknowledgements that must be resent to one owner. */
interface PendingAcks {
  acks: AckBatch[];
  /** When the owner first failed to respond. */
  readonly sinceMs: number;
}

export class PopAckSender {
  readonly #deps: PeerCallDeps;
  /** How long owners hold an unacknowledged pop. */
  readonly #retentionMs: () => number;
  /** The acknowledgements of this tick, by owner. */
  #latest = new Map<number, NewAcks>();
  #latestTakenAtMs = Number.POSITIVE_INFINITY;
  /** Undelivered acknowledgements, by owner. */
  readonly #pending = new Map<number, PendingAcks>();
  #flushTimer: Timer | undefined;

  constructor(deps: PeerCallDeps, retentionMs: () => number) {
    this.#deps = deps;
    this.#retentionMs = retentionMs;
  }

  /** True if some acknowledgements are waiting to be resent. */
  get isPending(): boolean {
    return this.#pending.size > 0;
  }

  /**
   * Queues an acknowledgement, which goes through `relays` if the owner cannot be reached. Pass
   * `poppedAtMs` if the pop was not recent.
   */
  add(
    owner: number,
    number: number,
    relays: Iterable<number>,
    poppedAtMs: number = Number.POSITIVE_INFINITY,
  ): void {
    this.#latestTakenAtMs = Math.min(this.#latestTakenAtMs, poppedAtMs);
    if (this.#latest.size === 0) this.#deps.system.timers.soon(() => this.#sendAll());
    const acks = this.#latest.get(owner) ?? { numbers: [], relays: new Set() };
    this.#latest.set(owner, acks);
    acks.numbers.push(number);
    for (const relay of relays) acks.relays.add(relay);
  }

  #sendAll(): void {
    const latest = this.#latest;
    this.#latest = new Map();
    const sinceMs = this.#deps.system.clock.monotonicMs();
    const poppedAtMs = Math.min(this.#latestTakenAtMs, sinceMs);
    this.#latestTakenAtMs = Number.POSITIVE_INFINITY;
    for (const [owner, acks] of latest) {
      const { numbers } = acks;
      this.#send(owner, [{ numbers, sinceMs, poppedAtMs }], () => this.#relay(owner, acks));
    }
  }

  #send(owner: number, acks: readonly AckBatch[], onFailure: () => void = noop): void {
    const { ring, settings, system, transport } = this.#deps;
    const fail = (): void => {
      this.#sendLater(owner, acks);
      onFailure();
    };
    if (ring.isDown(owner)) {
      fail();
      return;
    }
    const body = encodePopAcks(acks.flatMap(({ numbers }) => numbers));
    transport
      .call(ring.idOf(owner), peerKinds.ackPops, body, settings().timeoutMs, undefined, true)
      .listen(noop, fail);
    this.#flushTimer ??= system.timers.after(maxDelayMs, () => {
      this.#flushTimer = undefined;
      transport.flushLazy();
    });
  }

  #relay(owner: number, { numbers, relays }: NewAcks): void {
    const { ring, settings, transport } = this.#deps;
    const body = encodeRelayedPopAcks({ owner: ring.idBytesOf(owner), numbers });
    for (const relay of relays) {
      if (relay === owner || relay === ring.self || ring.isDown(relay)) continue;
      if (!ring.supports(relay, 'version-0.4')) continue;
      transport
        .call(ring.idOf(relay), peerKinds.relayPopAcks, body, settings().timeoutMs)
        .listen(noop, noop);
    }
  }

  #sendLater(owner: number, acks: readonly AckBatch[]): void {
    const pending = this.#pending.get(owner);
    if (pending === undefined) {
      const sinceMs = this.#deps.system.clock.monotonicMs();
      this.#pending.set(owner, { acks: [...acks], sinceMs });
      this.#await(owner);
      return;
    }
    for (const one of acks) pending.acks.push(one);
  }

  /** A recent pop stays, because its proposal can still reach an owner that returns now. */
  #dropUnreceived(owner: number): void {
    const pending = this.#pending.get(owner);
    if (pending === undefined) return;
    const latestMs = pending.sinceMs + this.#retentionMs();
    const recentMs = this.#deps.system.clock.monotonicMs() - this.#retentionMs();
    pending.acks = pending.acks.filter(
      ({ poppedAtMs, sinceMs }) => poppedAtMs < latestMs || sinceMs > recentMs,
    );
  }

  /** Resends once the owner is back up, or gives up when it is no longer a member. */
  #await(owner: number, wasAway = false): void {
    const { ring, system } = this.#deps;
    system.timers.after(retryDelayMs, () => {
      const isAway = ring.isDown(owner);
      if (isAway && ring.retained.includes(owner)) {
        this.#dropUnreceived(owner);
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
