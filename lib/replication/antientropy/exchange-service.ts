/**
 * The responder side of an anti-entropy exchange (exchange.ts). A node takes part in one exchange
 * at a time; otherwise two peers could both find it out of date and send it the same records. A
 * rejected peer retries later.
 */
import { ByteWriter } from '../../base/byte-writer.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { hash64Equals } from '../../base/keyed-hash.ts';
import type { MaybePromise } from '../../base/later.ts';
import type { PeerId, PeerRequestHandler } from '../../cluster/transport/transport.ts';
import { slotCount } from '../../model/ring/slots.ts';
import { differing, leavesAtOnce, partitionsAtOnce, slotsAtOnce } from './exchange.ts';
import type { LeafRecords } from './leaf-reader.ts';
import { leavesPerSlot } from './leaves.ts';
import { syncKinds } from './peer-kinds.ts';
import {
  addLarge,
  addOffer,
  decodeHashes,
  decodeLeaves,
  decodeStretchRequest,
  encodeDiffering,
  encodeMasks,
  encodeStretch,
  type OfferedRecord,
  type StretchRequest,
} from './sync-messages.ts';
import type { SyncPorts } from './sync-ports.ts';

/** No more leaves are added to a response once it exceeds this size. */
const answerBytes = 256 * 1024;
/** A peer that sends no request for this long is assumed to have finished the exchange or died. */
const partnerMs = 2000;

export class ExchangeService {
  readonly #ports: SyncPorts;
  /** The peer of the exchange that this node initiated, if one is running. */
  asked: PeerId | undefined;
  #asker: PeerId | undefined;
  #askedAtMs = Number.NEGATIVE_INFINITY;

  constructor(ports: SyncPorts) {
    this.#ports = ports;
  }

  /** The peer of the current exchange, regardless of which side initiated it. */
  get partner(): PeerId | undefined {
    if (this.asked !== undefined) return this.asked;
    const { clock } = this.#ports.system;
    return clock.monotonicMs() - this.#askedAtMs < partnerMs ? this.#asker : undefined;
  }

  start(): void {
    const { trees, ring } = this.#ports;
    this.#handle(syncKinds.roots, (body) => {
      const { version, items } = decodeHashes(body, 1, partitionsAtOnce);
      this.#refuseOther(version);
      const slotsEach = slotCount / ring.partitions;
      const other = items.filter(({ at, hashes }) => {
        const [root] = hashes;
        return (
          root !== undefined &&
          !hash64Equals(root, trees.root(at * slotsEach, (at + 1) * slotsEach))
        );
      });
      return encodeDiffering(
        other.map(({ at }) => ({
          at,
          hashes: Array.from({ length: slotsEach }, (_, part) => trees.slot(at * slotsEach + part)),
        })),
      );
    });
    this.#handle(syncKinds.leaves, (body) => {
      const { version, items } = decodeHashes(body, leavesPerSlot, slotsAtOnce);
      this.#refuseOther(version);
      return encodeMasks(
        items.map(({ at, hashes }) =>
          differing(hashes, (part) => trees.leaf(at * leavesPerSlot + part)).reduce(
            (mask, part) => mask | (1 << part),
            0,
          ),
        ),
      );
    });
    this.#handle(syncKinds.records, (body, from) => {
      const { version, leaves } = decodeLeaves(body, leavesAtOnce);
      this.#refuseOther(version);
      return this.#offer(leaves, ring.knowsStretches(from));
    });
    this.#handle(syncKinds.stretch, (body) => {
      const request = decodeStretchRequest(body);
      this.#refuseOther(request.version);
      return this.#offerStretch(request);
    });
  }

  async #offer(leaves: readonly number[], byStretches: boolean): Promise<Buffer> {
    const { background, reader, mend } = this.#ports;
    const writer = new ByteWriter(4096);
    for (const leaf of leaves) {
      await background.slice();
      const records = await (byStretches ? reader.readSmall(leaf) : reader.read(leaf));
      for (const place of records?.corrupt ?? []) void mend(place);
      if (records === undefined) addLarge(writer);
      else addOffer(writer, offerOf(records));
      if (writer.length > answerBytes) break;
    }
    return writer.finish();
  }

  async #offerStretch({ from, to, hash }: StretchRequest): Promise<Buffer> {
    const { background, reader, mend } = this.#ports;
    await background.slice();
    const own = await reader.sum({ from, to });
    if (own.end.equals(to) && hash64Equals(own.hash, hash)) return emptyBytes;
    const records = await reader.stretch({ from, to });
    for (const place of records.corrupt) void mend(place);
    return encodeStretch(records.end, offerOf(records));
  }

  #handle(kind: number, handler: (body: Buffer, from: PeerId) => MaybePromise<Buffer>): void {
    const { transport, refuse } = this.#ports;
    const handle: PeerRequestHandler = ({ from, body }) => {
      refuse(from);
      if (this.partner !== undefined && this.partner !== from) {
        throw new RedisError('ERR another anti-entropy exchange is in progress');
      }
      this.#asker = from;
      this.#askedAtMs = this.#ports.system.clock.monotonicMs();
      return handler(body, from);
    };
    transport.handle(kind, handle);
  }

  #refuseOther(version: number): void {
    const { trees, ring } = this.#ports;
    if (!trees.complete) throw new RedisError('ERR the Merkle trees are being rebuilt');
    if (version === ring.version) return;
    throw new RedisError(
      `ERR layout mismatch: the request uses layout ${version}, but this node reads from ` +
        `layout ${ring.version}`,
    );
  }
}

function offerOf({ entries, corrupt }: LeafRecords): readonly OfferedRecord[] {
  const unreadable = { low: 0, high: 0, isFresh: false, isDead: false, isCorrupt: true };
  return [
    ...entries.map((entry) => ({ ...entry, isCorrupt: false })),
    ...corrupt.map((place) => ({ ...unreadable, place })),
  ];
}
