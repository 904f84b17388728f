/**
 * Spreads each member's liveness, address and incarnation, for operators and cluster clients.
 * Gossip never changes ownership and is not used for routing. It takes its observations from the
 * failure detector (`peer-health.ts`). The protocol is SWIM with Lifeguard, over the peer links:
 *
 * - Every 500 ms, a probe and its reply carry a digest of the member table. A stable ring sends
 *   nothing else.
 * - A changed entry becomes a rumour. It is sent to three peers immediately and then every 200 ms,
 *   and is piggybacked on probes, until it has reached all members.
 * - Nodes whose digests keep differing exchange the differing entries.
 *
 *   alive --unreachable--> suspect --not refuted--> down --higher incarnation--> alive
 *
 * Invariant: only a node itself changes its incarnation, and only upward, so its latest
 * announcement supersedes all earlier claims about it. A message to a member that is believed to be
 * down includes that claim, so that the reply can refute it.
 */

import { CodecError } from '../../base/byte-reader.ts';
import { RedisError } from '../../base/errors.ts';
import { Deferred, noop } from '../../base/maybe-promise.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import type { PeerId, PeerRequest, Transport } from '../transport/transport.ts';
import { RumourDisseminator } from './disseminator.ts';
import {
  decodeGossipMessage,
  encodeGossipUpdate,
  encodeRumour,
  type GossipMessage,
  type Rumour,
} from './gossip-messages.ts';
import { LocalHealth, stallGraceMs } from './local-health.ts';
import { type MemberEntry, mergeEntries, mergeNonces } from './member-entry.ts';
import type { MemberInfo } from './member-info.ts';
import { MemberTable } from './member-table.ts';
import { Probes, relayTimeoutMs } from './probes.ts';
import { Suspicions } from './suspicions.ts';
import { MemberTableSync } from './table-sync.ts';

export interface GossipOptions {
  /** This node's entry: alive, with the incarnation of the current process. */
  readonly self: MemberEntry;
  /** The member entries loaded from disk. */
  readonly known: readonly MemberEntry[];
  persistIncarnation(incarnation: number): void;
  /** Returns the 8-byte fingerprint of this node's ring layouts. */
  fingerprint(): Buffer;
  onLayoutMismatch(peer: PeerId): void;
  /**
   * Called when any entry changes, including this node's. `before` is undefined for a new member.
   */
  onChange(entry: MemberEntry, before: MemberEntry | undefined): void;
  isMember(peer: PeerId): boolean;
  /** True if this node's failure detector has marked the peer down. */
  isDown(peer: PeerId): boolean;
}

const probePeriodMs = 500;
/** How long a `left` entry is retained, because stale rumours about the member may still arrive. */
const leftRetentionMs = 72 * 3_600_000;
const sweepPeriodMs = 3_600_000;
/** Number of peers that a leaving node notifies directly. They gossip to the rest. */
const leaveFanout = 3;
const leaveTimeoutMs = 1000;

export class Gossip {
  readonly #transport: Transport;
  readonly #system: System;
  readonly #options: GossipOptions;
  readonly #table = new MemberTable();
  readonly #disseminator: RumourDisseminator;
  readonly #localHealth: LocalHealth;
  readonly #suspicions: Suspicions;
  readonly #probes: Probes;
  readonly #tableSync: MemberTableSync;
  /** When each member became alive again. Links to it may take a while to reconnect. */
  readonly #aliveSinceMs = new Map<PeerId, number>();
  /**
   * This process's member info. A clone running on a copy of the data directory may advertise
   * different values.
   */
  #info: MemberInfo;
  #refuted = 0;
  #isRunning = false;
  #sweeper: Timer | undefined;

