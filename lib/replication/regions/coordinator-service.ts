/** Handles merge and comparison requests from other regions for the slots that this node coordinates. */

import { emptyBytes, ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { hash64Equals } from '../../base/keyed-hash.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import { decodeRecord } from '../../model/causal/record-codec.ts';
import { LeafReader } from '../antientropy/leaf-reader.ts';
import { leavesPerSlot } from '../antientropy/leaves.ts';
import type { CommittedRecord } from '../replicator/commit-messages.ts';
import {
  decodeBatch,
  decodeRangeHash,
  decodeRecords,
  decodeSlotSummaries,
  encodeSlotSummaries,
  type RangeHash,
  type RecordBatch,
  type SlotSummary,
} from './record-messages.ts';
import { RegionMerge, type RegionMergeDeps } from './region-merge.ts';

export class CoordinatorService {
  readonly #deps: RegionMergeDeps;
  readonly #merge: RegionMerge;
  readonly #reader: LeafReader;

  constructor(deps: RegionMergeDeps) {
    this.#deps = deps;
    this.#merge = new RegionMerge(deps);
    this.#reader = new LeafReader(deps.store, deps.replica, deps.trees, deps.system.clock);
  }

  start(): void {
    const { transport } = this.#deps;
    transport.handle(peerKinds.regionRecords, ({ body }) =>
      this.merge(decodeBatch(ownedCopy(body))),
    );
    transport.handle(peerKinds.regionOffer, ({ body }) =>
      this.offer(decodeRecords(ownedCopy(body))),
    );
    transport.handle(peerKinds.regionSlots, ({ body }) =>
      this.compareSlots(decodeSlotSummaries(body, 1)),
    );
    transport.handle(peerKinds.regionRange, ({ body }) => this.compareRange(decodeRangeHash(body)));
  }

  async merge(batch: RecordBatch<CommittedRecord>): Promise<Buffer> {
    await this.#merge.merge(batch);
    return emptyBytes;
  }

  compareSlots(theirs: readonly SlotSummary[]): Buffer {
    const { trees } = this.#deps;
    if (!trees.complete) throw new RedisError('ERR the Merkle trees are being rebuilt');
    const differing = theirs.filter(({ slot, hashes }) =>
      hashes.some((hash) => !hash64Equals(hash, trees.slot(slot))),
    );
    return encodeSlotSummaries(
      differing.map(({ slot }) => ({
        slot,
        hashes: Array.from({ length: leavesPerSlot }, (_, at) =>
          trees.leaf(slot * leavesPerSlot + at),
        ),
      })),
    );
  }

  async compareRange({ from, to, hash }: RangeHash): Promise<Buffer> {
    const own = await this.#reader.sum({ from, to });
    return Buffer.of(Number(own.end.equals(to) && hash64Equals(own.hash, hash)));
  }

  async offer(records: readonly CommittedRecord[]): Promise<Buffer> {
    const held = await Promise.all(records.map((record) => this.#holds(record)));
    return Buffer.from(held.map((isHeld) => Number(!isHeld)));
  }

  /** The row of a removed element is dropped once its key's version vector covers it. */
  #holds(offered: CommittedRecord): MaybePromise<boolean> {
    const { replica } = this.#deps;
    const { recordKey } = offered;
    const isHeld = replica.rows.read(
      recordKey,
      (row) => this.#merge.holds(replica.decodeRow(recordKey, row ?? emptyBytes).record, offered),
      'read-ignoring-corrupt',
    );
    return andThen(
      isHeld,
      (is) => is || replica.elements.isCovered(recordKey, decodeRecord(offered.bytes).vv),
    );
  }
}
