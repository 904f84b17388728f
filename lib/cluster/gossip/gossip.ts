/**
 * What the members know of each other, for operators and cluster clients: which members are up, at
 * which address, and since which start. It never changes what a node owns, and routes no request
 * (that is `peer-health.ts`). The protocol is SWIM with Lifeguard, over the existing links:
 *
 *   a probe every 500 ms carries the digest of all entries, and its answer as well; at rest that is
 *   all.  A changed entry is a rumour: told at once to three others every 200 ms, and with probes,
 *   until all have heard it.  Digests that stay different have their differences exchanged.
 *
 *   alive --silent--> suspect --no word from it--> down --its word, one incarnation up--> alive
 *
 * Invariant: only a node itself raises its incarnation, and only upward, so that its latest word
 * outranks everything said of it before. A message to a member that the sender believes to be down
 * says so, and the answer refutes it.
 */
import { CodecError } from '../../base/byte-reader.ts';
import { RedisError } from '../../base/errors.ts';
import { Deferred, nothing } from '../../base/later.ts';
import type { System, Timer } from '../../base/runtime/ports.ts';
import type { PeerId, Request, Transport } from '../transport/transport.ts';
import { Awareness, graceMs } from './awareness-core.ts';
import { Differences } from './differences.ts';
import {
  decodeMessage,
  encodeNews,
  encodeRumour,
  type Message,
  type Rumour,
} from './gossip-messages.ts';
import { type Entry, mergeEntries, unionOf } from './member-entry.ts';
import type { MemberFacts } from './member-facts.ts';
import { MemberTable } from './member-table.ts';
import { gossipKinds, noMember } from './peer-kinds.ts';
import { Probes, verdictMs } from './probes.ts';
import { Spreading } from './spreading.ts';
import { Suspicions } from './suspicions.ts';

export interface GossipOptions {
  /** Alive, with the incarnation of this start. */
  readonly self: Entry;
  /** The entries that were on the disk. */
  readonly known: readonly Entry[];
  /** Stores the incarnation. */
  rememberIncarnation(incarnation: number): void;
  /** The fingerprint of the layouts, 8 bytes. */
  fingerprint(): Buffer;
  layoutsDiffer(peer: PeerId): void;
  /** An entry changed, perhaps this node's own. `before` is undefined if the member was unknown. */
  changed(entry: Entry, before: Entry | undefined): void;
  /** Messages from nodes that are no members are refused. */
  isMember(peer: PeerId): boolean;
}

const probePeriodMs = 500;
/** How long an entry that has `left` is kept, because old news of the member may still arrive. */
const leftMs = 72 * 3_600_000;
const sweepPeriodMs = 3_600_000;
/** How many members a node tells itself that it has left; they tell the others. */
const farewellPeers = 3;
const farewellMs = 1000;

export class Gossip {
  readonly #transport: Transport;
  readonly #system: System;
  readonly #options: GossipOptions;
  readonly #table = new MemberTable();
  readonly #spreading: Spreading;
  readonly #awareness: Awareness;
  readonly #suspicions: Suspicions;
  readonly #probes: Probes;
  readonly #differences: Differences;
  /** When each member came back to life: links to it may still be missing. */
  readonly #backSinceMs = new Map<PeerId, number>();
  /** The facts of this process; a twin (a process with a copy of the directory) may have others. */
  #facts: MemberFacts;
  #refuted = 0;
  #isRunning = false;
  #sweeper: Timer | undefined;