  constructor(transport: Transport, system: System, options: GossipOptions) {
    this.#transport = transport;
    this.#system = system;
    this.#options = options;
    this.#info = options.self.info;
    this.#localHealth = new LocalHealth(this.#nowMs);
    const self = options.self.id;
    this.#suspicions = new Suspicions(system, this.#localHealth, {
      periodMs: probePeriodMs,
      liveCount: () => this.#table.liveCount,
      onExpired: (id) => this.#markDown(id),
    });
    this.#probes = new Probes(
      transport,
      system,
      { table: this.#table, localHealth: this.#localHealth },
      {
        self,
        periodMs: probePeriodMs,
        buildProbe: (peer) => this.#buildUpdate(peer),
        onReply: (peer, reply) => void this.#handleReply(peer, reply),
        isDown: (peer) => options.isDown(peer),
        onProbeFailed: (peer) => this.#suspect(peer),
      },
    );
    this.#disseminator = new RumourDisseminator(system, {
      memberCount: () => this.#table.ids.length,
      pick: (count) => this.#probes.pick(count),
      send: (peer, timeoutMs) => this.#send(peer, timeoutMs),
    });
    this.#tableSync = new MemberTableSync(transport, system.clock, this.#table, {
      hasPendingRumours: () => this.#disseminator.hasPendingRumours,
      encode: (entry) => this.#encode(entry),
      onReply: (peer, reply) => this.#handleReply(peer, reply),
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
    this.#transport.handle(peerKinds.gossip, (request) => this.#handleRequest(request));
    this.#transport.onConnected((peer) => this.#onConnected(peer));
    this.#disseminator.start();
    this.#probes.start();
    this.#sweeper = this.#system.timers.every(sweepPeriodMs, () => {
      this.#table.purgeLeft(this.#nowMs - leftRetentionMs);
    });
    this.#broadcast(this.#own);
    const stored = this.#options.known.find(({ id }) => id === this.#own.id);
    if (stored !== undefined) this.learn(stored);
    for (const { id, state, incarnation } of this.#options.known) {
      if (state === 'suspect') this.#suspicions.accuse(id, incarnation, [this.#own.id]);
    }
  }

  stop(): void {
    this.#isRunning = false;
    this.#probes.stop();
    this.#suspicions.stop();
    this.#sweeper?.cancel();
    this.#disseminator.stop();
  }

  entry(id: PeerId): MemberEntry | undefined {
    return this.#table.get(id);
  }

  entries(): Iterable<MemberEntry> {
    return this.#table.entries();
  }

  /** Merges an entry obtained outside gossip, such as a new member's, and spreads any change. */
  learn(entry: MemberEntry): void {
    this.#merge({ entry, accusers: [] }, this.#own.id);
  }

  /** Updates this node's own entry and spreads the change. */
  updateSelf(change: Partial<Pick<MemberEntry, 'info' | 'cloneNonces'>>): void {
    this.#announceAlive(this.#own.incarnation, change);
  }

  /**
   * Announces that this node has left permanently. It stops refuting, and peers purge its entry
   * after 72 hours. Resolves when one peer acknowledges, or after a second.
   */
  leave(): Deferred<void> {
    if (this.#own.state !== 'left') this.#put({ ...this.#own, state: 'left' });
    const { digest } = this.#table;
    const news = encodeGossipUpdate(digest, this.#options.fingerprint(), [this.#encode(this.#own)]);
    const acknowledged = new Deferred<void>();
    const peers = this.#probes.pick(leaveFanout);
    let pending = peers.length;
    if (pending === 0) acknowledged.resolve();
    for (const peer of peers) {
      this.#transport.call(peer, peerKinds.gossip, news, leaveTimeoutMs).listen(
        () => acknowledged.resolve(),
        () => {
          pending -= 1;
          if (pending === 0) acknowledged.resolve();
        },
      );
    }
    return acknowledged;
  }

  /** Call when the failure detector marks a member down. */
  reportDown(id: PeerId): void {
    if (this.#isRunning && this.#table.isPresent(id)) this.#probes.probeIndirectly(id);
  }

  get #own(): MemberEntry {
    return this.#table.get(this.#options.self.id) ?? this.#options.self;
  }

  get #nowMs(): number {
    return this.#system.clock.monotonicMs();
  }

  /* Incoming messages. */

  #handleRequest({ from, body }: PeerRequest): Buffer {
    if (!this.#isRunning) throw new RedisError('ERR this node is stopping');
    const message = decodeGossipMessage(body);
    if (message.kind === 'buckets') return this.#tableSync.reply(message.digests);
    this.#applyMessage(from, message);
    return this.#buildUpdate(from);
  }

  /** Decodes and applies a reply. Returns undefined if it is malformed or gossip has stopped. */
  #handleReply(peer: PeerId, reply: Buffer): GossipMessage | undefined {
    if (!this.#isRunning) return undefined;
    try {
      const message = decodeGossipMessage(reply);
      this.#applyMessage(peer, message);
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

  #applyMessage(from: PeerId, message: GossipMessage): void {
    if (message.kind === 'buckets') return;
    if (message.kind === 'entries') {
      for (const rumour of message.rumours) this.#merge(downToSuspect(rumour), from);
      return;
    }
    // The rumours refer to borrowed bytes, so they must be merged in this tick.
    for (const rumour of message.rumours) this.#merge(rumour, from);
    this.#tableSync.checkDigest(from, message.digest);
    if (!message.fingerprint.equals(this.#options.fingerprint()))
      this.#options.onLayoutMismatch(from);
  }

  /**
   * Merges a rumour into the table. If a suspicion lists no accuser, the sender counts as the
   * accuser.
   */
  #merge({ entry, accusers }: Rumour, from: PeerId): void {
    const { id } = entry;
    if (id === this.#own.id) {
      this.#handleRumourAboutSelf(entry);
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
    else if (isAccused) this.#broadcast(merged);
  }

  /**
   * Handles a rumour about this node and refutes it if necessary. For an entry from an earlier
   * process, only the incarnation matters. Two processes that know they share this ID stop
   * superseding each other's `alive` entries.
   */
  #handleRumourAboutSelf(received: MemberEntry): void {
    const own = this.#own;
    if (received.incarnation < own.incarnation || own.state === 'left') return;
    const listsThisProcess = received.cloneNonces.includes(own.nonce);
    const cloneNonces = listsThisProcess
      ? mergeNonces(own.cloneNonces, received.cloneNonces)
      : own.cloneNonces;
    if (received.state !== 'alive') {
      this.#refuted += 1;
      this.#localHealth.adjust(1);
      this.#announceAlive(received.incarnation, { cloneNonces });
    } else if (cloneNonces.length > 0) {
      const merged = mergeEntries(own, { ...received, cloneNonces });
      if (merged !== own) this.#put(merged);
    } else if (received.incarnation > own.incarnation || received.nonce !== own.nonce) {
      this.#announceAlive(received.incarnation, {});
    }
  }

  /** Called when a link to the peer is established or re-established. */
  #onConnected(peer: PeerId): void {
    if (!this.#isRunning || !this.#options.isMember(peer)) return;
    if (this.#table.get(peer)?.state !== 'alive') this.#probes.probe(peer);
    this.#tableSync.syncWith(peer);
  }

  /* State changes. */

  /** Announces this node as alive, with an incarnation above `superseded`. */
  #announceAlive(
    superseded: number,
    change: Partial<Pick<MemberEntry, 'info' | 'cloneNonces'>>,
  ): void {
    this.#info = change.info ?? this.#info;
    const [info, { nonce }] = [this.#info, this.#options.self];
    const incarnation = Math.max(superseded, this.#own.incarnation) + 1;
    this.#options.persistIncarnation(incarnation);
    this.#put({ ...this.#own, ...change, info, nonce, incarnation, state: 'alive' });
  }

  /** Marks a member as suspect after neither this node nor its relays have reached it. */
  #suspect(id: PeerId): void {
    const known = this.#table.get(id);
    const nowMs = this.#nowMs;
    if (known === undefined || !this.#isRunning || !this.#table.isPresent(id)) return;
    if (!this.#localHealth.isTrusted(nowMs)) return;
    const aliveSinceMs = this.#aliveSinceMs.get(id) ?? Number.NEGATIVE_INFINITY;
    if (nowMs - aliveSinceMs < stallGraceMs && !this.#transport.isConnected(id)) return;
    // Ignore a probe that may have started before the member came back.
    if (nowMs - aliveSinceMs < relayTimeoutMs * this.#localHealth.factor) return;
    this.#merge({ entry: { ...known, state: 'suspect' }, accusers: [this.#own.id] }, this.#own.id);
  }

  #markDown(id: PeerId): void {
    const known = this.#table.get(id);
    if (known?.state === 'suspect') this.#put({ ...known, state: 'down' });
  }

  #put(entry: MemberEntry): void {
    const { id, state } = entry;
    const before = this.#table.get(id);
    this.#table.put(entry, this.#nowMs);
    if (state !== 'suspect') this.#suspicions.clear(id);
    if (state !== 'alive') this.#aliveSinceMs.delete(id);
    else if (before?.state !== 'alive') {
      this.#aliveSinceMs.set(id, this.#nowMs);
    }
    this.#broadcast(entry);
    this.#options.onChange(entry, before);
  }

  /* Outgoing messages. */

  #broadcast(entry: MemberEntry): void {
    this.#disseminator.enqueue(entry.id, this.#encode(entry));
  }

  #send(peer: PeerId, timeoutMs: number): void {
    this.#transport
      .call(peer, peerKinds.gossip, this.#buildUpdate(peer), timeoutMs)
      .listen((reply) => void this.#handleReply(peer, reply), noop);
  }

  /**
   * Builds a `news` message for a peer. Any claim that the peer is not alive goes first, so that it
   * can refute immediately.
   */
  #buildUpdate(to: PeerId): Buffer {
    const entry = this.#table.get(to);
    const accusation = entry === undefined || entry.state === 'alive' ? [] : [this.#encode(entry)];
    const rumours = this.#disseminator.take();
    return encodeGossipUpdate(this.#table.digest, this.#options.fingerprint(), [
      ...accusation,
      ...rumours,
    ]);
  }

  #encode(entry: MemberEntry): Buffer {
    const accusers = entry.state === 'suspect' ? this.#suspicions.accusersOf(entry.id) : [];
    return encodeRumour({ entry, accusers });
  }
}

/**
 * Treats a `down` entry received in a table sync as `suspect`. The entry may be stale, and the
 * member may have recovered since.
 */
function downToSuspect({ entry, accusers }: Rumour): Rumour {
  if (entry.state !== 'down') return { entry, accusers };
  return { entry: { ...entry, state: 'suspect' }, accusers: [] };
}
