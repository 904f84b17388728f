/**
 * An anti-entropy exchange with one peer (Dynamo 4.7). Compares the Merkle trees of the partitions
 * that both nodes own, from the roots down to individual records. A partition that is in sync costs
 * one hash. Records that differ are merged on both sides; merging is commutative, so the order is
 * irrelevant. A record is never deleted because the other side lacks it.
 *
 * Writes continue during the exchange, so a difference may be transient. Records whose latest write
 * may still be in flight are skipped. A dead record that only one side has may be in the middle of
 * being purged, so it is sent only if the next exchange finds the same difference.
 */
import { CodecError } from '../../base/byte-reader.ts';
import type { Hash64 } from '../../base/keyed-hash.ts';
import { hash64Equals } from '../../base/keyed-hash.ts';
import { isTransientError, PeerError, type PeerId } from '../../cluster/transport/transport.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { RecordKey } from '../../storage/records/place.ts';
import { include, type LeafEntry, type LeafRecords, rangeOf } from './leaf-reader.ts';
import { leavesPerSlot } from './leaves.ts';
import { syncKinds } from './peer-kinds.ts';
import {
  decodeDiffering,
  decodeMasks,
  decodeOffers,
  decodeStretch,
  encodeHashes,
  encodeLeaves,
  encodeStretchRequest,
  type Hashed,
  type OfferedRecord,
} from './sync-messages.ts';
import type { SyncPorts } from './sync-ports.ts';

/**
 * The result of an anti-entropy exchange.
 *
 *   clean       no differences remain
 *   busy        only records with writes that may still be in flight differ
 *   unfinished  some differences were deferred to the next exchange
 *   failed      one of the two nodes could not continue
 */
export type ExchangeEnd = 'clean' | 'busy' | 'unfinished' | 'failed';

export const partitionsAtOnce = 128;
export const slotsAtOnce = 64;
export const leavesAtOnce = 32;
/** Maximum number of records synchronized concurrently. */
const tradesAtOnce = 64;
/**
 * Maximum number of dead records deferred to the next exchange. Any others are sent immediately.
 */
const doubtfulMax = 20_000;
const timeoutMs = 10_000;

export class Exchange {
  readonly #ports: SyncPorts;
  readonly #peer: PeerId;
  /** Hashes of the dead records that only one side had, by record id. */
  #doubtful = new Map<string, string>();
  #end: Exclude<ExchangeEnd, 'failed'> = 'clean';
  #isStopped = false;

  /** One instance runs all exchanges with `peer`, one at a time. */
  constructor(ports: SyncPorts, peer: PeerId) {
    this.#ports = ports;
    this.#peer = peer;
  }

  stop(): void {
    this.#isStopped = true;
  }

  async run(): Promise<ExchangeEnd> {
    const { ring, counts, system } = this.#ports;
    const { version } = ring;
    const before = this.#doubtful;
    this.#doubtful = new Map();
    this.#end = 'clean';
    try {
      const shared = ring.sharedWith(this.#peer);
      for (let at = 0; at < shared.length; at += partitionsAtOnce) {
        const slots = await this.#differingSlots(version, shared.slice(at, at + partitionsAtOnce));
        for (let from = 0; from < slots.length; from += slotsAtOnce) {
          const leaves = await this.#differingLeaves(
            version,
            slots.slice(from, from + slotsAtOnce),
          );
          await this.#settle(version, leaves, before);
        }
      }
      counts.exchanges += 1;
      return this.#end;
    } catch (error) {
      if (!isTransientError(error)) throw error;
      system.log.debug('anti-entropy exchange aborted', {
        peer: this.#peer,
        reason: error.message,
      });
      return 'failed';
    }
  }