  constructor(transport: Transport, system: System, options: GossipOptions) {
    this.#transport = transport;
    this.#system = system;
    this.#options = options;
    this.#facts = options.self.facts;
    this.#awareness = new Awareness(this.#nowMs);
    const self = options.self.id;
    this.#suspicions = new Suspicions(system, this.#awareness, {
      periodMs: probePeriodMs,
      presentCount: () => this.#table.presentCount,
      expired: (id) => this.#giveUp(id),
    });
    const { isMember } = options;
    this.#probes = new Probes(
      transport,
      system,
      { table: this.#table, awareness: this.#awareness },
      {
        self,
        periodMs: probePeriodMs,
        isMember,
        news: (peer) => this.#news(peer),
        hear: (peer, answer) => void this.#heard(peer, answer),
        silent: (peer) => this.#suspect(peer),
      },
    );
    this.#spreading = new Spreading(system, {
      membersCount: () => this.#table.ids.length,
      pick: (count) => this.#probes.pick(count),
      send: (peer, timeoutMs) => this.#send(peer, timeoutMs),
    });
    this.#differences = new Differences(transport, system.clock, this.#table, {
      areRumoursHot: () => this.#spreading.isHot,
      encode: (entry) => this.#encode(entry),
      hear: (peer, answer) => this.#heard(peer, answer),
    });
    this.#table.put(options.self, this.#nowMs);
    for (const entry of options.known) if (entry.id !== self) this.#table.put(entry, this.#nowMs);
  }

  get refuted(): number {
    return this.#refuted;
  }

  start(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#transport.handle(gossipKinds.gossip, (request) => this.#answer(request));
    this.#transport.onConnected((peer) => this.#met(peer));
    this.#spreading.start();
    this.#probes.start();
    this.#sweeper = this.#system.timers.every(sweepPeriodMs, () => {
      this.#table.forgetLeft(this.#nowMs - leftMs);
    });
    this.#tell(this.#own);
    const past = this.#options.known.find(({ id }) => id === this.#own.id);
    if (past !== undefined) this.learn(past);
    for (const { id, state, incarnation } of this.#options.known) {
      if (state === 'suspect') this.#suspicions.accuse(id, incarnation, [this.#own.id]);
    }
  }

  stop(): void {
    this.#isRunning = false;
    this.#probes.stop();
    this.#suspicions.stop();
    this.#sweeper?.cancel();
    this.#spreading.stop();
  }

  entry(id: PeerId): Entry | undefined {
    return this.#table.get(id);
  }

  entries(): Iterable<Entry> {
    return this.#table.entries();
  }

  /** Takes an entry from another source, e.g. of a new member, and spreads it if it is news. */
  learn(entry: Entry): void {
    this.#merge({ entry, accusers: [] }, this.#own.id);
  }

  /** Spreads a change of this node itself. */
  say(change: Partial<Pick<Entry, 'facts' | 'twins'>>): void {
    this.#claim(this.#own.incarnation, change);
  }

  /**
   * Leaves for good: this node no longer refutes anything, and the others forget it after 72 hours.
   * Settles once a member has heard that, or after a second.
   */
  leave(): Deferred<void> {
    if (this.#own.state !== 'left') this.#put({ ...this.#own, state: 'left' });
    const { digest } = this.#table;
    const news = encodeNews(digest, this.#options.fingerprint(), [this.#encode(this.#own)]);
    const heard = new Deferred<void>();
    const peers = this.#probes.pick(farewellPeers);
    let unheard = peers.length;
    if (unheard === 0) heard.settle();
    for (const peer of peers) {
      this.#transport.call(peer, gossipKinds.gossip, news, farewellMs).listen(
        () => heard.settle(),
        () => {
          unheard -= 1;
          if (unheard === 0) heard.settle();
        },
      );
    }
    return heard;
  }

  /** Routing has lost this member: probe it out of turn, as the other nodes that lost it do. */
  suspectNow(id: PeerId): void {
    if (this.#isRunning && this.#table.isPresent(id)) this.#probes.probe(id);
  }

  get #own(): Entry {
    return this.#table.get(this.#options.self.id) ?? this.#options.self;
  }

  get #nowMs(): number {
    return this.#system.clock.monotonicMs();
  }

  /* What comes in. */

  #answer({ from, body }: Request): Buffer {
    if (!this.#isRunning) throw new RedisError('ERR this node is stopping');
    if (!this.#options.isMember(from)) throw new RedisError(noMember);
    const message = decodeMessage(body);
    if (message.kind === 'buckets') return this.#differences.answer(message.digests);
    this.#hear(from, message);
    return this.#news(from);
  }

  /** Handles an answer; undefined if it cannot be read. */
  #heard(peer: PeerId, answer: Buffer): Message | undefined {
    if (!this.#isRunning) return undefined;
    try {
      const message = decodeMessage(answer);
      this.#hear(peer, message);
      return message;
    } catch (error) {
      if (!(error instanceof CodecError)) throw error;
      this.#system.log.warning('a member sent a message that this node cannot read', {
        peer,
        error,
      });
      return undefined;
    }
  }

  #hear(from: PeerId, message: Message): void {
    if (message.kind === 'buckets') return;
    if (message.kind === 'entries') {
      for (const rumour of message.rumours) this.#merge(doubted(rumour), from);
      return;
    }
    // The rumours are views of borrowed bytes, so they are merged in this turn.
    for (const rumour of message.rumours) this.#merge(rumour, from);
    this.#differences.note(from, message.digest);
    if (!message.fingerprint.equals(this.#options.fingerprint())) this.#options.layoutsDiffer(from);
  }

  /** A sender that names no accuser of a suspect is itself the accuser. */
  #merge({ entry, accusers }: Rumour, from: PeerId): void {
    const { id } = entry;
    if (id === this.#own.id) {
      this.#hearOfSelf(entry);
      return;
    }
    const known = this.#table.get(id);
    if (known === undefined && entry.state === 'left') return;
    const merged = known === undefined ? entry : mergeEntries(known, entry);
    const isAccused =
      merged.state === 'suspect' &&
      entry.state === 'suspect' &&
      merged.incarnation === entry.incarnation &&
      this.#suspicions.accuse(id, entry.incarnation, accusers.length > 0 ? accusers : [from]);
    if (merged !== known) this.#put(merged);
    else if (isAccused) this.#tell(merged);
  }

  /**
   * News of an earlier process of this node matters only by its incarnation. If two processes run
   * under this id and both know it, neither outranks the other's `alive` any more.
   */
  #hearOfSelf(heard: Entry): void {
    const own = this.#own;
    if (heard.incarnation < own.incarnation || own.state === 'left') return;
    const isTold = heard.twins.includes(own.nonce);
    const twins = isTold ? unionOf(own.twins, heard.twins) : own.twins;
    if (heard.state !== 'alive') {
      this.#refuted += 1;
      this.#awareness.change(1);
      this.#claim(heard.incarnation, { twins });
    } else if (twins.length > 0) {
      const merged = mergeEntries(own, { ...heard, twins });
      if (merged !== own) this.#put(merged);
    } else if (heard.incarnation > own.incarnation || heard.nonce !== own.nonce) {
      this.#claim(heard.incarnation, {});
    }
  }

  /** A link to this member is ready, perhaps again. */
  #met(peer: PeerId): void {
    if (!this.#isRunning || !this.#options.isMember(peer)) return;
    if (this.#table.get(peer)?.state !== 'alive') this.#probes.probe(peer);
    this.#differences.compare(peer);
  }

  /* What follows from it. */

  /** Raises the own incarnation above `outranked` and says `alive`. */
  #claim(outranked: number, change: Partial<Pick<Entry, 'facts' | 'twins'>>): void {
    this.#facts = change.facts ?? this.#facts;
    const [facts, { nonce }] = [this.#facts, this.#options.self];
    const incarnation = Math.max(outranked, this.#own.incarnation) + 1;
    this.#options.rememberIncarnation(incarnation);
    this.#put({ ...this.#own, ...change, facts, nonce, incarnation, state: 'alive' });
  }

  /** This node itself found the member silent. */
  #suspect(id: PeerId): void {
    const known = this.#table.get(id);
    const nowMs = this.#nowMs;
    if (known === undefined || !this.#isRunning || !this.#table.isPresent(id)) return;
    if (!this.#awareness.isTrusted(nowMs)) return;
    const backSinceMs = this.#backSinceMs.get(id) ?? Number.NEGATIVE_INFINITY;
    if (nowMs - backSinceMs < graceMs && !this.#transport.isConnected(id)) return;
    // A probe that began before the member was back proves nothing.
    if (nowMs - backSinceMs < verdictMs * this.#awareness.factor) return;
    this.#merge({ entry: { ...known, state: 'suspect' }, accusers: [this.#own.id] }, this.#own.id);
  }

  #giveUp(id: PeerId): void {
    const known = this.#table.get(id);
    if (known?.state === 'suspect') this.#put({ ...known, state: 'down' });
  }

  #put(entry: Entry): void {
    const { id, state } = entry;
    const before = this.#table.get(id);
    this.#table.put(entry, this.#nowMs);
    if (state !== 'suspect') this.#suspicions.clear(id);
    if (state !== 'alive') this.#backSinceMs.delete(id);
    else if (before?.state !== 'alive') {
      this.#backSinceMs.set(id, this.#nowMs);
    }
    this.#tell(entry);
    this.#options.changed(entry, before);
  }

  /* What goes out. */

  #tell(entry: Entry): void {
    this.#spreading.tell(entry.id, this.#encode(entry));
  }

  #send(peer: PeerId, timeoutMs: number): void {
    this.#transport
      .call(peer, gossipKinds.gossip, this.#news(peer), timeoutMs)
      .listen((answer) => void this.#heard(peer, answer), nothing);
  }

  /**
   * News for one peer. If the peer is accused itself, that comes first, so that it can refute at
   * once.
   */
  #news(to: PeerId): Buffer {
    const entry = this.#table.get(to);
    const accusation = entry === undefined || entry.state === 'alive' ? [] : [this.#encode(entry)];
    const told = this.#spreading.take();
    return encodeNews(this.#table.digest, this.#options.fingerprint(), [...accusation, ...told]);
  }

  #encode(entry: Entry): Buffer {
    const accusers = entry.state === 'suspect' ? this.#suspicions.accusersOf(entry.id) : [];
    return encodeRumour({ entry, accusers });
  }
}

/**
 * A `down` among the differences of two tables may be old, so it counts as `suspect`: the member
 * may have come back since.
 */
function doubted({ entry, accusers }: Rumour): Rumour {
  if (entry.state !== 'down') return { entry, accusers };
  return { entry: { ...entry, state: 'suspect' }, accusers: [] };
}
