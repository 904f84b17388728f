/**
 * Sends another region whatever it lacks of this node's records. This closes the gaps of all streams,
 * fills a new region, and passes on the writes of third regions.
 *
 * A pass compares slots, then leaves, and then offers the versions of the records in those that differ.
 * It only pushes, and visits each slot once, so it ends even while clients write. Every owner runs it,
 * starting with the slots that it coordinates; the others then usually find nothing to send.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { type Hash64, hash64Equals } from '../../base/keyed-hash.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import { Worker } from '../../base/runtime/worker.ts';
import { linkKinds } from '../../cluster/regions/link-messages.ts';
import type { RemoteRegion } from '../../cluster/regions/remote-region.ts';
import { isTransientError } from '../../cluster/transport/transport.ts';
import { plainSibling } from '../../model/causal/record.ts';
import { encodeRecord } from '../../model/causal/record-codec.ts';
import { slotCount } from '../../model/ring/slots.ts';
import { keySuccessor } from '../../storage/engine/keys.ts';
import type { KeyRange } from '../../storage/engine/storage.ts';
import type { Store } from '../../storage/engine/store.ts';
import {
  parseRecordKey,
  type RecordKey,
  shareParentKey,
  topLevelKeyId,
} from '../../storage/records/record-key.ts';
import { readRecord } from '../../storage/records/stored-record.ts';
import { readRowPages } from '../../storage/replica/rows/row-pages.ts';
import { leafKeyRange, xorHashInto } from '../antientropy/leaf-reader.ts';
import { leafIndexOf, leavesPerSlot } from '../antientropy/leaves.ts';
import type { MerkleTrees } from '../antientropy/merkle-trees.ts';
import type { QuorumReadDeps } from '../reads/quorum-read.ts';
import type { OutgoingRecord } from '../replicator/commit-messages.ts';
import { readMetadataFor } from './metadata-reader.ts';
import { targetBatchBytes, targetBatchRecords } from './outbox.ts';
import {
  decodeSlotSummaries,
  encodeBatch,
  encodeRangeHash,
  encodeRecords,
  encodeSlotSummaries,
} from './record-messages.ts';

export interface RegionRepairDeps extends QuorumReadDeps {
  readonly store: Store;
  readonly trees: MerkleTrees;
  readonly background: AdmissionController;
  /** See `StreamLimits`. */
  readonly maxAgeMs: number;
  /** True while this node's disk may be an outdated copy. */
  mayHaveStaleDisk(): boolean;
  linkTimeMs(): number;
  /** See `repairNeededFrom`. */
  neededFromMs(remote: RemoteRegion): number | undefined;
}

interface StoredRow {
  readonly recordKey: RecordKey;
  readonly row: Buffer;
  readonly hash: Hash64;
  /** True if the region has nothing in the row's leaf, so that it need not be offered. */
  readonly isAbsent: boolean;
}

const checkPeriodMs = 200;
/** Finds what no gap accounts for, such as an uncertain write or the data of a third region. */
const passPeriodMs = 60_000;
/**
 * A large collection that is being written differs in every pass, and is read whole. After a long pass,
 * the next periodic one therefore waits this many times as long.
 */
const pauseFactor = 10;
/** The pause after a pass that failed, or while new gaps keep appearing. */
const retryPauseMs = 2000;
const slotsPerRequest = 2048;
const maxPagesInFlight = 16;

export class RegionRepair {
  readonly #deps: RegionRepairDeps;
  readonly #remote: RemoteRegion;
  readonly #worker: Worker;
  readonly #inFlight = new Set<Promise<void>>();
  #endedAtMs = Number.NEGATIVE_INFINITY;
  #pauseMs = passPeriodMs;
  #failure: string | undefined;
  /** The first result of `neededFromMs` since the last pass. */
  #firstNeededFromMs: number | undefined;

