/**
 * Streams this node's subscriber counts to one member. Only one message is in flight at a time, and
 * changes made meanwhile are batched into the next.
 *
 * After a failure the member's state is unknown, so all subscriptions are resent.
 */
import { Deferred, type MaybePromise } from '../../base/maybe-promise.ts';
import type { Timer, Timers } from '../../base/runtime/interfaces.ts';
import { PeerError } from '../transport/transport.ts';
import type { SubscriberCount } from './pubsub-messages.ts';
import type { Topic } from './topics.ts';

export interface FeedOptions {
  readonly timers: Timers;
  /** Returns every topic that has subscribers on this node. */
  topics(): Iterable<Topic>;
  /** Called when the member has received a full resync. */
  onResynced(): void;
  /** Sends an update. Resolves when the member acknowledges it. */
  send(isReset: boolean, counts: readonly SubscriberCount[]): Deferred<unknown>;
}

const topicsPerMessage = 1000;
const retryMs = 200;

export class SubscriptionFeed {
  readonly #options: FeedOptions;
  /** Topics waiting to be sent, in the order in which they changed. */
  readonly #changed = new Set<Topic>();
  /** Callers waiting for changes that have not been sent yet. */
  #waiting: Deferred<void>[] = [];
  /** Callers waiting for the message that is in flight. */
  #awaitingAck: Deferred<void>[] = [];
  #state: 'lost' | 'idle' | 'sending' | 'resting' = 'lost';
  #needsReset = true;
  /** Number of topics in the current resync that the member has not acknowledged. */
  #resyncRemaining = 0;
  /** Incremented on each resync or disconnect, so that stale replies are ignored. */
  #round = 0;
  #retry: Timer | undefined;
  /** The round that was in flight when the member turned out to be serving. */
  #outdatedRound = -1;

  constructor(options: FeedOptions) {
    this.#options = options;
  }

  /**
   * Resends all subscriptions. Call it when a link comes up, because the member may have restarted.
   */
  resync(): void {
    this.#retry?.cancel();
    this.#changed.clear();
    for (const topic of this.#options.topics()) this.#changed.add(topic);
    this.#resyncRemaining = this.#changed.size;
    this.#needsReset = true;
    this.#round += 1;
    this.#state = 'idle';
    this.#send();
  }

  /** Retries a failed update now instead of waiting for the timer. */
  retry(): void {
    if (this.#state === 'resting') this.resync();
  }

  /** Resends subscriptions that the member has rejected, even if its rejection is still on the way. */
  onMemberServing(): void {
    if (this.#resyncRemaining === 0) return;
    if (this.#state === 'sending') this.#outdatedRound = this.#round;
    else this.retry();
  }

  /** Resolves all waiters, because the member is disconnected or down. */
  release(): void {
    for (const acked of [...this.#awaitingAck.splice(0), ...this.#waiting.splice(0)])
      acked.resolve();
  }

  /** Suspends the feed until the next `resync`, because the link is gone. */
  disconnect(): void {
    this.#retry?.cancel();
    this.#state = 'lost';
    this.#round += 1;
    this.release();
  }

  /** Queues the topics for sending. Resolves when the member has acknowledged them. */
  announce(topics: readonly Topic[]): MaybePromise<void> {
    if (this.#state === 'lost' || topics.length === 0) return undefined;
    for (const topic of topics) this.#changed.add(topic);
    const acked = new Deferred<void>();
    this.#waiting.push(acked);
    this.#send();
    return acked;
  }

  #send(): void {
    if (this.#state !== 'idle' || (this.#changed.size === 0 && !this.#needsReset)) return;
    this.#state = 'sending';
    const isReset = this.#needsReset;
    this.#needsReset = false;
    const topics = [...this.#changed].slice(0, topicsPerMessage);
    for (const topic of topics) this.#changed.delete(topic);
    if (this.#changed.size === 0) this.#awaitingAck = this.#waiting.splice(0);
    const counts = topics.map(({ kind, name, localCount }) => ({
      kind,
      name,
      clients: localCount,
    }));
    const round = this.#round;
    this.#options.send(isReset, counts).listen(
      () => {
        if (round === this.#round) this.#onAck(topics.length);
      },
      (error) => {
        if (round === this.#round) this.#onFailure(error);
      },
    );
  }

  #onAck(count: number): void {
    if (this.#resyncRemaining > 0 && this.#resyncRemaining <= count) this.#options.onResynced();
    this.#resyncRemaining = Math.max(0, this.#resyncRemaining - count);
    for (const acked of this.#awaitingAck.splice(0)) acked.resolve();
    this.#state = 'idle';
    this.#send();
  }

  /**
   * Schedules a resync. A member that rejects the update is not serving, so it publishes nothing
   * and need not be waited for.
   */
  #onFailure(error: unknown): void {
    this.#waiting.unshift(...this.#awaitingAck.splice(0));
    if (error instanceof PeerError && error.code === 'refused') this.release();
    this.#state = 'resting';
    const delayMs = this.#outdatedRound === this.#round ? 0 : retryMs;
    this.#retry = this.#options.timers.after(delayMs, () => this.resync());
  }
}
