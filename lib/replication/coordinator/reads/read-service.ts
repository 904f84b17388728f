/** Serves peers' reads from the local replica or from hints. */
import { ByteWriter } from '../../../base/byte-writer.ts';
import { sameBytes } from '../../../base/bytes.ts';
import { andThen, type MaybePromise } from '../../../base/later.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { Record } from '../../../model/causal/record.ts';
import { encodeCausalState, recordBytes } from '../../../model/causal/record-codec.ts';
import type { LazyRecord } from '../../../storage/records/current.ts';
import type { RecordKey } from '../../../storage/records/place.ts';
import type { HintStore } from '../../../storage/replica/hint-store.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import { refuseStale } from '../common/heads.ts';
import type { Undelivered } from '../common/undelivered.ts';
import {
  addOther,
  type Comparison,
  compared,
  decodeComparisons,
  decodeRead,
  encodeReadAnswer,
  type ReadAnswer,
  type ReadRequest,
  versionOfState,
} from './read-messages.ts';

export interface ReadServiceDeps {
  readonly hints: HintStore;
  readonly mac: (bytes: Buffer) => Buffer;
  readonly replica: Replica;
  readonly ring: RingView;
  readonly undelivered: Undelivered;
}

/** Larger records may take longer to send than the normal request timeout allows. */
const largeRecordBytes = 1024 * 1024;
/**
 * Maximum total size of the records in a `compare` response. More would delay subsequent messages.
 */
const othersBytesMax = 64 * 1024;
const othersRoomBytes = 1024;

export class ReadService {
  readonly #parts: ReadServiceDeps;

  constructor(parts: ReadServiceDeps) {
    this.#parts = parts;
  }

  read(body: Buffer): MaybePromise<Buffer> {
    const request = decodeRead(body);
    const unit = this.#parts.undelivered.of(request.place);
    if (unit !== undefined) {
      const kept = Buffer.from(body);
      const read = (): MaybePromise<Buffer> => this.read(kept);
      return unit.then(read, read);
    }
    const { replica, hints, ring, mac } = this.#parts;
    const { place, layout } = request;
    replica.observeFlush(place.db, request.flushStamp);
    refuseStale(request, ring.oldest);
    const look = (held: Copy): Buffer => encodeReadAnswer(answerTo(request, held, mac));
    if (ring.owns(layout, place.slot)) return replica.inspect(place, look);
    const targets = ring.ownersOf(place.slot).map((owner) => ring.idBytesOf(owner));
    return andThen(hints.read(targets, place), (record) =>
      record === undefined ? encodeReadAnswer({ kind: 'nothing' }) : look(copyOf(record)),
    );
  }

  compare(body: Buffer): Buffer {
    const comparisons = decodeComparisons(body);
    this.#parts.replica.prefetchOf(comparisons);
    const codes = Buffer.alloc(comparisons.length, compared.unknown);
    let others: ByteWriter | undefined;
    for (let at = 0; at < codes.length; at += 1) {
      const { layout, place, version } = comparisons[at] as Comparison;
      const held = this.#heldBy(layout, place);
      if (held === undefined) continue;
      if (sameBytes(versionOfState(held.state, this.#parts.mac), version)) {
        codes[at] = compared.same;
      } else if (held.bytes + (others?.length ?? 0) <= othersBytesMax) {
        codes[at] = compared.other;
        others ??= new ByteWriter(held.bytes + othersRoomBytes);
        addOther(others, held.record);
      }
    }
    return others === undefined ? codes : Buffer.concat([codes, others.finish()]);
  }

  /**
   * Returns the cached row, or undefined if this node is not an owner or cannot answer in this
   * tick.
   */
  #heldBy(layout: number, place: RecordKey): LazyRecord | undefined {
    const { replica, ring, undelivered } = this.#parts;
    const isOwner = layout >= ring.oldest && ring.owns(layout, place.slot);
    const maySay = isOwner && undelivered.of(place) === undefined;
    const row = maySay ? replica.peek(place) : undefined;
    return row && replica.decodeRow(place, row);
  }
}

/** The local copy of a record. Its fields may be decoded lazily. */
interface Copy {
  readonly record: Record;
  /** The record's version vector and dots; see `encodeCausalState`. */
  readonly state: Buffer;
  readonly bytes: number;
}

function copyOf(record: Record): Copy {
  return { record, state: encodeCausalState(record), bytes: recordBytes(record) };
}

function answerTo({ mode, version }: ReadRequest, held: Copy, hash: Hash): ReadAnswer {
  const isLarge = held.bytes > largeRecordBytes;
  if (mode === 'whole' || (mode === 'record' && !isLarge)) {
    return { kind: 'record', record: held.record };
  }
  const its = versionOfState(held.state, hash);
  if (mode === 'version') return { kind: 'version', version: its };
  if (mode === 'compare' && sameBytes(its, version)) return { kind: 'same' };
  return isLarge
    ? { kind: 'large', version: its, recordBytes: held.bytes }
    : { kind: 'record', record: held.record };
}

type Hash = (bytes: Buffer) => Buffer;
