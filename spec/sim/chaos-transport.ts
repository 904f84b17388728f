/**
 * A transport wrapper that drops, duplicates and delays peer requests, using its own random stream.
 * TCP never does this within one connection, but reconnects, process pauses and queues can do it to
 * requests. A duplicate is sent later and its reply is discarded. Forwarded writes and pings (which
 * carry clock readings) are never duplicated: nodes send them at most once, and TCP preserves that.
 */

import {
  Deferred,
  type MaybePromise,
  noop,
  runWithCallbacks,
} from '../../lib/base/maybe-promise.ts';
import type { System } from '../../lib/base/runtime/interfaces.ts';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import {
  type OutdatedPeerListener,
  type PartListener,
  type PeerAddress,
  PeerError,
  type PeerId,
  type PeerRequest,
  type PeerRequestHandler,
  type Transport,
} from '../../lib/cluster/transport/transport.ts';
import { decodeForwardedRequests } from '../../lib/replication/pipeline/requests/forward-messages.ts';
import { commitStatus } from '../../lib/replication/replicator/commit-messages.ts';
import type { SeededRandom } from './seeded-random.ts';

/** The probability of each message fault, and the maximum delay. */
export interface MessageFaultRates {
  readonly lose: number;
  readonly loseAnswer: number;
  readonly repeat: number;
  readonly delay: number;
  readonly delayMaxMs: number;
}

export interface ChaosOptions {
  /** Returns the current fault probabilities. */
  chaos(): MessageFaultRates;
  /** Message kinds that are currently always dropped. */
  readonly withheld: ReadonlySet<number>;
  /** Records that the run reached a rare state, for coverage. */
  mark(name: string): void;
}

/** Maximum time until a dropped request fails, as a real link would time out. */
const lossDetectionMs = 5000;
const withheldMs = 200;
/** Enough of a value to tell it from the others in a plan. */
const valuePrefixBytes = 64;

export const noChaos: MessageFaultRates = {
  lose: 0,
  loseAnswer: 0,
  repeat: 0,
  delay: 0,
  delayMaxMs: 0,
};

const forwards: ReadonlySet<number> = new Set([peerKinds.forward]);
const atMostOnce: ReadonlySet<number> = new Set([peerKinds.ping, ...forwards]);
/** The receiver delays these, because a delay at the sender would be missing from their age. */
const aged: ReadonlySet<number> = new Set([peerKinds.consensus, ...forwards]);

export class ChaosTransport implements Transport {
  readonly #inner: Transport;
  readonly #system: System;
  readonly #random: SeededRandom;
  readonly #options: ChaosOptions;
  /** The last SET forwarded for each key. Plans use unique values, so a repeat is a retry. */
  readonly #lastForwarded = new Map<string, string>();
  /** Pending replies that have been delayed or dropped. */
  readonly #pendingReplies = new Set<Deferred<Buffer>>();
  #isStopped = false;

  constructor(inner: Transport, system: System, random: SeededRandom, options: ChaosOptions) {
    this.#inner = inner;
    this.#system = system;
    this.#random = random;
    this.#options = options;
  }

  get sent(): Transport['sent'] {
    return this.#inner.sent;
  }

  get port(): number {
    return this.#inner.port;
  }

  start(nodeId: Buffer): Promise<void> {
    return this.#inner.start(nodeId);
  }

