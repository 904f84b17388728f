/**
 * The SWIM failure detector (Das, Gupta, Motivala 2002). Probes members in shuffled round-robin
 * order, first directly and then through up to three relays, so that one broken link does not make
 * a member suspect. Members that are down are probed indefinitely, to detect when a network
 * partition heals.
 *
 *   direct probe (400 ms) --no reply--> 3 relays (600 ms, 400 ms per probe) --no ack--> failed
 *
 * A relay replies even if it cannot reach the target. A relay that does not reply worsens this
 * node's local health score. So does a late timer, which also invalidates the probe.
 *
 *   relay request: target id (20) -> u8 1 if the target replied, otherwise 0
 */

import { wireText } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import { Deferred } from '../../base/later.ts';
import type { System, Timer } from '../../base/runtime/ports.ts';
import { PeerError, type PeerId, type Transport } from '../transport/transport.ts';
import type { Awareness } from './awareness-core.ts';
import { idBytes } from './member-entry.ts';
import type { MemberTable } from './member-table.ts';
import { gossipKinds } from './peer-kinds.ts';

export interface ProbesOptions {
  readonly self: PeerId;
  readonly periodMs: number;
  isMember(peer: PeerId): boolean;
  /** Builds the body of a probe for this peer. */
  news(peer: PeerId): Buffer;
  /** Handles the peer's reply. Must not throw. */
  hear(peer: PeerId, answer: Buffer): void;
  /** Called when both the direct and the indirect probes have failed. */
  silent(peer: PeerId): void;
}

const answerMs = 400;
const relayMs = 600;
/** Total time allowed for a direct probe and the indirect probes that follow it. */
export const verdictMs = answerMs + relayMs;
const helpersMax = 3;
/** Number of random draws allowed per member to be picked. */
const triesPerPick = 4;

export class Probes {
  readonly #transport: Transport;
  readonly #system: System;
  readonly #table: MemberTable;
  readonly #awareness: Awareness;
  readonly #options: ProbesOptions;
  readonly #underWay = new Set<PeerId>();
  /** Members still to be probed in this round, taken from the end. */
  #turns: PeerId[] = [];
  #timer: Timer | undefined;
  #tickedAtMs = 0;
  #ticks = 0;

  constructor(
    transport: Transport,
    system: System,
    { table, awareness }: { readonly table: MemberTable; readonly awareness: Awareness },
    options: ProbesOptions,
  ) {
    this.#transport = transport;
    this.#system = system;
    this.#table = table;
    this.#awareness = awareness;
    this.#options = options;
  }

  start(): void {
    this.#transport.handle(gossipKinds.relay, ({ from, body }) => this.#relay(from, body));
    this.#tickedAtMs = this.#nowMs;
    this.#timer = this.#system.timers.every(this.#options.periodMs, () => this.#tick());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Picks up to `count` random members that are live and connected. */
  pick(count: number, besides?: PeerId): readonly PeerId[] {
    const { ids } = this.#table;
    const picked = new Set<PeerId>();
    const consider = (id: PeerId | undefined): void => {
      if (id !== undefined && id !== besides && this.#canHelp(id)) picked.add(id);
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
    if (this.#underWay.has(peer) || peer === this.#options.self) return;
    this.#underWay.add(peer);
    const timeoutMs = answerMs * this.#awareness.factor;
    const dueAtMs = this.#nowMs + timeoutMs;
    this.#ask(peer, timeoutMs).listen(
      () => {
        this.#underWay.delete(peer);
        this.#awareness.change(-1);
      },
      () => this.#askHelpers(peer, dueAtMs),
    );
  }

  #tick(): void {
    const nowMs = this.#nowMs;
    this.#awareness.noticeLate(this.#tickedAtMs + this.#options.periodMs, nowMs);
    this.#tickedAtMs = nowMs;
    this.#ticks += 1;
    if (this.#ticks % this.#awareness.factor !== 0) return;
    const next = this.#nextTurn();
    if (next !== undefined) this.probe(next);
    const { ids } = this.#table;
    const chosen = ids[this.#system.random.below(ids.length)];
    if (chosen !== undefined && this.#table.get(chosen)?.state === 'down') this.probe(chosen);
  }

  /** Returns the next member to probe. The order is reshuffled for each round. */
  #nextTurn(): PeerId | undefined {
    for (let tries = this.#table.ids.length; tries > 0; tries -= 1) {
      if (this.#turns.length === 0) this.#shuffle();
      const id = this.#turns.pop();
      if (id !== undefined && this.#table.isPresent(id)) return id;
    }
    return undefined;
  }

  #shuffle(): void {
    const turns = this.#table.ids.filter((id) => id !== this.#options.self);
    for (let at = turns.length - 1; at > 0; at -= 1) {
      const other = this.#system.random.below(at + 1);
      [turns[at], turns[other]] = [turns[other] as PeerId, turns[at] as PeerId];
    }
    this.#turns = turns;
  }

  /** Resolves on any reply from the peer, even an error reply. Rejects if none arrives. */
  #ask(peer: PeerId, timeoutMs: number): Deferred<void> {
    const { news, hear } = this.#options;
    const outcome = new Deferred<void>();
    this.#transport.call(peer, gossipKinds.gossip, news(peer), timeoutMs).listen(
      (answer) => {
        hear(peer, answer);
        outcome.resolve();
      },
      (error) => {
        if (error instanceof PeerError && error.code === 'refused') outcome.resolve();
        else outcome.reject(error);
      },
    );
    return outcome;
  }

  #askHelpers(peer: PeerId, dueAtMs: number): void {
    if (this.#awareness.noticeLate(dueAtMs, this.#nowMs)) {
      this.#underWay.delete(peer);
      return;
    }
    const timeoutMs = relayMs * this.#awareness.factor;
    const endsAtMs = this.#nowMs + timeoutMs;
    const helpers = this.pick(helpersMax, peer);
    let [left, unheard, isThere] = [helpers.length, 0, false];
    const body = Buffer.from(peer, 'hex');
    const end = (): void => {
      if (left > 0) return;
      this.#underWay.delete(peer);
      if (this.#awareness.noticeLate(endsAtMs, this.#nowMs)) return;
      this.#awareness.change(unheard);
      if (!isThere) this.#options.silent(peer);
    };
    end();
    for (const helper of helpers) {
      this.#transport.call(helper, gossipKinds.relay, body, timeoutMs).listen(
        (answer) => {
          left -= 1;
          isThere ||= answer[0] === 1;
          end();
        },
        () => {
          left -= 1;
          unheard += 1;
          end();
        },
      );
    }
  }

  #relay(from: PeerId, body: Buffer): Deferred<Buffer> {
    if (!this.#options.isMember(from) || body.length !== idBytes) {
      throw new RedisError(wireText.notMember);
    }
    return this.#ask(body.toString('hex'), answerMs).then(
      () => Buffer.of(1),
      () => Buffer.of(0),
    );
  }

  #canHelp(id: PeerId): boolean {
    if (id === this.#options.self || !this.#transport.isConnected(id)) return false;
    return this.#table.isPresent(id);
  }

  get #nowMs(): number {
    return this.#system.clock.monotonicMs();
  }
}
