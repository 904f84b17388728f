/**
 * The probes of SWIM (Das, Gupta, Motivala 2002). Members are probed in shuffled round-robin order
 * to exchange gossip. Members that are down are probed indefinitely, to detect when a network
 * partition heals.
 *
 * Probes are ordinary traffic to the failure detector (membership/peer-health.ts), which alone
 * decides that this node has lost a member. Up to three relays then probe that member, so that one
 * broken link does not make it suspect.
 *
 *   down on this node --> 3 relays (600 ms, 400 ms per probe) --no ack--> failed
 *
 * A relay replies even if it cannot reach the target. A relay that does not reply worsens this
 * node's local health score. So does a late timer, which also invalidates the probe.
 *
 *   relay request: target id (20) -> u8 1 if the target replied, otherwise 0
 */

import { CodecError } from '../../base/byte-reader.ts';
import { Deferred } from '../../base/maybe-promise.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import { PeerError, type PeerId, type Transport } from '../transport/transport.ts';
import type { LocalHealth } from './local-health.ts';
import { memberIdBytes } from './member-entry.ts';
import type { MemberTable } from './member-table.ts';

export interface ProbesOptions {
  readonly self: PeerId;
  readonly periodMs: number;
  /** Builds the body of a probe for this peer. */
  buildProbe(peer: PeerId): Buffer;
  /** Handles the peer's reply. Must not throw. */
  onReply(peer: PeerId, reply: Buffer): void;
  /** True if this node's failure detector has marked the peer down. */
  isDown(peer: PeerId): boolean;
  /** Called when neither this node nor its relays can reach the peer. */
  onProbeFailed(peer: PeerId): void;
}

const probeTimeoutMs = 400;
export const relayTimeoutMs = 600;
const maxRelays = 3;
/** Number of random draws allowed per member to be picked. */
const triesPerPick = 4;

export class Probes {
  readonly #transport: Transport;
  readonly #system: System;
  readonly #table: MemberTable;
  readonly #localHealth: LocalHealth;
  readonly #options: ProbesOptions;
  readonly #inFlight = new Set<PeerId>();
  /** Members that relays are probing for this node. */
  readonly #relayed = new Set<PeerId>();
  /** Members still to be probed in this round, taken from the end. */
  #probeOrder: PeerId[] = [];
  #timer: Timer | undefined;
  #ticks = 0;

  constructor(
    transport: Transport,
    system: System,
    { table, localHealth }: { readonly table: MemberTable; readonly localHealth: LocalHealth },
    options: ProbesOptions,
  ) {
    this.#transport = transport;
    this.#system = system;
    this.#table = table;
    this.#localHealth = localHealth;
    this.#options = options;
  }

