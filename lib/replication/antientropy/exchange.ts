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
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import { isTransientError, PeerError, type PeerId } from '../../cluster/transport/transport.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { AntiEntropyDeps } from './anti-entropy-deps.ts';
import { type LeafEntry, type LeafRecords, leafKeyRange, xorHashInto } from './leaf-reader.ts';
import { leavesPerSlot } from './leaves.ts';
import {
  decodeDifferingPartitions,
  decodeLeafMasks,
  decodeLeafSegment,
  decodeLeafSummaries,
  encodeLeafRequest,
  encodeLeafSegmentRequest,
  encodeTreeHashRequest,
  type RecordSummary,
  type TreeNodeHashes,
} from './sync-messages.ts';

/**
 * The result of an anti-entropy exchange.
 *
 *   clean       no differences remain
 *   busy        only records with writes that may still be in flight differ
 *   unfinished  some differences were deferred to the next exchange
 *   failed      one of the two nodes could not continue
 */
export type ExchangeResult = 'clean' | 'busy' | 'unfinished' | 'failed';

export const partitionsPerRequest = 128;
export const slotsPerRequest = 64;
export const leavesPerRequest = 32;
/** Maximum number of records synchronized concurrently. */
const maxConcurrentSyncs = 64;
/**
 * Maximum number of dead records deferred to the next exchange. Any others are sent immediately.
 */
const maxDeferredRecords = 20_000;
const timeoutMs = 10_000;

export class AntiEntropyExchange {
  readonly #deps: AntiEntropyDeps;
  readonly #peer: PeerId;
  /** Hashes of the dead records that only one side had, by record id. */
  #deferred = new Map<string, string>();
  #result: Exclude<ExchangeResult, 'failed'> = 'clean';
  /** True during `fetchSlot`. */
  #isFetching = false;
  #isStopped = false;

  /** One instance runs all exchanges with `peer`, one at a time. */
  constructor(deps: AntiEntropyDeps, peer: PeerId) {
    this.#deps = deps;
    this.#peer = peer;
  }

  stop(): void {
    this.#isStopped = true;
  }

