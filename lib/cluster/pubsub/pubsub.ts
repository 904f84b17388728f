/**
 * Publish and subscribe. A client subscribes at any node; a message reaches every subscriber of
 * every member that is up, once, in the order of its publisher. Members tell each other what their
 * clients want, so a message goes only to nodes with subscribers.
 *
 * At most once, as in Redis: what a broken link or a dead node takes with it is not sent again.
 */
import { after, isLater, type Later } from '../../base/later.ts';
import type { ChannelKind, TargetKind } from './channels.ts';
import { deliver, type Subscriber, type Topic, Topics } from './topics.ts';

/** The way to the other members; a node alone needs none. */
export interface Peers {
  /** Settles when all members that are up know how many clients here want these topics. */
  tell(topics: readonly Topic[]): Later<void>;
  /** Whether messages reach the member now. */
  reaches(member: string): boolean;
  /** Settles when the members have pushed, or lost, everything that was sent so far. */
  settled(): Later<void>;
  /** `channel` and `message` are borrowed for the turn. */
  send(member: string, kind: TargetKind, channel: Buffer, message: Buffer): void;
}

const noPeers: Peers = {
  tell: () => undefined,
  reaches: () => false,
  send: () => {},
  settled: () => undefined,
};

/** One for each process: subscriptions outlive the node when it begins again in another ring. */
export class PubSub {
  readonly topics: Topics = new Topics();
  #peers = noPeers;

  /** From now on these are the other members. */
  join(peers: Peers): void {
    this.#peers = peers;
  }

  /**
   * Settles once every publisher's next message arrives; what is published here arrives from now
   * on. `isGone`: the client left meanwhile. `names` are owned, and new to the subscriber.
   */
  subscribe(
    kind: ChannelKind,
    names: readonly Buffer[],
    subscriber: Subscriber,
    isGone: () => boolean,
  ): Later<void> {
    const wanted = names.map((name) => this.topics.want(kind, name, 1));
    const told = this.#peers.tell(wanted);
    for (const name of names) this.topics.add(kind, name, subscriber, isLater(told));
    return after(told, () => {
      if (isGone()) this.unsubscribe(kind, names, subscriber);
      else for (const name of names) this.topics.confirm(kind, name, subscriber);
    });
  }

  /** Effective at once: nothing is pushed any more. */
  unsubscribe(kind: ChannelKind, names: readonly Buffer[], subscriber: Subscriber): void {
    for (const name of names) this.topics.remove(kind, name, subscriber);
    this.#unwant(kind, names);
  }

  /** What this node wants of the others, in place of what it wanted before; empty: nothing. */
  want(kind: ChannelKind, name: Buffer): void {
    const before = [...this.topics.of(kind)].filter(({ wantedCount }) => wantedCount > 0);
    const changed = before.map((topic) => this.topics.want(kind, topic.name, -1));
    if (name.length > 0) changed.push(this.topics.want(kind, name, 1));
    void this.#peers.tell(changed);
  }

  /** The number of receivers. `channel` and `message` are borrowed for the turn. */
  publish(kind: TargetKind, channel: Buffer, message: Buffer): number {
    const topics = this.topics.matching(kind, channel);
    if (topics.length === 0) return 0;
    deliver(topics, channel, message, 'here');
    this.#sendTo(topics, kind, channel, message);
    return this.#receivers(topics);
  }

  /** For the subscribers of other members alone. */
  sendElsewhere(kind: TargetKind, channel: Buffer, message: Buffer): void {
    if (this.topics.has(kind)) {
      this.#sendTo(this.topics.matching(kind, channel), kind, channel, message);
    }
  }

  #sendTo(topics: readonly Topic[], kind: TargetKind, channel: Buffer, message: Buffer): void {
    if (topics.every(({ elsewhere }) => elsewhere.size === 0)) return;
    const members = new Set(topics.flatMap(({ elsewhere }) => [...elsewhere.keys()]));
    for (const member of members) {
      if (this.#peers.reaches(member)) {
        this.#peers.send(member, kind, channel, message);
      }
    }
  }

  /**
   * Settles when every subscriber has been sent what was published so far. Before and after a
   * client's work goes on at another node, this keeps its messages in order.
   */
  settled(): Later<void> {
    return this.#peers.settled();
  }

  /** What `publish` would answer now. */
  receivers(kind: TargetKind, channel: Buffer): number {
    return this.#receivers(this.topics.matching(kind, channel));
  }

  /** Clients that are subscribed to exactly this name; `here`: those of this node alone. */
  subscribersOf(kind: ChannelKind, name: Buffer, here: boolean): number {
    const topic = this.topics.get(kind, name);
    if (topic === undefined) return 0;
    return here ? topic.subscribers.size : this.#receivers([topic]);
  }

  /** Names that have subscribers. */
  names(kind: ChannelKind, here: boolean): readonly Buffer[] {
    return [...this.topics.of(kind)]
      .filter((topic) => (here ? topic.subscribers.size : this.#receivers([topic])) > 0)
      .map(({ name }) => name);
  }

  #receivers(topics: readonly Topic[]): number {
    let count = 0;
    for (const { subscribers, elsewhere } of topics) {
      count += subscribers.size;
      for (const [member, clients] of elsewhere) {
        if (this.#peers.reaches(member)) count += clients;
      }
    }
    return count;
  }

  #unwant(kind: ChannelKind, names: readonly Buffer[]): void {
    void this.#peers.tell(names.map((name) => this.topics.want(kind, name, -1)));
  }
}