  start(): void {
    this.#transport.handle(peerKinds.relayProbe, ({ body }) => this.#handleRelay(body));
    this.#timer = this.#system.timers.every(this.#options.periodMs, (lateMs) => this.#tick(lateMs));
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Picks up to `count` random members that are live and connected. */
  pick(count: number, exclude?: PeerId): readonly PeerId[] {
    const { ids } = this.#table;
    const picked = new Set<PeerId>();
    const consider = (id: PeerId | undefined): void => {
      if (id !== undefined && id !== exclude && this.#isEligible(id)) picked.add(id);
    };
    for (let tries = count * triesPerPick; tries > 0 && picked.size < count; tries -= 1) {
      consider(ids[this.#system.random.below(ids.length)]);
    }
    // If the random draws found nobody, use the first eligible member.
    for (let at = 0; picked.size === 0 && at < ids.length; at += 1) consider(ids[at]);
    return [...picked];
  }

  /** Probes the member now, unless a probe of it is already in flight. */
  probe(peer: PeerId): void {
    if (this.#inFlight.has(peer) || peer === this.#options.self) return;
    this.#inFlight.add(peer);
    this.#probeDirectly(peer, probeTimeoutMs * this.#localHealth.factor).listen(
      () => {
        this.#inFlight.delete(peer);
        this.#localHealth.adjust(-1);
      },
      () => void this.#inFlight.delete(peer),
    );
  }

  #tick(lateMs: number): void {
    const nowMs = this.#nowMs;
    this.#localHealth.detectStall(nowMs - lateMs, nowMs);
    this.#ticks += 1;
    if (this.#ticks % this.#localHealth.factor !== 0) return;
    const next = this.#nextTarget();
    if (next !== undefined) this.probe(next);
    if (next !== undefined && this.#options.isDown(next)) this.probeIndirectly(next);
    const { ids } = this.#table;
    const chosen = ids[this.#system.random.below(ids.length)];
    if (chosen !== undefined && this.#table.get(chosen)?.state === 'down') this.probe(chosen);
  }

  /** Returns the next member to probe. The order is reshuffled for each round. */
  #nextTarget(): PeerId | undefined {
    for (let tries = this.#table.ids.length; tries > 0; tries -= 1) {
      if (this.#probeOrder.length === 0) this.#shuffle();
      const id = this.#probeOrder.pop();
      if (id !== undefined && this.#table.isPresent(id)) return id;
    }
    return undefined;
  }

  #shuffle(): void {
    const order = this.#table.ids.filter((id) => id !== this.#options.self);
    for (let at = order.length - 1; at > 0; at -= 1) {
      const other = this.#system.random.below(at + 1);
      [order[at], order[other]] = [order[other] as PeerId, order[at] as PeerId];
    }
    this.#probeOrder = order;
  }

  /** Resolves on any reply from the peer, even an error reply. Rejects if none arrives. */
  #probeDirectly(peer: PeerId, timeoutMs: number): Deferred<void> {
    const { buildProbe, onReply } = this.#options;
    const outcome = new Deferred<void>();
    this.#transport.call(peer, peerKinds.gossip, buildProbe(peer), timeoutMs).listen(
      (reply) => {
        onReply(peer, reply);
        outcome.resolve();
      },
      (error) => {
        if (error instanceof PeerError && error.code === 'refused') outcome.resolve();
        else outcome.reject(error);
      },
    );
    return outcome;
  }

  /** Asks other members whether they can reach a member that this node has marked down. */
  probeIndirectly(peer: PeerId): void {
    if (this.#relayed.has(peer)) return;
    this.#relayed.add(peer);
    const timeoutMs = relayTimeoutMs * this.#localHealth.factor;
    const endsAtMs = this.#nowMs + timeoutMs;
    const relays = this.pick(maxRelays, peer);
    let [pending, missedReplies, isAlive] = [relays.length, 0, false];
    const body = Buffer.from(peer, 'hex');
    const end = (): void => {
      if (pending > 0) return;
      this.#relayed.delete(peer);
      if (this.#localHealth.detectStall(endsAtMs, this.#nowMs)) return;
      this.#localHealth.adjust(missedReplies);
      if (!isAlive && this.#options.isDown(peer)) this.#options.onProbeFailed(peer);
    };
    end();
    for (const relay of relays) {
      this.#transport.call(relay, peerKinds.relayProbe, body, timeoutMs).listen(
        (reply) => {
          pending -= 1;
          isAlive ||= reply[0] === 1;
          end();
        },
        () => {
          pending -= 1;
          missedReplies += 1;
          end();
        },
      );
    }
  }

  #handleRelay(body: Buffer): Deferred<Buffer> {
    if (body.length !== memberIdBytes) throw new CodecError('a relay request has the wrong length');
    return this.#probeDirectly(body.toString('hex'), probeTimeoutMs).then(
      () => Buffer.of(1),
      () => Buffer.of(0),
    );
  }

  #isEligible(id: PeerId): boolean {
    if (id === this.#options.self || !this.#transport.isConnected(id)) return false;
    return this.#table.isPresent(id);
  }

  get #nowMs(): number {
    return this.#system.clock.monotonicMs();
  }
}
