/**
 * Serves an old owner's records to a new owner, page by page (rule: layout change). The old owner
 * responds only after it has started writing to the new layout, or a later one, and has committed
 * all earlier writes. Every write that was not sent to the new owner directly is then included in
 * the pages of enough old owners.
 *
 * The request carries the new owner's slot hashes, if available, and matching slots are skipped.
 * This matters because the second source mostly has the same data as the first.
 */

import { RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { PeerId, Transport } from '../../cluster/transport/transport.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { Store } from '../../storage/engine/store.ts';
import {
  type PagedRecord,
  type RecordPage,
  RecordPages,
  type SlotInterval,
} from '../../storage/replica/record-pages.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { SlotHashes } from '../quorum/deps.ts';
import { diskUnverifiedMessage } from './node-rebuild.ts';
import {
  decodeTransferRequest,
  encodeTransferPage,
  type TransferRequest,
  transferStartSlot,
} from './transfer-messages.ts';

interface TransferServiceDeps {
  readonly background: AdmissionController;
  readonly replica: Replica;
  readonly ring: RingView;
  readonly store: Store;
  readonly transport: Transport;
  readonly trees: SlotHashes;
}

export interface TransferServiceOptions {
  /** True if the records may come from an outdated disk (node-rebuild.ts). */
  mayHaveStaleDisk(): boolean;
  /**
   * Resolves once all writes that started before this node adopted its newest layout are committed.
   */
  barrier(): MaybePromise<void>;
}

/** A page takes a millisecond or two to read and to merge. */
const pageLimits = { bytes: 64 * 1024, rows: 128 } as const;

/** Handles `transfer` requests on the source node. */
export class TransferService {
  readonly #deps: TransferServiceDeps;
  readonly #options: TransferServiceOptions;
  readonly #pages: RecordPages;

  constructor(deps: TransferServiceDeps, options: TransferServiceOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#pages = new RecordPages(deps.replica, deps.store);
  }

  start(): void {
    this.#deps.transport.handle(peerKinds.transfer, ({ from, body }) => {
      const request = decodeTransferRequest(body);
      this.#validate(from, request);
      return andThen(this.#options.barrier(), () => this.#respond(from, request));
    });
  }

  async #respond(from: PeerId, request: TransferRequest): Promise<Buffer> {
    const { replica, background } = this.#deps;
    await background.slice();
    const { records, next } = await this.#page(request);
    // Check again: this node may have dropped slots that it no longer owns.
    this.#validate(from, request);
    const flushTimestamps = replica.flushed.toArray();
    const held = records.filter(({ record }) => record.vv.length > 0);
    return encodeTransferPage({ flushTimestamps, next, records: held });
  }

  /** One page of records from the slots that differ. */
  async #page(request: TransferRequest): Promise<Omit<RecordPage, 'corrupt'>> {
    const records: PagedRecord[] = [];
    let { bytes, rows } = pageLimits;
    for (const slots of this.#differing(request)) {
      const page = await this.#pages.page(request.resumeAfter, slots, { bytes, rows });
      records.push(...page.records);
      if (page.next !== undefined) return { records, next: page.next };
      rows -= page.records.length;
      for (const { row } of page.records) bytes -= row.length;
      const last = page.records.at(-1);
      if (last !== undefined && (rows <= 0 || bytes <= 0)) {
        return { records, next: last.recordKey.storageKey };
      }
    }
    return { records, next: undefined };
  }

  /** Returns the slot ranges whose hashes differ from the requester's, in order. */
  #differing({ slots, resumeAfter, hashes }: TransferRequest): readonly SlotInterval[] {
    const { trees } = this.#deps;
    if (hashes.length === 0 || !trees.complete) return [slots];
    const first = transferStartSlot(slots, resumeAfter);
    const ranges: SlotInterval[] = [];
    for (const [at, { low, high }] of hashes.entries()) {
      const slot = first + at;
      const own = trees.slot(slot);
      if (own.low === low && own.high === high) continue;
      const last = ranges.at(-1);
      if (last?.to === slot) ranges[ranges.length - 1] = { from: last.from, to: slot + 1 };
      else ranges.push({ from: slot, to: slot + 1 });
    }
    return ranges;
  }

  /**
   * Throws unless this node can serve the request. Only owners in the oldest active layout can,
   * because they have the data written before the change.
   */
  #validate(from: PeerId, { version, slots }: TransferRequest): void {
    const { ring } = this.#deps;
    if (this.#options.mayHaveStaleDisk()) throw new RedisError(diskUnverifiedMessage);
    if (ring.version < version) {
      throw new RedisError(
        `ERR this node has not adopted layout ${version}; its newest layout is ${ring.version}`,
      );
    }
    if (ring.layouts.at(-1)?.members.includes(from) !== true) {
      throw new RedisError(`ERR the requesting node is not a member of layout ${ring.version}`);
    }
    const slotsPerPartition = slotCount / ring.readLayout.partitions;
    const last = ring.partitionOf(slots.to - 1);
    for (let partition = ring.partitionOf(slots.from); partition <= last; partition += 1) {
      if (!ring.owns(ring.oldest, partition * slotsPerPartition)) {
        throw new RedisError(
          `ERR this node does not own partition ${partition} in layout ${ring.oldest}`,
        );
      }
    }
  }
}
