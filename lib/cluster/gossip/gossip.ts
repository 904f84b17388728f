/**
 * Spreads each member's liveness, address and incarnation, for operators and cluster clients.
 * Gossip never changes ownership and is not used for routing (see `peer-health.ts`). The protocol
 * is SWIM with Lifeguard, over the existing peer links:
 *
 * - Every 500 ms, a probe and its reply carry a digest of the member table. A stable ring sends
 *   nothing else.
 * - A changed entry becomes a rumour. It is sent to three peers immediately and then every 200 ms,
 *   and is piggybacked on probes, until it has reached all members.
 * - Nodes whose digests keep differing exchange the differing entries.
 *
 *   alive --probe fails--> suspect --not refuted--> down --higher incarnation--> alive
 *
 * Invariant: only a node itself changes its incarnation, and only upward, so its latest
 * announcement supersedes all earlier claims about it. A message to a member that is believed to be
 * down includes that claim, so that the reply can refute it.
 */
import { CodecError } from '../../base/byte-reader.ts';
import { wireText } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import { Deferred, noop } from '../../base/later.ts';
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
import { gossipKinds } from './peer-kinds.ts';
import { Probes, verdictMs } from './probes.ts';
import { Spreading } from './spreading.ts';
import { Suspicions } from './suspicions.ts';

export interface GossipOptions {
  /** This node's entry: alive, with the incarnation of the current process. */
  readonly self: Entry;
  /** The member entries loaded from disk. */
  readonly known: readonly Entry[];
  rememberIncarnation(incarnation: number): void;
  /** Returns the 8-byte fingerprint of this node's ring layouts. */
  fingerprint(): Buffer;
  layoutsDiffer(peer: PeerId): void;
  /**
   * Called when any entry changes, including this node's. `before` is undefined for a new member.
   */
  changed(entry: Entry, before: Entry | undefined): void;
  /** Used to reject messages from non-members. */
  isMember(peer: PeerId): boolean;
}

