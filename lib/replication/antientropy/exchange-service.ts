/**
 * The responder side of an anti-entropy exchange (exchange.ts). A node takes part in one exchange
 * at a time; otherwise two peers could both find it out of date and send it the same records. A
 * rejected peer retries later.
 */

import { ByteWriter } from '../../base/byte-writer.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { hash64Equals } from '../../base/keyed-hash.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { PeerId, PeerRequestHandler } from '../../cluster/transport/transport.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { AntiEntropyDeps } from './anti-entropy-deps.ts';
import {
  differingIndexes,
  leavesPerRequest,
  partitionsPerRequest,
  slotsPerRequest,
} from './exchange.ts';
import type { LeafRecords } from './leaf-reader.ts';
import { leavesPerSlot } from './leaves.ts';
import {
  decodeLeafRequest,
  decodeLeafSegmentRequest,
  decodeTreeHashRequest,
  encodeDifferingPartitions,
  encodeLeafMasks,
  encodeLeafSegment,
  type LeafSegmentRequest,
  type RecordSummary,
  writeLargeLeafMarker,
  writeLeafSummary,
} from './sync-messages.ts';

/** No more leaves are added to a response once it exceeds this size. */
const targetResponseBytes = 256 * 1024;
/** A peer that sends no request for this long is assumed to have finished the exchange or died. */
const idleTimeoutMs = 2000;

export class ExchangeService {
  readonly #deps: AntiEntropyDeps;
  /** The peer of the exchange that this node initiated, if one is running. */
  outboundPeer: PeerId | undefined;
  #inboundPeer: PeerId | undefined;
  #lastRequestAtMs = Number.NEGATIVE_INFINITY;

  constructor(deps: AntiEntropyDeps) {
    this.#deps = deps;
  }

  /** The peer of the current exchange, regardless of which side initiated it. */
  get partner(): PeerId | undefined {
    if (this.outboundPeer !== undefined) return this.outboundPeer;
    const { clock } = this.#deps.system;
    return clock.monotonicMs() - this.#lastRequestAtMs < idleTimeoutMs
      ? this.#inboundPeer
      : undefined;
  }

  start(): void {
    const { trees, ring } = this.#deps;
    this.#handle(peerKinds.roots, (body) => {
      const { version, items } = decodeTreeHashRequest(body, 1, partitionsPerRequest);
      this.#checkReady(version);
      const slotsPerPartition = slotCount / ring.partitions;
      const mismatched = items.filter(({ at, hashes }) => {
        const [root] = hashes;
        return (
          root !== undefined &&
          !hash64Equals(root, trees.root(at * slotsPerPartition, (at + 1) * slotsPerPartition))
        );
      });
      return encodeDifferingPartitions(
        mismatched.map(({ at }) => ({
          at,
          hashes: Array.from({ length: slotsPerPartition }, (_, part) =>
            trees.slot(at * slotsPerPartition + part),
          ),
        })),
      );
    });
    this.#handle(peerKinds.leaves, (body) => {
      const { version, items } = decodeTreeHashRequest(body, leavesPerSlot, slotsPerRequest);
      this.#checkReady(version);
      return encodeLeafMasks(
        items.map(({ at, hashes }) =>
          differingIndexes(hashes, (part) => trees.leaf(at * leavesPerSlot + part)).reduce(
            (mask, part) => mask | (1 << part),
            0,
          ),
        ),
      );
    });
    this.#handle(peerKinds.leafRecords, (body) => {
      const { version, leaves } = decodeLeafRequest(body, leavesPerRequest);
      this.#checkReady(version);
      return this.#summarizeLeaves(leaves);
    });
    this.#handle(peerKinds.leafSegment, (body) => {
      const request = decodeLeafSegmentRequest(body);
      this.#checkReady(request.version);
      return this.#summarizeSegment(request);
    });
  }

  async #summarizeLeaves(leaves: readonly number[]): Promise<Buffer> {
    const { background, reader, repair } = this.#deps;
    const writer = new ByteWriter(4096);
    for (const leaf of leaves) {
      await background.slice();
      const records = await reader.readSmall(leaf);
      for (const recordKey of records?.corrupt ?? []) void repair(recordKey);
      if (records === undefined) writeLargeLeafMarker(writer);
      else writeLeafSummary(writer, summarizeRecords(records));
      if (writer.length > targetResponseBytes) break;
    }
    return writer.finish();
  }

  async #summarizeSegment({ from, to, hash }: LeafSegmentRequest): Promise<Buffer> {
    const { background, reader, repair } = this.#deps;
    await background.slice();
    const own = await reader.sum({ from, to });
    if (own.end.equals(to) && hash64Equals(own.hash, hash)) return emptyBytes;
    const records = await reader.readSegment({ from, to });
    for (const recordKey of records.corrupt) void repair(recordKey);
    return encodeLeafSegment(records.end, summarizeRecords(records));
  }

  #handle(kind: number, handler: (body: Buffer, from: PeerId) => MaybePromise<Buffer>): void {
    const { transport, requireVerifiedDisk } = this.#deps;
    const handle: PeerRequestHandler = ({ from, body }) => {
      requireVerifiedDisk();
      if (this.partner !== undefined && this.partner !== from) {
        throw new RedisError('ERR another anti-entropy exchange is in progress');
      }
      this.#inboundPeer = from;
      this.#lastRequestAtMs = this.#deps.system.clock.monotonicMs();
      return handler(body, from);
    };
    transport.handle(kind, handle);
  }

  #checkReady(version: number): void {
    const { trees, ring } = this.#deps;
    if (!trees.complete) throw new RedisError('ERR the Merkle trees are being rebuilt');
    if (version === ring.version) return;
    throw new RedisError(
      `ERR layout mismatch: the request uses layout ${version}, but this node reads from ` +
        `layout ${ring.version}`,
    );
  }
}

function summarizeRecords({ entries, corrupt }: LeafRecords): readonly RecordSummary[] {
  const unreadable = { low: 0, high: 0, isFresh: false, isDead: false, isCorrupt: true };
  return [
    ...entries.map((entry) => ({ ...entry, isCorrupt: false })),
    ...corrupt.map((recordKey) => ({ ...unreadable, recordKey })),
  ];
}