  async #differingSlots(
    version: number,
    partitions: readonly number[],
  ): Promise<readonly number[]> {
    const { trees, ring } = this.#ports;
    const slotsEach = slotCount / ring.partitions;
    const items = partitions.map((at) => {
      return { at, hashes: [trees.root(at * slotsEach, (at + 1) * slotsEach)] };
    });
    const body = await this.#ask(syncKinds.roots, encodeHashes({ version, items }));
    return decodeDiffering(body, slotsEach).flatMap(({ at, hashes }) => {
      return differing(hashes, (part) => trees.slot(at * slotsEach + part)).map(
        (part) => at * slotsEach + part,
      );
    });
  }

  async #differingLeaves(version: number, slots: readonly number[]): Promise<readonly number[]> {
    const { trees } = this.#ports;
    const items = slots.map((at): Hashed => {
      const parts = Array.from({ length: leavesPerSlot }, (_, part) => at * leavesPerSlot + part);
      return { at, hashes: parts.map((leaf) => trees.leaf(leaf)) };
    });
    const body = await this.#ask(syncKinds.leaves, encodeHashes({ version, items }));
    return decodeMasks(body, slots.length).flatMap((mask, at) =>
      bitsOf(mask).map((part) => (slots[at] ?? 0) * leavesPerSlot + part),
    );
  }

  /** Compares these leaves record by record and merges the records that differ. */
  async #settle(
    version: number,
    leaves: readonly number[],
    before: ReadonlyMap<string, string>,
  ): Promise<void> {
    const left = [...leaves];
    while (left.length > 0) {
      const asked = left.slice(0, leavesAtOnce);
      const body = await this.#ask(syncKinds.records, encodeLeaves(version, asked));
      const offers = decodeOffers(body);
      if (offers.length === 0) throw new CodecError('the anti-entropy response contains no leaves');
      await this.#settleLeaves(version, asked, offers, before);
      left.splice(0, offers.length);
    }
  }

  /** `summaries` lists the peer's records per leaf, and may cover only a prefix of `leaves`. */
  async #settleLeaves(
    version: number,
    leaves: readonly number[],
    offers: readonly (readonly OfferedRecord[] | undefined)[],
    before: ReadonlyMap<string, string>,
  ): Promise<void> {
    const { background, reader, ring } = this.#ports;
    const byStretches = ring.knowsStretches(this.#peer);
    const wanted: RecordKey[] = [];
    for (const [at, offer] of offers.entries()) {
      const leaf = leaves[at];
      if (leaf === undefined) continue;
      await background.slice();
      const ours = await (byStretches ? reader.readSmall(leaf) : reader.read(leaf));
      if (ours === undefined || offer === undefined) await this.#settleLarge(version, leaf, before);
      else wanted.push(...(await this.#wantedOf(ours, offer, before)));
    }
    await this.#tradeAll(wanted);
  }

  /**
   * Compares a large leaf segment by segment, so that neither side loads the whole leaf or sends
   * segments that match.
   */
  async #settleLarge(
    version: number,
    leaf: number,
    before: ReadonlyMap<string, string>,
  ): Promise<void> {
    const { reader, trees } = this.#ports;
    const whole = trees.leaf(leaf);
    const sum = { low: 0, high: 0 };
    const { to } = rangeOf(leaf);
    for (let { from } = rangeOf(leaf); from.compare(to) < 0; ) {
      const { end, hash } = await reader.sum({ from, to });
      const request = encodeStretchRequest({ version, from, to: end, hash });
      const theirs = decodeStretch(await this.#ask(syncKinds.stretch, request));
      if (theirs === undefined) {
        include(sum, hash);
        from = end;
        continue;
      }
      if (theirs.end.compare(from) <= 0)
        throw new CodecError('the anti-entropy response contains an empty key range');
      const ours = await reader.stretch({ from, to: theirs.end });
      for (const entry of ours.entries) include(sum, entry);
      await this.#tradeAll(await this.#wantedOf(ours, theirs.offer, before));
      from = theirs.end;
    }
    await reader.confirm(leaf, whole, sum);
  }

  async #tradeAll(wanted: readonly RecordKey[]): Promise<void> {
    for (let at = 0; at < wanted.length; at += tradesAtOnce) {
      await this.#ports.background.slice();
      await Promise.all(wanted.slice(at, at + tradesAtOnce).map((place) => this.#trade(place)));
    }
  }

  async #wantedOf(
    { entries, corrupt }: LeafRecords,
    offer: readonly OfferedRecord[],
    before: ReadonlyMap<string, string>,
  ): Promise<readonly RecordKey[]> {
    const { mend } = this.#ports;
    const mended = await Promise.all(corrupt.map((place) => mend(place)));
    if (mended.includes(false)) this.#end = 'unfinished';
    const ours = new Map(entries.map((entry) => [entry.place.id, entry]));
    const theirs = new Map(offer.map((record) => [record.place.id, record]));
    for (const { id } of corrupt) theirs.delete(id);
    return [...new Map([...theirs, ...ours])].flatMap(([id, { place }]) =>
      this.#isWanted(id, ours.get(id), theirs.get(id), before) ? [place] : [],
    );
  }

  async #trade(place: RecordKey): Promise<void> {
    await this.#ports.trade(this.#peer, place);
    this.#ports.counts.recordsRepaired += 1;
  }

  #isWanted(
    id: string,
    ours: LeafEntry | undefined,
    theirs: OfferedRecord | undefined,
    before: ReadonlyMap<string, string>,
  ): boolean {
    if (ours !== undefined && theirs !== undefined && hash64Equals(ours, theirs)) return false;
    // A node repairs its own corrupt records.
    if (theirs?.isCorrupt === true) return false;
    if (ours?.isFresh === true || theirs?.isFresh === true) {
      if (this.#end === 'clean') this.#end = 'busy';
      return false;
    }
    const only = ours === undefined ? theirs : theirs === undefined ? ours : undefined;
    if (only?.isDead !== true) return true;
    const what = `${only.low} ${only.high}`;
    if (before.get(id) === what || this.#doubtful.size >= doubtfulMax) return true;
    this.#doubtful.set(id, what);
    this.#end = 'unfinished';
    return false;
  }

  async #ask(kind: number, body: Buffer): Promise<Buffer> {
    const { background, transport } = this.#ports;
    await background.slice();
    if (this.#isStopped) throw new PeerError('lost');
    return transport.call(this.#peer, kind, body, timeoutMs).then((answer) => Buffer.from(answer));
  }
}

/** Returns the indexes at which `hashes` and `other` differ. */
export function differing(hashes: readonly Hash64[], other: (at: number) => Hash64): number[] {
  return [...hashes.keys()].filter((at) => {
    const hash = hashes[at];
    return hash !== undefined && !hash64Equals(hash, other(at));
  });
}

function bitsOf(mask: number): number[] {
  return Array.from({ length: leavesPerSlot }, (_, bit) => bit).filter(
    (bit) => (mask & (1 << bit)) !== 0,
  );
}