  async run(): Promise<ExchangeResult> {
    const { ring, counts } = this.#deps;
    const { version } = ring;
    const previouslyDeferred = this.#deferred;
    this.#deferred = new Map();
    return this.#attempt(false, async () => {
      const shared = ring.sharedWith(this.#peer);
      for (let at = 0; at < shared.length; at += partitionsPerRequest) {
        const slots = await this.#differingSlots(
          version,
          shared.slice(at, at + partitionsPerRequest),
        );
        for (let from = 0; from < slots.length; from += slotsPerRequest) {
          const leaves = await this.#differingLeaves(
            version,
            slots.slice(from, from + slotsPerRequest),
          );
          await this.#reconcile(version, leaves, previouslyDeferred);
        }
      }
      counts.exchanges += 1;
    });
  }

  /** Returns true if this node now has every record that the peer had in the slot before the call. */
  async fetchSlot(slot: number): Promise<boolean> {
    const { version } = this.#deps.ring;
    const result = await this.#attempt(true, async () =>
      this.#reconcile(version, await this.#differingLeaves(version, [slot]), new Map()),
    );
    return result === 'clean';
  }

  async #attempt(isFetching: boolean, exchange: () => Promise<void>): Promise<ExchangeResult> {
    this.#isFetching = isFetching;
    this.#result = 'clean';
    try {
      await exchange();
      return this.#result;
    } catch (error) {
      if (!isTransientError(error)) throw error;
      this.#deps.system.log.debug('anti-entropy exchange aborted', {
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
    const { trees, ring } = this.#deps;
    const slotsPerPartition = slotCount / ring.partitions;
    const items = partitions.map((at) => {
      return { at, hashes: [trees.root(at * slotsPerPartition, (at + 1) * slotsPerPartition)] };
    });
    const body = await this.#request(peerKinds.roots, encodeTreeHashRequest({ version, items }));
    return decodeDifferingPartitions(body, slotsPerPartition).flatMap(({ at, hashes }) => {
      return differingIndexes(hashes, (part) => trees.slot(at * slotsPerPartition + part)).map(
        (part) => at * slotsPerPartition + part,
      );
    });
  }

  async #differingLeaves(version: number, slots: readonly number[]): Promise<readonly number[]> {
    const { trees } = this.#deps;
    const items = slots.map((at): TreeNodeHashes => {
      const leafIndexes = Array.from(
        { length: leavesPerSlot },
        (_, part) => at * leavesPerSlot + part,
      );
      return { at, hashes: leafIndexes.map((leaf) => trees.leaf(leaf)) };
    });
    const body = await this.#request(peerKinds.leaves, encodeTreeHashRequest({ version, items }));
    return decodeLeafMasks(body, slots.length).flatMap((mask, at) =>
      setBits(mask).map((part) => (slots[at] ?? 0) * leavesPerSlot + part),
    );
  }

  /** Compares these leaves record by record and merges the records that differ. */
  async #reconcile(
    version: number,
    leaves: readonly number[],
    previouslyDeferred: ReadonlyMap<string, string>,
  ): Promise<void> {
    const remaining = [...leaves];
    while (remaining.length > 0) {
      const requested = remaining.slice(0, leavesPerRequest);
      const body = await this.#request(
        peerKinds.leafRecords,
        encodeLeafRequest(version, requested),
      );
      const summaries = decodeLeafSummaries(body);
      if (summaries.length === 0)
        throw new CodecError('the anti-entropy response contains no leaves');
      await this.#reconcileLeaves(version, requested, summaries, previouslyDeferred);
      remaining.splice(0, summaries.length);
    }
  }

  /** `summaries` lists the peer's records per leaf, and may cover only a prefix of `leaves`. */
  async #reconcileLeaves(
    version: number,
    leaves: readonly number[],
    summaries: readonly (readonly RecordSummary[] | undefined)[],
    previouslyDeferred: ReadonlyMap<string, string>,
  ): Promise<void> {
    const { background, reader } = this.#deps;
    const toSync: RecordKey[] = [];
    for (const [at, summary] of summaries.entries()) {
      const leaf = leaves[at];
      if (leaf === undefined) continue;
      await background.slice();
      const ours = await reader.readSmall(leaf);
      if (ours === undefined || summary === undefined)
        await this.#reconcileLargeLeaf(version, leaf, previouslyDeferred);
      else toSync.push(...(await this.#findRecordsToSync(ours, summary, previouslyDeferred)));
    }
    await this.#syncRecords(toSync);
  }

  /**
   * Compares a large leaf segment by segment, so that neither side loads the whole leaf or sends
   * segments that match.
   */
  async #reconcileLargeLeaf(
    version: number,
    leaf: number,
    previouslyDeferred: ReadonlyMap<string, string>,
  ): Promise<void> {
    const { reader, trees } = this.#deps;
    const leafHash = trees.leaf(leaf);
    const sum = { low: 0, high: 0 };
    const { to } = leafKeyRange(leaf);
    for (let { from } = leafKeyRange(leaf); from.compare(to) < 0;) {
      const { end, hash } = await reader.sum({ from, to });
      const request = encodeLeafSegmentRequest({ version, from, to: end, hash });
      const theirs = decodeLeafSegment(await this.#request(peerKinds.leafSegment, request));
      if (theirs === undefined) {
        xorHashInto(sum, hash);
        from = end;
        continue;
      }
      if (theirs.end.compare(from) <= 0)
        throw new CodecError('the anti-entropy response contains an empty key range');
      const ours = await reader.readSegment({ from, to: theirs.end });
      for (const entry of ours.entries) xorHashInto(sum, entry);
      await this.#syncRecords(
        await this.#findRecordsToSync(ours, theirs.summary, previouslyDeferred),
      );
      from = theirs.end;
    }
    await reader.verifyLeaf(leaf, leafHash, sum);
  }

  async #syncRecords(toSync: readonly RecordKey[]): Promise<void> {
    for (let at = 0; at < toSync.length; at += maxConcurrentSyncs) {
      await this.#deps.background.slice();
      await Promise.all(
        toSync.slice(at, at + maxConcurrentSyncs).map((recordKey) => this.#syncRecord(recordKey)),
      );
    }
  }

  async #findRecordsToSync(
    { entries, corrupt }: LeafRecords,
    summary: readonly RecordSummary[],
    previouslyDeferred: ReadonlyMap<string, string>,
  ): Promise<readonly RecordKey[]> {
    const { repair } = this.#deps;
    const repaired = await Promise.all(corrupt.map((recordKey) => repair(recordKey)));
    if (repaired.includes(false)) this.#result = 'unfinished';
    const ours = new Map(entries.map((entry) => [entry.recordKey.id, entry]));
    const theirs = new Map(summary.map((record) => [record.recordKey.id, record]));
    for (const { id } of corrupt) theirs.delete(id);
    return [...new Map([...theirs, ...ours])].flatMap(([id, { recordKey }]) =>
      this.#needsSync(id, ours.get(id), theirs.get(id), previouslyDeferred) ? [recordKey] : [],
    );
  }

  async #syncRecord(recordKey: RecordKey): Promise<void> {
    await this.#deps.syncRecord(this.#peer, recordKey);
    this.#deps.counts.recordsRepaired += 1;
  }

  #needsSync(
    id: string,
    ours: LeafEntry | undefined,
    theirs: RecordSummary | undefined,
    previouslyDeferred: ReadonlyMap<string, string>,
  ): boolean {
    if (ours !== undefined && theirs !== undefined && hash64Equals(ours, theirs)) return false;
    if (this.#isFetching) {
      if (theirs?.isCorrupt === true) this.#result = 'unfinished';
      return theirs?.isCorrupt === false;
    }
    // A node repairs its own corrupt records.
    if (theirs?.isCorrupt === true) return false;
    if (ours?.isFresh === true || theirs?.isFresh === true) {
      if (this.#result === 'clean') this.#result = 'busy';
      return false;
    }
    const only = ours === undefined ? theirs : theirs === undefined ? ours : undefined;
    if (only?.isDead !== true) return true;
    const hashText = `${only.low} ${only.high}`;
    if (previouslyDeferred.get(id) === hashText || this.#deferred.size >= maxDeferredRecords)
      return true;
    this.#deferred.set(id, hashText);
    this.#result = 'unfinished';
    return false;
  }

  async #request(kind: number, body: Buffer): Promise<Buffer> {
    const { background, transport } = this.#deps;
    await background.slice();
    if (this.#isStopped) throw new PeerError('lost');
    return transport
      .call(this.#peer, kind, body, timeoutMs)
      .then((response) => Buffer.from(response));
  }
}

/** Returns the indexes at which `hashes` and `other` differ. */
export function differingIndexes(
  hashes: readonly Hash64[],
  other: (at: number) => Hash64,
): number[] {
  return [...hashes.keys()].filter((at) => {
    const hash = hashes[at];
    return hash !== undefined && !hash64Equals(hash, other(at));
  });
}

function setBits(mask: number): number[] {
  return Array.from({ length: leavesPerSlot }, (_, bit) => bit).filter(
    (bit) => (mask & (1 << bit)) !== 0,
  );
}
