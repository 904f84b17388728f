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
import type { Deferred } from '../../base/later.ts';
import type { Clock } from '../../base/runtime/ports.ts';
import type { PeerId, Transport } from '../transport/transport.ts';
import { encodeBuckets, encodeEntries, type Message, type Rumour } from './gossip-messages.ts';
import { type Entry, encodeEntry } from './member-entry.ts';
import type { MemberTable } from './member-table.ts';
import { gossipKinds } from './peer-kinds.ts';

export interface DifferencesOptions {
  /** True if rumours that might explain a digest mismatch are still spreading. */
  areRumoursHot(): boolean;
  encode(entry: Entry): Buffer;
  /** Decodes and applies a peer's reply. Returns undefined if it is malformed. Must not throw. */
  hear(peer: PeerId, answer: Buffer): Message | undefined;
}

const settleMs = 1000;
/** Maximum time that a sync is postponed while rumours keep spreading. */
const patienceMs = 10_000;
const pauseMs = 200;
const timeoutMs = 5000;

export class Differences {
  readonly #transport: Transport;
  readonly #clock: Clock;
  readonly #table: MemberTable;
  readonly #options: DifferencesOptions;
  #sinceMs: number | undefined;
  #isUnderWay = false;
  #comparedAtMs = Number.NEGATIVE_INFINITY;

  constructor(transport: Transport, clock: Clock, table: MemberTable, options: DifferencesOptions) {
    this.#transport = transport;
    this.#clock = clock;
    this.#table = table;
    this.#options = options;
  }

  /**
   * Checks a peer's digest for a mismatch. Call it after merging the rumours in the same message.
   */
  note(peer: PeerId, digest: Buffer): void {
    if (digest.equals(this.#table.digest)) {
      this.#sinceMs = undefined;
      return;
    }
    const nowMs = this.#clock.monotonicMs();
    this.#sinceMs ??= nowMs;
    const lastsMs = nowMs - this.#sinceMs;
    if (lastsMs < (this.#options.areRumoursHot() ? patienceMs : settleMs)) return;
    this.compare(peer);
  }

  /** Syncs with the peer now, unless another sync is in flight or started very recently. */
  compare(peer: PeerId): void {
    const nowMs = this.#clock.monotonicMs();
    if (this.#isUnderWay || nowMs - this.#comparedAtMs < pauseMs) return;
    this.#isUnderWay = true;
    this.#comparedAtMs = nowMs;
    this.#sinceMs = undefined;
    const end = (): void => {
      this.#isUnderWay = false;
    };
    this.#call(peer, encodeBuckets(this.#table.digests)).listen((answer) => {
      const message = this.#options.hear(peer, answer);
      if (message?.kind !== 'entries' || message.buckets.length === 0) return end();
      const lacking = this.#lackedBy(message.buckets, message.rumours);
      if (lacking.length === 0) return end();
      this.#call(peer, encodeEntries([], lacking)).listen((news) => {
        this.#options.hear(peer, news);
        end();
      }, end);
    }, end);
  }

  /** Builds the reply to a peer's bucket digests. */
  answer(digests: Buffer): Buffer {
    const buckets = this.#table.differing(digests);
    return encodeEntries(buckets, this.#lackedBy(buckets, []));
  }

  /** Returns the encoded entries of these buckets, except any that the peer has just sent. */
  #lackedBy(buckets: readonly number[], told: readonly Rumour[]): readonly Buffer[] {
    const known = new Map(told.map(({ entry }) => [entry.id, entry]));
    const lacking: Buffer[] = [];
    for (const bucket of buckets) {
      for (const entry of this.#table.inBucket(bucket)) {
        const theirs = known.get(entry.id);
        if (theirs !== undefined && encodeEntry(theirs).equals(encodeEntry(entry))) continue;
        lacking.push(this.#options.encode(entry));
      }
    }
    return lacking;
  }

  #call(peer: PeerId, body: Buffer): Deferred<Buffer> {
    return this.#transport.call(peer, gossipKinds.gossip, body, timeoutMs);
  }
}
