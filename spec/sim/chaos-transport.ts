/**
 * A transport that loses, repeats and delays the calls of another, by a stream of its own: what TCP
 * never does to the bytes of one connection, but two connections, a paused process or a queue may do
 * to requests. A repeated call is sent again later, its answer thrown away; but not one that asks for
 * a write to be coordinated, or a ping, which tells the time: those are sent at most once, which TCP
 * keeps.
 */
import { Deferred } from '../../lib/base/later.ts';
import type { Timers } from '../../lib/base/runtime/ports.ts';
import { membershipKinds } from '../../lib/cluster/membership/peer-kinds.ts';
import {
  type Handler,
  type PeerAddress,
  PeerError,
  type PeerId,
  type Transport,
} from '../../lib/cluster/transport/transport.ts';
import { peerKinds } from '../../lib/replication/coordinator/common/peer-kinds.ts';
import type { SeededRandom } from './seeded-random.ts';

/** Probabilities, and how long what is late may be late. */
export interface Chaos {
  readonly lose: number;
  readonly loseAnswer: number;
  readonly repeat: number;
  readonly delay: number;
  readonly delayMaxMs: number;
}

export interface ChaosOptions {
  /** In force now. */
  chaos(): Chaos;
  /** Kinds of calls that are all lost for now. */
  readonly withheld: ReadonlySet<number>;
  /** A rare state was reached. */
  mark(name: string): void;
}

/** A link that has lost something is found out by its silence. */
const noticedMs = 5000;
const withheldMs = 200;

export const noChaos: Chaos = { lose: 0, loseAnswer: 0, repeat: 0, delay: 0, delayMaxMs: 0 };

const forwards: ReadonlySet<number> = new Set([
  peerKinds.forward,
  peerKinds.forwardAll,
  peerKinds.delegate,
]);
const atMostOnce: ReadonlySet<number> = new Set([membershipKinds.ping, ...forwards]);

export class ChaosTransport implements Transport {
  readonly #inner: Transport;
  readonly #timers: Timers;
  readonly #random: SeededRandom;
  readonly #options: ChaosOptions;
  /** Bodies of forwarded writes: who sends one again repeats it. */
  readonly #forwarded = new WeakSet<Buffer>();
  /** Answers that are late, or will never come. */
  readonly #expected = new Set<Deferred<Buffer>>();

  constructor(inner: Transport, timers: Timers, random: SeededRandom, options: ChaosOptions) {
    this.#inner = inner;
    this.#timers = timers;
    this.#random = random;
    this.#options = options;
  }

  get port(): number {
    return this.#inner.port;
  }

  start(nodeId: Buffer): Promise<void> {
    return this.#inner.start(nodeId);
  }

  /** Ends every call, as links do. */
  stop(): Promise<void> {
    for (const answer of this.#expected) answer.fail(new PeerError('lost'));
    return this.#inner.stop();
  }

  handle(kind: number, handler: Handler): void {
    this.#inner.handle(kind, (request) => {
      try {
        return handler(request);
      } catch (error) {
        if (/STALE/.test(String(error))) this.#options.mark('request by an old layout refused');
        throw error;
      }
    });
  }

  dial(address: PeerAddress): void {
    this.#inner.dial(address);
  }

  resolve(host: string): ReturnType<Transport['resolve']> {
    return this.#inner.resolve(host);
  }

  forget(address: PeerAddress): void {
    this.#inner.forget(address);
  }

  flush(): void {
    this.#inner.flush();
  }

  beforeFlush(run: () => void): void {
    this.#inner.beforeFlush(run);
  }

  giveUp(peer: PeerId): void {
    this.#inner.giveUp(peer);
  }

  isConnected(peer: PeerId): boolean {
    return this.#inner.isConnected(peer);
  }

  redial(peer: PeerId): void {
    this.#inner.redial(peer);
  }

  hungUp(peer: PeerId): Deferred<void> {
    return this.#inner.hungUp(peer);
  }

  showLife(): void {
    this.#inner.showLife();
  }

  heard(peer: PeerId): number {
    return this.#inner.heard(peer);
  }

  onConnected(listener: (peer: PeerId, address: PeerAddress) => void): void {
    this.#inner.onConnected(listener);
  }

  onDisconnected(listener: (peer: PeerId) => void): void {
    this.#inner.onDisconnected(listener);
  }

  onUnreachable(listener: (peer: PeerId) => void): void {
    this.#inner.onUnreachable(listener);
  }

  onOwnAddress(listener: (address: PeerAddress) => void): void {
    this.#inner.onOwnAddress(listener);
  }

  call(peer: PeerId, kind: number, body: Buffer, timeoutMs: number): Deferred<Buffer> {
    this.#note(kind, body);
    if (this.#options.withheld.has(kind)) {
      const lost = new Deferred<Buffer>();
      this.#expire(lost, withheldMs);
      return lost;
    }
    const chaos = this.#options.chaos();
    const random = this.#random;
    if (chaos === noChaos || !this.#inner.isConnected(peer)) {
      return this.#inner.call(peer, kind, body, timeoutMs);
    }
    if (random.chance(chaos.repeat) && !atMostOnce.has(kind)) {
      this.#timers.after(random.unit() * chaos.delayMaxMs, () => {
        this.#inner.call(peer, kind, body, timeoutMs);
      });
    }
    const answer = new Deferred<Buffer>();
    if (random.chance(chaos.lose)) this.#expire(answer, timeoutMs);
    else if (random.chance(chaos.loseAnswer)) {
      const lost = this.#inner.call(peer, kind, body, timeoutMs);
      const breaks = (): void => answer.fail(new PeerError('lost'));
      // As by a connection that breaks: there is time left to ask again.
      if (forwards.has(kind) && random.chance(0.5)) lost.listen(breaks, breaks);
      this.#expire(answer, timeoutMs);
    } else if (random.chance(chaos.delay)) {
      this.#expire(answer, timeoutMs);
      this.#timers.after(random.unit() * chaos.delayMaxMs, () => {
        if (answer.pending) follow(this.#inner.call(peer, kind, body, timeoutMs), answer);
      });
    } else return this.#inner.call(peer, kind, body, timeoutMs);
    return answer;
  }

  #note(kind: number, body: Buffer): void {
    if (kind === peerKinds.delegate) this.#options.mark('batch delegated');
    if (kind === peerKinds.elements) this.#options.mark('elements asked for');
    if (kind !== peerKinds.forward) return;
    if (this.#forwarded.has(body)) this.#options.mark('forward repeated');
    this.#forwarded.add(body);
  }

  #expire(answer: Deferred<Buffer>, timeoutMs: number): void {
    this.#expected.add(answer);
    this.#timers.after(Math.min(timeoutMs, noticedMs), () => {
      this.#expected.delete(answer);
      answer.fail(new PeerError('timeout'));
    });
  }
}

function follow(from: Deferred<Buffer>, to: Deferred<Buffer>): void {
  from.listen(
    (body) => to.settle(body),
    (error) => to.fail(error),
  );
}