  /** Fails all pending requests, as the real transport does when it stops. */
  stop(): Promise<void> {
    this.#isStopped = true;
    for (const reply of this.#pendingReplies) reply.reject(new PeerError('lost'));
    return this.#inner.stop();
  }

  handle(kind: number, handler: PeerRequestHandler): void {
    this.#inner.handle(kind, (request) => {
      try {
        const response = aged.has(kind) ? this.#handleLate(handler, request) : handler(request);
        if (kind === peerKinds.commit)
          runWithCallbacks(
            () => response,
            (statuses) => this.#markCommitStatuses(statuses),
            noop,
          );
        return response;
      } catch (error) {
        if (/STALE/.test(String(error))) this.#options.mark('request with a stale layout refused');
        throw error;
      }
    });
  }

  #handleLate(handler: PeerRequestHandler, request: PeerRequest): MaybePromise<Buffer> {
    const chaos = this.#options.chaos();
    if (chaos === noChaos || !this.#random.chance(chaos.delay)) return handler(request);
    const { clock, timers } = this.#system;
    const sentAtMs = clock.monotonicMs() - request.ageMs;
    const body = Buffer.from(request.body);
    const response = new Deferred<Buffer>();
    timers.after(this.#random.unit() * chaos.delayMaxMs, () => {
      const ageMs = clock.monotonicMs() - sentAtMs;
      if (!this.#isStopped) response.resolveWith(() => handler({ ...request, body, ageMs }));
    });
    return response;
  }

  setGuard(guard: Parameters<Transport['setGuard']>[0]): void {
    this.#inner.setGuard(guard);
  }

  dial(address: PeerAddress): void {
    this.#inner.dial(address);
  }

  resolve(host: string): ReturnType<Transport['resolve']> {
    return this.#inner.resolve(host);
  }

  stopDialling(address: PeerAddress): void {
    this.#inner.stopDialling(address);
  }

  flush(): void {
    this.#inner.flush();
  }

  flushLazy(): void {
    this.#inner.flushLazy();
  }

  beforeFlush(run: () => void): void {
    this.#inner.beforeFlush(run);
  }

  failPendingCalls(peer: PeerId): void {
    this.#inner.failPendingCalls(peer);
  }

  isConnected(peer: PeerId): boolean {
    return this.#inner.isConnected(peer);
  }

  onOutdated(listener: OutdatedPeerListener): void {
    this.#inner.onOutdated(listener);
  }

  redial(peer: PeerId): void {
    this.#inner.redial(peer);
  }

  linkCounts(): ReturnType<Transport['linkCounts']> {
    return this.#inner.linkCounts();
  }

  inboundClosed(peer: PeerId): Deferred<void> {
    return this.#inner.inboundClosed(peer);
  }

  sendHeartbeat(): void {
    this.#inner.sendHeartbeat();
  }

  get busy(): Transport['busy'] {
    return this.#inner.busy;
  }

  announceBusy(busyMs: number): void {
    this.#inner.announceBusy(busyMs);
  }

  traffic(peer: PeerId): ReturnType<Transport['traffic']> {
    return this.#inner.traffic(peer);
  }

  refreshToken(peer: PeerId, maxAgeMs?: number): void {
    this.#inner.refreshToken(peer, maxAgeMs);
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

  call(
    peer: PeerId,
    kind: number,
    body: Buffer,
    timeoutMs: number,
    onPart?: PartListener,
    isLazy?: boolean,
  ): Deferred<Buffer> {
    this.#markCoverage(kind, body);
    if (this.#options.withheld.has(kind)) {
      const lost = new Deferred<Buffer>();
      this.#expire(lost, withheldMs);
      return lost;
    }
    const chaos = this.#options.chaos();
    const random = this.#random;
    if (chaos === noChaos || !this.#inner.isConnected(peer)) {
      return this.#inner.call(peer, kind, body, timeoutMs, onPart, isLazy);
    }
    if (random.chance(chaos.repeat) && !atMostOnce.has(kind)) {
      this.#system.timers.after(random.unit() * chaos.delayMaxMs, () => {
        this.#inner.call(peer, kind, body, timeoutMs);
      });
    }
    const reply = new Deferred<Buffer>();
    const passPart = (part: Buffer): void => {
      if (reply.pending) onPart?.(part);
    };
    if (random.chance(chaos.lose)) this.#expire(reply, timeoutMs);
    else if (random.chance(chaos.loseAnswer)) {
      // As on a broken connection, only a prefix of the partial replies arrives.
      let isBroken = false;
      const lost = this.#inner.call(peer, kind, body, timeoutMs, (part) => {
        isBroken ||= random.chance(0.5);
        if (!isBroken) passPart(part);
      });
      const disconnect = (): void => reply.reject(new PeerError('lost'));
      // Fail early, like a broken connection, so that the sender has time to retry.
      if (forwards.has(kind) && random.chance(0.5)) lost.listen(disconnect, disconnect);
      this.#expire(reply, timeoutMs);
    } else if (!aged.has(kind) && random.chance(chaos.delay)) {
      this.#expire(reply, timeoutMs);
      const send = (): Deferred<Buffer> => this.#inner.call(peer, kind, body, timeoutMs, passPart);
      // A delay here would be missing from the request's age, which bounds the error of a ping's
      // clock reading. A ping is therefore sent at once, and its reply is delayed.
      const sent = kind === peerKinds.ping ? send() : undefined;
      this.#system.timers.after(random.unit() * chaos.delayMaxMs, () => {
        if (reply.pending) pipeResult(sent ?? send(), reply);
      });
    } else return this.#inner.call(peer, kind, body, timeoutMs, onPart, isLazy);
    return reply;
  }

  #markCoverage(kind: number, body: Buffer): void {
    if (kind === peerKinds.elements) this.#options.mark('elements asked for');
    if (kind !== peerKinds.forward) return;
    for (const request of decodeForwardedRequests(body)) {
      if ('commands' in request) this.#options.mark('transaction forwarded');
      else if (request.write.op === 'update' && request.write.update.kind === 'set') {
        const { id } = request.recordKey;
        const value = request.write.update.bytes.toString('latin1', 0, valuePrefixBytes);
        if (this.#lastForwarded.get(id) === value) this.#options.mark('forwarded write retried');
        this.#lastForwarded.set(id, value);
      }
    }
  }

  #markCommitStatuses(statuses: Buffer): void {
    if (statuses.includes(commitStatus.staleLayout))
      this.#options.mark('commit with a stale layout refused');
  }

  #expire(reply: Deferred<Buffer>, timeoutMs: number): void {
    this.#pendingReplies.add(reply);
    this.#system.timers.after(Math.min(timeoutMs, lossDetectionMs), () => {
      this.#pendingReplies.delete(reply);
      reply.reject(new PeerError('timeout'));
    });
  }
}

function pipeResult(from: Deferred<Buffer>, to: Deferred<Buffer>): void {
  from.listen(
    (body) => to.resolve(body),
    (error) => to.reject(error),
  );
}
