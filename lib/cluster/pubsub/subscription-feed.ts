/**
 * Streams this node's subscriber counts to one member. Only one message is in flight at a time, and
 * changes made meanwhile are batched into the next.
 *
 * After a failure the member's state is unknown, so all subscriptions are resent.
 */
import { Deferred, type MaybePromise } from '../../base/later.ts';
import type { Timer, Timers } from '../../base/runtime/ports.ts';
import { PeerError } from '../transport/transport.ts';
import type { Wanted } from './pubsub-messages.ts';
import type { Topic } from './topics.ts';

export interface FeedOptions {
  readonly timers: Timers;
  /** Returns every topic that has subscribers on this node. */
  topics(): Iterable<Topic>;
  /** Called when the member has received a full resync. */
  onKnown(): void;
  /** Sends an update. Resolves when the member acknowledges it. */
  send(begins: boolean, wanted: readonly Wanted[]): Deferred<unknown>;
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
  #answering: Deferred<void>[] = [];
  #state: 'lost' | 'idle' | 'sending' | 'resting' = 'lost';
  #begins = true;
  /** Number of topics in the current resync that the member has not acknowledged. */
  #untold = 0;
  /** Incremented on each resync or disconnect, so that stale replies are ignored. */
  #round = 0;
  #retry: Timer | undefined;

  constructor(options: FeedOptions) {
    this.#options = options;
  }

  /**
   * Resends all subscriptions. Call it when a link comes up, because the member may have restarted.
   */
  begin(): void {
    this.#retry?.cancel();
    this.#changed.clear();
    for (const topic of this.#options.topics()) this.#changed.add(topic);
    this.#untold = this.#changed.size;
    this.#begins = true;
    this.#round += 1;
    this.#state = 'idle';
    this.#send();
  }

  /** Retries a failed update now instead of waiting for the timer. */
  retry(): void {
    if (this.#state === 'resting') this.begin();
  }

  /** Resolves all waiters, because the member is disconnected or down. */
  release(): void {
    for (const told of [...this.#answering.splice(0), ...this.#waiting.splice(0)]) told.resolve();
  }

  /** Suspends the feed until the next `resync`, because the link is gone. */
  lose(): void {
    this.#retry?.cancel();
    this.#state = 'lost';
    this.#round += 1;
    this.release();
  }

  /** Queues the topics for sending. Resolves when the member has acknowledged them. */
  tell(topics: readonly Topic[]): MaybePromise<void> {
    if (this.#state === 'lost' || topics.length === 0) return undefined;
    for (const topic of topics) this.#changed.add(topic);
    const told = new Deferred<void>();
    this.#waiting.push(told);
    this.#send();
    return told;
  }

  #send(): void {
    if (this.#state !== 'idle' || (this.#changed.size === 0 && !this.#begins)) return;
    this.#state = 'sending';
    const begins = this.#begins;
    this.#begins = false;
    const topics = [...this.#changed].slice(0, topicsPerMessage);
    for (const topic of topics) this.#changed.delete(topic);
    if (this.#changed.size === 0) this.#answering = this.#waiting.splice(0);
    const wanted = topics.map(({ kind, name, wantedCount }) => ({
      kind,
      name,
      clients: wantedCount,
    }));
    const round = this.#round;
    this.#options.send(begins, wanted).listen(
      () => {
        if (round === this.#round) this.#taken(topics.length);
      },
      (error) => {
        if (round === this.#round) this.#failed(error);
      },
    );
  }

  #taken(count: number): void {
    if (this.#untold > 0 && this.#untold <= count) this.#options.onKnown();
    this.#untold = Math.max(0, this.#untold - count);
    for (const told of this.#answering.splice(0)) told.resolve();
    this.#state = 'idle';
    this.#send();
  }

  /**
   * Schedules a resync. A member that rejects the update is an older version or is not serving, so
   * it publishes nothing and need not be waited for.
   */
  #failed(error: unknown): void {
    this.#waiting.unshift(...this.#answering.splice(0));
    if (error instanceof PeerError && error.code === 'refused') this.release();
    this.#state = 'resting';
    this.#retry = this.#options.timers.after(retryMs, () => this.begin());
  }
}
