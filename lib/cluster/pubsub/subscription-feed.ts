/**
 * Tells one member how many clients here want which channels, and keeps telling what changes. One
 * message is under way at a time; changes that come meanwhile go together in the next.
 *
 * After a failure the member may know anything, so it is told everything anew.
 */
import { Deferred, type Later } from '../../base/later.ts';
import type { Timer, Timers } from '../../base/runtime/ports.ts';
import { PeerError } from '../transport/transport.ts';
import type { Wanted } from './pubsub-messages.ts';
import type { Topic } from './topics.ts';

export interface FeedOptions {
  readonly timers: Timers;
  /** Every topic that clients of this node want. */
  topics(): Iterable<Topic>;
  /** The member has been told everything anew. */
  onKnown(): void;
  /** Settles when the member has taken it. */
  send(begins: boolean, wanted: readonly Wanted[]): Deferred<unknown>;
}

/** Topics of one message. */
const topicsPerMessage = 1000;
const retryMs = 200;

export class SubscriptionFeed {
  readonly #options: FeedOptions;
  /** The topics to be told, in the order in which they changed. */
  readonly #changed = new Set<Topic>();
  /** For the changes so far. */
  #waiting: Deferred<void>[] = [];
  /** For the changes of the message under way. */
  #answering: Deferred<void>[] = [];
  #state: 'lost' | 'idle' | 'sending' | 'resting' = 'lost';
  #begins = true;
  /** Topics of the last `begin` that the member has not taken yet. */
  #untold = 0;
  /** Counts links and retries: what an earlier one answers says nothing. */
  #round = 0;
  #retry: Timer | undefined;

  constructor(options: FeedOptions) {
    this.#options = options;
  }

  /** There is a link to the member, perhaps to another process of it. */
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

  /** A member that has refused may take it by now. */
  retry(): void {
    if (this.#state === 'resting') this.begin();
  }

  /** The member is not waited for: its link is gone, or it is down. */
  release(): void {
    for (const told of [...this.#answering.splice(0), ...this.#waiting.splice(0)]) told.settle();
  }

  /** The link is gone: nothing is told until `begin`. */
  lose(): void {
    this.#retry?.cancel();
    this.#state = 'lost';
    this.#round += 1;
    this.release();
  }

  /** Settles when the member knows of these. */
  tell(topics: readonly Topic[]): Later<void> {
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
    for (const told of this.#answering.splice(0)) told.settle();
    this.#state = 'idle';
    this.#send();
  }

  /** A member that refuses is of an earlier version or does not serve: no PUBLISH comes from it. */
  #failed(error: unknown): void {
    this.#waiting.unshift(...this.#answering.splice(0));
    if (error instanceof PeerError && error.code === 'refused') this.release();
    this.#state = 'resting';
    this.#retry = this.#options.timers.after(retryMs, () => this.begin());
  }
}
