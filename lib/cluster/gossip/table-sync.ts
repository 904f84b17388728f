/**
 * Anti-entropy for the member table, which repairs updates that rumours missed. If the digests of
 * two nodes keep differing, they compare buckets and exchange the entries of those that differ.
 *
 *   request: 64 bucket digests            -> reply: differing buckets and their entries
 *   request: entries that the peer lacks  -> reply: a `news` message
 *
 * A sync starts only after rumours have had time to spread. One sync at a time is enough, because
 * any peer can bring an outdated node up to date.
 */

import type { Deferred } from '../../base/maybe-promise.ts';
import type { Clock } from '../../base/runtime/interfaces.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import type { PeerId, Transport } from '../transport/transport.ts';
import {
  encodeBucketDigests,
  encodeBucketEntries,
  type GossipMessage,
  type Rumour,
} from './gossip-messages.ts';
import { encodeMemberEntry, type MemberEntry } from './member-entry.ts';
import type { MemberTable } from './member-table.ts';

export interface MemberTableSyncOptions {
  /** True if rumours that might explain a digest mismatch are still spreading. */
  hasPendingRumours(): boolean;
  encode(entry: MemberEntry): Buffer;
  /** Decodes and applies a peer's reply. Returns undefined if it is malformed. Must not throw. */
  onReply(peer: PeerId, reply: Buffer): GossipMessage | undefined;
}

const settleMs = 1000;
/** Maximum time that a sync is postponed while rumours keep spreading. */
const maxDelayMs = 10_000;
const minIntervalMs = 200;
const timeoutMs = 5000;

export class MemberTableSync {
  readonly #transport: Transport;
  readonly #clock: Clock;
  readonly #table: MemberTable;
  readonly #options: MemberTableSyncOptions;
  #mismatchSinceMs: number | undefined;
  #isInFlight = false;
  #comparedAtMs = Number.NEGATIVE_INFINITY;

  constructor(
    transport: Transport,
    clock: Clock,
    table: MemberTable,
    options: MemberTableSyncOptions,
  ) {
    this.#transport = transport;
    this.#clock = clock;
    this.#table = table;
    this.#options = options;
  }

  /**
   * Checks a peer's digest for a mismatch. Call it after merging the rumours in the same message.
   */
  checkDigest(peer: PeerId, digest: Buffer): void {
    if (digest.equals(this.#table.digest)) {
      this.#mismatchSinceMs = undefined;
      return;
    }
    const nowMs = this.#clock.monotonicMs();
    this.#mismatchSinceMs ??= nowMs;
    const mismatchMs = nowMs - this.#mismatchSinceMs;
    if (mismatchMs < (this.#options.hasPendingRumours() ? maxDelayMs : settleMs)) return;
    this.syncWith(peer);
  }

  /** Syncs with the peer now, unless another sync is in flight or started very recently. */
  syncWith(peer: PeerId): void {
    const nowMs = this.#clock.monotonicMs();
    if (this.#isInFlight || nowMs - this.#comparedAtMs < minIntervalMs) return;
    this.#isInFlight = true;
    this.#comparedAtMs = nowMs;
    this.#mismatchSinceMs = undefined;
    const end = (): void => {
      this.#isInFlight = false;
    };
    this.#call(peer, encodeBucketDigests(this.#table.digests)).listen((reply) => {
      const message = this.#options.onReply(peer, reply);
      if (message?.kind !== 'entries' || message.buckets.length === 0) return end();
      const missing = this.#missingEntries(message.buckets, message.rumours);
      if (missing.length === 0) return end();
      this.#call(peer, encodeBucketEntries([], missing)).listen((news) => {
        this.#options.onReply(peer, news);
        end();
      }, end);
    }, end);
  }

  /** Builds the reply to a peer's bucket digests. */
  reply(digests: Buffer): Buffer {
    const buckets = this.#table.differingBuckets(digests);
    return encodeBucketEntries(buckets, this.#missingEntries(buckets, []));
  }

  /** Returns the encoded entries of these buckets, except any that the peer has just sent. */
  #missingEntries(buckets: readonly number[], received: readonly Rumour[]): readonly Buffer[] {
    const known = new Map(received.map(({ entry }) => [entry.id, entry]));
    const missing: Buffer[] = [];
    for (const bucket of buckets) {
      for (const entry of this.#table.inBucket(bucket)) {
        const theirs = known.get(entry.id);
        if (theirs !== undefined && encodeMemberEntry(theirs).equals(encodeMemberEntry(entry)))
          continue;
        missing.push(this.#options.encode(entry));
      }
    }
    return missing;
  }

  #call(peer: PeerId, body: Buffer): Deferred<Buffer> {
    return this.#transport.call(peer, peerKinds.gossip, body, timeoutMs);
  }
}