const probePeriodMs = 500;
/** How long a `left` entry is retained, because stale rumours about the member may still arrive. */
const leftMs = 72 * 3_600_000;
const sweepPeriodMs = 3_600_000;
/** Number of peers that a leaving node notifies directly. They gossip to the rest. */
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
  /** When each member became alive again. Links to it may take a while to reconnect. */
  readonly #backSinceMs = new Map<PeerId, number>();
  /**
   * This process's member info. A clone running on a copy of the data directory may advertise
   * different values.
   */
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

  /** Merges an entry obtained outside gossip, such as a new member's, and spreads any change. */
  learn(entry: Entry): void {
    this.#merge({ entry, accusers: [] }, this.#own.id);
  }

  /** Updates this node's own entry and spreads the change. */
  say(change: Partial<Pick<Entry, 'facts' | 'twins'>>): void {
    this.#claim(this.#own.incarnation, change);
  }

  /**
   * Announces that this node has left permanently. It stops refuting, and peers purge its entry
   * after 72 hours. Resolves when one peer acknowledges, or after a second.
   */
  leave(): Deferred<void> {
    if (this.#own.state !== 'left') this.#put({ ...this.#own, state: 'left' });
    const { digest } = this.#table;
    const news = encodeNews(digest, this.#options.fingerprint(), [this.#encode(this.#own)]);
    const heard = new Deferred<void>();
    const peers = this.#probes.pick(farewellPeers);
    let unheard = peers.length;
    if (unheard === 0) heard.resolve();
    for (const peer of peers) {
      this.#transport.call(peer, gossipKinds.gossip, news, farewellMs).listen(
        () => heard.resolve(),
        () => {
          unheard -= 1;
          if (unheard === 0) heard.resolve();
        },
      );
    }
    return heard;
  }

  /**
   * Probes a member immediately, because request routing has lost contact with it. Other nodes that
   * lost contact do the same.
   */
  suspectNow(id: PeerId): void {
    if (this.#isRunning && this.#table.isPresent(id)) this.#probes.probe(id);
  }

  get #own(): Entry {
    return this.#table.get(this.#options.self.id) ?? this.#options.self;
  }

  get #nowMs(): number {
    return this.#system.clock.monotonicMs();
  }

  /* Incoming messages. */

  #answer({ from, body }: Request): Buffer {
    if (!this.#isRunning) throw new RedisError('ERR this node is stopping');
    if (!this.#options.isMember(from)) throw new RedisError(wireText.notMember);
    const message = decodeMessage(body);
    if (message.kind === 'buckets') return this.#differences.answer(message.digests);
    this.#hear(from, message);
    return this.#news(from);
  }

  /** Decodes and applies a reply. Returns undefined if it is malformed or gossip has stopped. */
  #heard(peer: PeerId, answer: Buffer): Message | undefined {
    if (!this.#isRunning) return undefined;
    try {
      const message = decodeMessage(answer);
      this.#hear(peer, message);
      return message;
    } catch (error) {
      if (!(error instanceof CodecError)) throw error;
      this.#system.log.warning('cannot decode a gossip message from a member', {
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
    // The rumours refer to borrowed bytes, so they must be merged in this tick.
    for (const rumour of message.rumours) this.#merge(rumour, from);
    this.#differences.note(from, message.digest);
    if (!message.fingerprint.equals(this.#options.fingerprint())) this.#options.layoutsDiffer(from);
  }

  /**
   * Merges a rumour into the table. If a suspicion lists no accuser, the sender counts as the
   * accuser.
   */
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
   * Handles a rumour about this node and refutes it if necessary. For an entry from an earlier
   * process, only the incarnation matters. Two processes that know they share this ID stop
   * superseding each other's `alive` entries.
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

  /** Called when a link to the peer is established or re-established. */
  #met(peer: PeerId): void {
    if (!this.#isRunning || !this.#options.isMember(peer)) return;
    if (this.#table.get(peer)?.state !== 'alive') this.#probes.probe(peer);
    this.#differences.compare(peer);
  }

  /* State changes. */

  /** Announces this node as alive, with an incarnation above `superseded`. */
  #claim(outranked: number, change: Partial<Pick<Entry, 'facts' | 'twins'>>): void {
    this.#facts = change.facts ?? this.#facts;
    const [facts, { nonce }] = [this.#facts, this.#options.self];
    const incarnation = Math.max(outranked, this.#own.incarnation) + 1;
    this.#options.rememberIncarnation(incarnation);
    this.#put({ ...this.#own, ...change, facts, nonce, incarnation, state: 'alive' });
  }

  /** Marks a member as suspect after this node's own probe failed. */
  #suspect(id: PeerId): void {
    const known = this.#table.get(id);
    const nowMs = this.#nowMs;
    if (known === undefined || !this.#isRunning || !this.#table.isPresent(id)) return;
    if (!this.#awareness.isTrusted(nowMs)) return;
    const backSinceMs = this.#backSinceMs.get(id) ?? Number.NEGATIVE_INFINITY;
    if (nowMs - backSinceMs < graceMs && !this.#transport.isConnected(id)) return;
    // Ignore a probe that may have started before the member came back.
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

  /* Outgoing messages. */

  #tell(entry: Entry): void {
    this.#spreading.tell(entry.id, this.#encode(entry));
  }

  #send(peer: PeerId, timeoutMs: number): void {
    this.#transport
      .call(peer, gossipKinds.gossip, this.#news(peer), timeoutMs)
      .listen((answer) => void this.#heard(peer, answer), noop);
  }

  /**
   * Builds a `news` message for a peer. Any claim that the peer is not alive goes first, so that it
   * can refute immediately.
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
 * Treats a `down` entry received in a table sync as `suspect`. The entry may be stale, and the
 * member may have recovered since.
 */
function doubted({ entry, accusers }: Rumour): Rumour {
  if (entry.state !== 'down') return { entry, accusers };
  return { entry: { ...entry, state: 'suspect' }, accusers: [] };
}
