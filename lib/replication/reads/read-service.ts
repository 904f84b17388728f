/** Serves peers' reads from the local replica or from hints. */

import { ByteWriter } from '../../base/byte-writer.ts';
import { sameBytes } from '../../base/bytes.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { Record } from '../../model/causal/record.ts';
import { encodeCausalState, recordBytes } from '../../model/causal/record-codec.ts';
import type { LazyRecord } from '../../storage/records/current-record.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { rejectStaleLayout } from '../messaging/message-header.ts';
import type { DamageTracker } from '../quorum/damage-tracker.ts';
import type { UnreplicatedTransactions } from '../quorum/unreplicated-transactions.ts';
import {
  compareStatus,
  type DigestComparison,
  decodeComparisons,
  decodeReadRequest,
  encodeReadResponse,
  type ReadRequest,
  type ReadResponse,
  stateDigest,
  writeDifferingRecord,
} from './read-messages.ts';

export interface ReadServiceDeps {
  readonly damage: Pick<DamageTracker, 'isPossible'>;
  readonly hints: HintStore;
  readonly mac: (bytes: Buffer) => Buffer;
  readonly replica: Replica;
  readonly ring: RingView;
  readonly unreplicated: UnreplicatedTransactions;
}

/** Larger records may take longer to send than the normal request timeout allows. */
const largeRecordBytes = 1024 * 1024;
/**
 * Maximum total size of the records in a `compare` response. More would delay subsequent messages.
 */
const maxDifferingBytes = 64 * 1024;
const spareBufferBytes = 1024;

export class ReadService {
  readonly #deps: ReadServiceDeps;

  constructor(deps: ReadServiceDeps) {
    this.#deps = deps;
  }

  read(body: Buffer): MaybePromise<Buffer> {
    const request = decodeReadRequest(body);
    const { unreplicated } = this.#deps;
    const replication = request.skipsProposals
      ? unreplicated.pendingFor(request.recordKey)
      : unreplicated.hiding(request.recordKey);
    if (replication !== undefined) {
      const ownedBody = Buffer.from(body);
      const read = (): MaybePromise<Buffer> => this.read(ownedBody);
      return replication.then(read, read);
    }
    const { damage, replica, hints, ring, mac } = this.#deps;
    const { recordKey, layout } = request;
    replica.observeFlush(recordKey.db, request.flushTimestamp);
    rejectStaleLayout(request, ring.oldest);
    const respond = (held: Copy): Buffer => encodeReadResponse(buildResponse(request, held, mac));
    const isOwner = ring.owns(layout, recordKey.slot);
    if (request.mode === 'intact' && (!isOwner || damage.isPossible))
      return encodeReadResponse({ kind: 'nothing' });
    if (isOwner) return replica.inspect(recordKey, respond);
    const targets = ring.ownersOf(recordKey.slot).map((owner) => ring.idBytesOf(owner));
    return andThen(hints.read(targets, recordKey), (record) =>
      record === undefined ? encodeReadResponse({ kind: 'nothing' }) : respond(copyOf(record)),
    );
  }

  compare(body: Buffer): Buffer {
    const comparisons = decodeComparisons(body);
    this.#deps.replica.prefetchOf(comparisons);
    const codes = Buffer.alloc(comparisons.length, compareStatus.unknown);
    let differing: ByteWriter | undefined;
    for (let at = 0; at < codes.length; at += 1) {
      const { layout, recordKey, version } = comparisons[at] as DigestComparison;
      const held = this.#peekRow(layout, recordKey);
      if (held === undefined) continue;
      if (sameBytes(stateDigest(held.state, this.#deps.mac), version)) {
        codes[at] = compareStatus.same;
      } else if (held.bytes + (differing?.length ?? 0) <= maxDifferingBytes) {
        codes[at] = compareStatus.different;
        differing ??= new ByteWriter(held.bytes + spareBufferBytes);
        writeDifferingRecord(differing, held.record);
      }
    }
    return differing === undefined ? codes : Buffer.concat([codes, differing.finish()]);
  }

  /**
   * Returns the cached row, or undefined if this node is not an owner or cannot answer in this
   * tick.
   */
  #peekRow(layout: number, recordKey: RecordKey): LazyRecord | undefined {
    const { replica, ring, unreplicated } = this.#deps;
    const isOwner = layout >= ring.oldest && ring.owns(layout, recordKey.slot);
    const canServe = isOwner && unreplicated.hiding(recordKey) === undefined;
    const row = canServe ? replica.peek(recordKey) : undefined;
    return row && replica.decodeRow(recordKey, row);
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

function buildResponse({ mode, version }: ReadRequest, held: Copy, hash: Hash): ReadResponse {
  const isLarge = held.bytes > largeRecordBytes;
  if (mode === 'whole' || mode === 'intact' || (mode === 'record' && !isLarge)) {
    return { kind: 'record', record: held.record };
  }
  const localVersion = stateDigest(held.state, hash);
  if (mode === 'version') return { kind: 'version', version: localVersion };
  if (mode === 'compare' && sameBytes(localVersion, version)) return { kind: 'same' };
  return isLarge
    ? { kind: 'large', version: localVersion, recordBytes: held.bytes }
    : { kind: 'record', record: held.record };
}

type Hash = (bytes: Buffer) => Buffer;
