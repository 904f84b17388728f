/**
 * Probes the members one after another, in a shuffled order: directly, and if there is no answer
 * through up to three helpers, so that a broken link alone makes no suspect (SWIM: Das, Gupta,
 * Motivala 2002). Members that are down are probed too, for ever, because a healed split would not
 * be noticed otherwise.
 *
 *   direct: 400 ms --silent--> 3 relays: 600 ms, each with 400 ms of its own --nobody--> silent
 *
 * Helpers answer also when they fail to reach the member. A helper that does not answer at all
 * makes this node doubt its own health, and so does a timer that runs late: such a probe proves
 * nothing.
 *
 *   relay  the id (20) -> u8 1 it answered, 0 it did not
 */
import { RedisError } from '../../base/errors.ts';
import { Deferred } from '../../base/later.ts';
import type { System, Timer } from '../../base/runtime/ports.ts';
import { PeerError, type PeerId, type Transport } from '../transport/transport.ts';
import type { Awareness } from './awareness-core.ts';
import { idBytes } from './member-entry.ts';
import type { MemberTable } from './member-table.ts';
import { gossipKinds, noMember } from './peer-kinds.ts';

export interface ProbesOptions {
  readonly self: PeerId;
  readonly periodMs: number;
  isMember(peer: PeerId): boolean;
  /** The body of a probe to this peer. */
  news(peer: PeerId): Buffer;
  /** Takes the peer's answer; must not throw. */
  hear(peer: PeerId, answer: Buffer): void;
  /** Neither this node nor a helper got an answer. */
  silent(peer: PeerId): void;
}

/** How long a probe waits for its answer. */
const answerMs = 400;
const relayMs = 600;
/** From the first probe to the verdict. */
export const verdictMs = answerMs + relayMs;
const helpersMax = 3;
/** How many random tries are made for each member that is wanted. */
const triesPerPick = 4;

export class Probes {
  readonly #transport: Transport;
  readonly #system: System;
  readonly #table: MemberTable;
  readonly #awareness: Awareness;
  readonly #options: ProbesOptions;
  readonly #underWay = new Set<PeerId>();
  /** The members still to probe in this round; the next one is last. */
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

  /** Up to `count` random members that are up and linked. */
  pick(count: number, besides?: PeerId): readonly PeerId[] {
    const { ids } = this.#table;
    const picked = new Set<PeerId>();
    const consider = (id: PeerId | undefined): void => {
      if (id !== undefined && id !== besides && this.#canHelp(id)) picked.add(id);
    };
    for (let tries = count * triesPerPick; tries > 0 && picked.size < count; tries -= 1) {
      consider(ids[this.#system.random.below(ids.length)]);
    }
    // If random tries found none, take the first that will do.
    for (let at = 0; picked.size === 0 && at < ids.length; at += 1) consider(ids[at]);
    return [...picked];
  }

  /** Probes this member now, out of turn. */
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

  /** The next member to probe. Each round has a new random order. */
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

  /** Settles with any answer of the peer; fails if there is none. */
  #ask(peer: PeerId, timeoutMs: number): Deferred<void> {
    const { news, hear } = this.#options;
    const outcome = new Deferred<void>();
    this.#transport.call(peer, gossipKinds.gossip, news(peer), timeoutMs).listen(
      (answer) => {
        hear(peer, answer);
        outcome.settle();
      },
      (error) => {
        if (error instanceof PeerError && error.code === 'refused') outcome.settle();
        else outcome.fail(error);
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
      throw new RedisError(noMember);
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