  constructor(deps: RegionRepairDeps, remote: RemoteRegion) {
    this.#deps = deps;
    this.#remote = remote;
    this.#worker = new Worker(deps.system, `region-repair ${remote.name}`, () =>
      this.#isDue() ? this.#pass() : undefined,
    );
    this.#worker.runEvery(checkPeriodMs);
  }

  stop(): Promise<void> {
    return this.#worker.stop();
  }

  #isDue(): boolean {
    const { linkTimeMs, mayHaveStaleDisk, neededFromMs, system, trees } = this.#deps;
    if (!this.#remote.isUp || !trees.complete || mayHaveStaleDisk()) return false;
    const idleMs = system.clock.monotonicMs() - this.#endedAtMs;
    const fromMs = neededFromMs(this.#remote);
    if (fromMs === undefined || this.#remote.repairedAtMs >= fromMs) return idleMs >= this.#pauseMs;
    if (fromMs <= linkTimeMs()) return this.#failure === undefined || idleMs >= retryPauseMs;
    // While gaps keep appearing, a pass closes none of them but still delivers what they left out.
    this.#firstNeededFromMs ??= fromMs;
    return fromMs - this.#firstNeededFromMs >= retryPauseMs;
  }

  async #pass(): Promise<void> {
    const { clock } = this.#deps.system;
    const remote = this.#remote;
    const startedAtMs = this.#deps.linkTimeMs();
    const sinceMs = clock.monotonicMs();
    const slots = this.#ownedSlots();
    this.#failure = undefined;
    this.#firstNeededFromMs = undefined;
    for (let at = 0; at < slots.length; at += slotsPerRequest) {
      remote.repairSlots = slots.length - at;
      const part = slots.slice(at, at + slotsPerRequest).sort((a, b) => a - b);
      await this.#attempt(async () => this.#pushLeaves(await this.#differingLeaves(part)));
    }
    await Promise.all(this.#inFlight);
    remote.repairSlots = 0;
    this.#endedAtMs = clock.monotonicMs();
    const tookMs = this.#failure === undefined ? this.#endedAtMs - sinceMs : 0;
    this.#pauseMs = Math.max(passPeriodMs, pauseFactor * tookMs);
    if (this.#failure === undefined) remote.repairedAtMs = startedAtMs;
    else this.#worker.reportFailure(this.#failure);
  }

  /** A slot that has no quorum in the region fails the pass, but does not end it. */
  async #attempt(step: () => Promise<void>): Promise<void> {
    try {
      await step();
    } catch (error) {
      if (!isTransientError(error)) throw error;
      this.#failure ??= error.message;
    }
  }

  /** Returns those that have records, in the order of this node's rank among their owners. */
  #ownedSlots(): readonly number[] {
    const { ring, trees } = this.#deps;
    const byRank: number[][] = [];
    for (let slot = 0; slot < slotCount; slot += 1) {
      if (trees.isSlotEmpty(slot) || !ring.isOwner(slot)) continue;
      const rank = ring.ownersOf(slot).indexOf(ring.self);
      const at = rank < 0 ? ring.n : rank;
      byRank[at] ??= [];
      byRank[at].push(slot);
    }
    return byRank.flat();
  }

  /** Returns the leaves to send in ascending order, and for each whether the region's is empty. */
  async #differingLeaves(slots: readonly number[]): Promise<ReadonlyMap<number, boolean>> {
    const { background, store, trees } = this.#deps;
    await background.slice();
    this.#requireRunning();
    const body = encodeSlotSummaries(slots.map((slot) => ({ slot, hashes: [trees.slot(slot)] })));
    const theirs = await this.#remote
      .call(linkKinds.compareSlots, body)
      .then((reply) => decodeSlotSummaries(reply, leavesPerSlot));
    await store.readable();
    this.#requireRunning();
    const leaves = new Map<number, boolean>();
    for (const { slot, hashes } of theirs.toSorted((a, b) => a.slot - b.slot)) {
      for (const [at, hash] of hashes.entries()) {
        const own = trees.leaf(slot * leavesPerSlot + at);
        if (!isEmpty(own) && !hash64Equals(own, hash))
          leaves.set(slot * leavesPerSlot + at, isEmpty(hash));
      }
    }
    return leaves;
  }

  #requireRunning(): void {
    const { mayHaveStaleDisk, trees } = this.#deps;
    if (this.#worker.isStopped || !this.#remote.isUp || !trees.complete || mayHaveStaleDisk())
      throw new RedisError('ERR the repair was interrupted');
  }

  async #pushLeaves(leaves: ReadonlyMap<number, boolean>): Promise<void> {
    const { clock } = this.#deps.system;
    let page: StoredRow[] = [];
    let [bytes, readAtMs] = [0, 0];
    for (const range of this.#rangesOf([...leaves.keys()])) {
      let askedAtMs = clock.monotonicMs();
      for await (const { rows } of readRowPages(this.#deps.store, range, targetBatchRecords)) {
        if (page.length === 0) readAtMs = askedAtMs;
        for (const { key, value } of rows) {
          const row = this.#toStoredRow(key, value, leaves, page.at(-1));
          if (row === undefined) continue;
          page.push(row);
          bytes += value.length;
        }
        if (page.length >= targetBatchRecords || bytes >= targetBatchBytes) {
          await this.#startPage(page, readAtMs);
          [page, bytes] = [[], 0];
        }
        askedAtMs = clock.monotonicMs();
      }
    }
    if (page.length > 0) await this.#startPage(page, readAtMs);
  }

  /** Joins leaves that only empty ones separate, because opening a cursor is expensive. */
  #rangesOf(leaves: readonly number[]): readonly KeyRange[] {
    const spans: { readonly first: number; last: number }[] = [];
    for (const leaf of leaves) {
      const span = spans.at(-1);
      if (span !== undefined && this.#areEmpty(span.last + 1, leaf)) span.last = leaf;
      else spans.push({ first: leaf, last: leaf });
    }
    return spans.map(({ first, last }) => ({
      from: leafKeyRange(first).from,
      to: leafKeyRange(last).to,
    }));
  }

  #areEmpty(from: number, to: number): boolean {
    for (let leaf = from; leaf < to; leaf += 1)
      if (!isEmpty(this.#deps.trees.leaf(leaf))) return false;
    return true;
  }

  /** Skips a corrupt row, which another owner sends, and one that a flush hides. */
  #toStoredRow(
    key: Buffer,
    row: Buffer,
    leaves: ReadonlyMap<number, boolean>,
    previous: StoredRow | undefined,
  ): StoredRow | undefined {
    const { replica, store, trees } = this.#deps;
    if (!store.verify(key, row)) return undefined;
    const recordKey = parseRecordKey(key);
    if (previous !== undefined) shareParentKey(recordKey, previous.recordKey);
    const isAbsent = leaves.get(leafIndexOf(recordKey.slot, recordKey.hash32));
    const hash = trees.hashOf(key, row, replica.flushed.of(recordKey.db));
    return isAbsent === undefined || isEmpty(hash) ? undefined : { recordKey, row, hash, isAbsent };
  }

  /** Resolves once the next page may be read. */
  async #startPage(page: readonly StoredRow[], readAtMs: number): Promise<void> {
    const sent = this.#attempt(() => this.#sendPage(page, readAtMs)).then(() => {
      this.#inFlight.delete(sent);
    });
    this.#inFlight.add(sent);
    if (this.#inFlight.size >= maxPagesInFlight) await Promise.race(this.#inFlight);
    await this.#deps.background.slice();
    this.#requireRunning();
  }

  async #sendPage(page: readonly StoredRow[], readAtMs: number): Promise<void> {
    const { maxAgeMs, replica, system } = this.#deps;
    const doubtful = page.filter(({ isAbsent }) => !isAbsent);
    const records = [...page.filter(({ isAbsent }) => isAbsent), ...(await this.#needed(doubtful))];
    if (records.length === 0) return;
    const metadata = await readMetadataFor(this.#deps, records);
    if (system.clock.monotonicMs() - readAtMs > maxAgeMs)
      throw new RedisError('ERR the region is too slow to receive records');
    await this.#remote.call(linkKinds.records, encodeBatch({ metadata, records }, replica.flushed));
  }

  async #needed(rows: readonly StoredRow[]): Promise<readonly StoredRow[]> {
    if (rows.length === 0 || (await this.#isSameRange(rows))) return [];
    const body = encodeRecords(rows.map(withoutValues), this.#deps.replica.flushed);
    return this.#remote
      .call(linkKinds.offer, body)
      .then((flags) => rows.filter((_, at) => flags[at] !== 0));
  }

  /** Most pages of a large collection are the same in both regions, and need not be listed. */
  async #isSameRange(rows: readonly StoredRow[]): Promise<boolean> {
    const [first, last] = [rows[0] as StoredRow, rows.at(-1) as StoredRow];
    if (rows.length < targetBatchRecords) return false;
    if (topLevelKeyId(first.recordKey) !== topLevelKeyId(last.recordKey)) return false;
    const hash = { low: 0, high: 0 };
    for (const row of rows) xorHashInto(hash, row.hash);
    const range = { from: first.recordKey.storageKey, to: keySuccessor(last.recordKey.storageKey) };
    const body = encodeRangeHash({ ...range, hash });
    return this.#remote.call(linkKinds.compareRange, body).then(([isSame]) => isSame === 1);
  }
}

function withoutValues({ recordKey, row }: StoredRow): OutgoingRecord {
  const { vv, siblings } = readRecord(row);
  const bare = siblings.map(({ dot, order }) => ({ ...plainSibling(dot, emptyBytes), order }));
  return { recordKey, bytes: encodeRecord({ vv, siblings: bare }) };
}

function isEmpty({ low, high }: Hash64): boolean {
  return (low | high) === 0;
}
