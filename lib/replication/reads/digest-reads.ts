/**
 * The fast path for reads (Dynamo 4.5). If this node is an owner, it reads its own committed record
 * and asks R-1 other owners only whether they have the same version. An owner with a different
 * version, usually because a write is in flight, responds with its record. All requests to a member
 * in one tick share a message.
 *
 * `QuorumRead` handles the remaining cases: uncached records, large records that differ, and too
 * few responsive owners.
 */

import type { ByteReader } from '../../base/byte-reader.ts';
import type { ByteWriter } from '../../base/byte-writer.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { Deferred, type MaybePromise } from '../../base/maybe-promise.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import { emptyRecord, mergeRecords, type Record } from '../../model/causal/record.ts';
import { decodeRecord } from '../../model/causal/record-codec.ts';
import { haveSameWinner, withoutFlushed } from '../../model/causal/visibility.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import {
  type BatchedRequest,
  type BatchTarget,
  RequestBatcher,
} from '../messaging/request-batcher.ts';
import type { TimeoutListener } from '../messaging/timeout-queue.ts';
import type { ExpiryBarrier } from '../quorum/expiry-barrier.ts';
import { countsOnlyOwners } from '../quorum/fencing.ts';
import type { QueryTargets } from './owner-query.ts';
import { OwnerQuery } from './owner-query.ts';
import { QuorumRead, type QuorumReadDeps } from './quorum-read.ts';
import { compareStatus, stateDigest, writeComparison } from './read-messages.ts';
import { valueInRecord, valueInRow } from './read-values.ts';
import { writeBack } from './write-back.ts';

export interface DigestReadDeps extends QuorumReadDeps {
  readonly expiries: ExpiryBarrier;
}

/** Converts a read into the caller's result. */
interface ResultMapper<T> {
  /**
   * Builds the result when all queried members have this row. `row` is borrowed, and undefined if
   * none of them has the key.
   */
  fromRow(recordKey: RecordKey, row: Buffer | undefined): T;
  /**
   * Builds the result from a merged record. `isReplicated` is true if R nodes already serve its
   * value.
   */
  fromMerged(record: Record, isReplicated: boolean): T;
  /** True if the result must be written back to R nodes before it is returned. */
  readonly needsWriteBack: boolean;
}

/** The result of the quorum read that precedes a write. */
export interface QuorumRecord {
  readonly record: Record;
  /** False if the record's newest write has not reached all queried replicas yet. */
  readonly isReplicated: boolean;
}

export class DigestReads {
  readonly #deps: DigestReadDeps;
  readonly #valueMapper: ResultMapper<VisibleValue | undefined>;
  readonly #recordMapper: ResultMapper<Record>;
  readonly #writeMapper: ResultMapper<QuorumRecord>;
  readonly #batcher: RequestBatcher;
  readonly #readRepair: DelayedReadRepair;

  constructor(deps: DigestReadDeps) {
    this.#deps = deps;
    this.#batcher = new RequestBatcher(deps, peerKinds.compare);
    this.#readRepair = new DelayedReadRepair(deps);
    const { replica } = deps;
    this.#valueMapper = {
      fromRow: (recordKey, row) => row && valueInRow(deps, recordKey, row),
      fromMerged: (record) => valueInRecord(deps, record),
      needsWriteBack: true,
    };
    this.#recordMapper = {
      fromRow: (recordKey, row) => (row ? replica.decodeRow(recordKey, row).copy() : emptyRecord),
      fromMerged: (record) => record,
      needsWriteBack: true,
    };
    const { fromRow } = this.#recordMapper;
    this.#writeMapper = {
      fromRow: (recordKey, row) => ({ record: fromRow(recordKey, row), isReplicated: true }),
      fromMerged: (record, isReplicated) => ({ record, isReplicated }),
      needsWriteBack: false,
    };
  }

  /** Reads the value for GET from R nodes, which may have expired (read-values.ts). Fails with `-CLUSTERDOWN`. */
  read(recordKey: RecordKey, r: number, strict?: boolean): MaybePromise<VisibleValue | undefined> {
    return this.#read(recordKey, r, this.#valueMapper, strict);
  }

  /**
   * Returns the merged record without flushed siblings, or fails with `-CLUSTERDOWN`. `source` is a
   * member that must be queried because it has executed writes that may not be replicated yet.
   */
  readRecord(
    recordKey: RecordKey,
    r: number,
    strict?: boolean,
    source?: number,
  ): MaybePromise<Record> {
    return this.#read(recordKey, r, this.#recordMapper, strict, source);
  }

  /** Reads the record from owners only. The request timeout counts from `startedAtMs`. */
  readRecordSince(recordKey: RecordKey, r: number, startedAtMs: number): MaybePromise<Record> {
    return this.#read(recordKey, r, this.#recordMapper, true, undefined, startedAtMs);
  }

  /**
   * Reads the record for a write, without waiting for lagging replicas. Fails with `-CLUSTERDOWN`.
   */
  readForWrite(
    recordKey: RecordKey,
    r: number,
    strict?: boolean,
    source?: number,
  ): MaybePromise<QuorumRecord> {
    return this.#read(recordKey, r, this.#writeMapper, strict, source);
  }

  #read<T>(
    recordKey: RecordKey,
    minR: number,
    mapper: ResultMapper<T>,
    strict: boolean | undefined,
    source?: number,
    startedAtMs?: number,
  ): MaybePromise<T> {
    const { ring, replica } = this.#deps;
    const owners = ring.ownersOf(recordKey.slot);
    const isOwner = owners.includes(ring.self);
    const isReadable = isOwner && this.#deps.unreplicated.proposalFor(recordKey) === undefined;
    const row = isReadable ? replica.peek(recordKey) : undefined;
    const isRemoteSource = source !== undefined && source !== ring.self;
    const r = isOwner && isRemoteSource ? Math.max(minR, 2) : minR;
    const query = {
      recordKey,
      owners,
      needed: r,
      mapper,
      source: isRemoteSource ? source : undefined,
      strict,
    };
    if ((isOwner && row === undefined) || ring.countUp(owners) < r)
      return readQuorum(this.#deps, query, startedAtMs);
    if (r === 1 && row !== undefined) return mapper.fromRow(recordKey, row);
    return new DigestRead(this.#deps, query, row, this.#batcher, this.#readRepair).start(
      startedAtMs,
    );
  }
}

interface ReadQuery<T> extends QueryTargets {
  readonly recordKey: RecordKey;
  readonly mapper: ResultMapper<T>;
  readonly strict: boolean | undefined;
}

/** An encoded record returned by another owner. */
interface RemoteRecord {
  readonly member: number;
  readonly bytes: Buffer;
}

/** The state of one digest read in flight. */
class DigestRead<T> extends OwnerQuery implements BatchedRequest {
  readonly outcome = new Deferred<T>();
  readonly #deps: QuorumReadDeps;
  readonly #query: ReadQuery<T>;
  readonly #batcher: RequestBatcher;
  readonly #readRepair: DelayedReadRepair;
  readonly #isOwner: boolean;
  /** The result to return if all other owners have the same version. */
  readonly #localResult: T;
  /** The local version. Empty on a non-owner, so that every owner responds with its record. */
  readonly #version: Buffer;
  /** The encoded records of owners with a different version. */
  #others: RemoteRecord[] | undefined;
  /** Owners that hold the same version as this node. */
  readonly #same: number[] = [];
  #responses = 0;
  /** The start of the timeout. By default it is taken from the first message to respond or be slow. */
  #startedAtMs: number | undefined;

  /** `row` is the borrowed local row, or undefined if this node is not an owner. */
  constructor(
    deps: QuorumReadDeps,
    query: ReadQuery<T>,
    row: Buffer | undefined,
    batcher: RequestBatcher,
    readRepair: DelayedReadRepair,
  ) {
    super(deps, query);
    const { replica, mac } = deps;
    const { recordKey, mapper } = query;
    this.#deps = deps;
    this.#query = query;
    this.#batcher = batcher;
    this.#readRepair = readRepair;
    this.#isOwner = row !== undefined;
    this.#localResult = mapper.fromRow(recordKey, row);
    this.#version = row ? stateDigest(replica.decodeRow(recordKey, row).state, mac) : emptyBytes;
  }

  start(startedAtMs: number | undefined): Deferred<T> {
    this.#startedAtMs = startedAtMs;
    if (startedAtMs !== undefined) this.startDeadline(startedAtMs);
    this.askEnough();
    return this.outcome;
  }

  protected ask(member: number): void {
    if (member !== this.#deps.ring.self) this.#batcher.add(member, this);
    else if (this.markAnswered(member)) this.#responses += 1;
  }

  protected countResponses(): number {
    return this.#responses;
  }

  protected override hasOtherSources(): boolean {
    return this.#deps.ring.fallbacksOf(this.#query.recordKey.slot).length > 0;
  }

  protected onNoMemberLeft(): void {
    this.#fallBack();
  }

  writeTo(body: ByteWriter): void {
    writeComparison(body, this.layout, this.#query.recordKey, this.#version);
  }

  onResponse(target: BatchTarget, code: number, extra: ByteReader): void {
    const { member } = target;
    // The record must be consumed in any case, because other responses follow it.
    const bytes = code === compareStatus.different ? extra.bytes(extra.varint()) : undefined;
    if (this.isEnded()) return;
    this.#startedAtMs ??= target.atMs;
    if (bytes !== undefined) {
      this.#others ??= [];
      this.#others.push({ member, bytes });
    } else if (code === compareStatus.same) this.#same.push(member);
    else {
      this.#fallBack();
      return;
    }
    this.markAnswered(member);
    this.#responses += 1;
    this.#completeIfReached(target);
  }

  override onSlow(target: BatchTarget): void {
    this.#startedAtMs ??= target.atMs;
    this.startDeadline(this.#startedAtMs);
    super.onSlow(target);
  }

  onFailure(target: BatchTarget): void {
    this.#startedAtMs ??= target.atMs;
    this.startDeadline(this.#startedAtMs);
    this.failOver(target.member);
    this.#completeIfReached(target);
  }

  #completeIfReached(target: BatchTarget): void {
    if (this.isEnded() || !this.hasQuorum()) return;
    this.end();
    if (this.#others === undefined) this.outcome.resolve(this.#localResult);
    else this.#mergeResponses(this.#others, target);
  }

  /**
   * Merges the differing records with the local one, which is reread and can only have become
   * newer.
   */
  #mergeResponses(others: readonly RemoteRecord[], target: BatchTarget): void {
    const { replica, ring } = this.#deps;
    const { recordKey, mapper } = this.#query;
    const row = this.#isOwner ? replica.peek(recordKey) : emptyBytes;
    if (row === undefined) {
      this.#fallBack();
      return;
    }
    const flushTimestamp = replica.flushed.of(recordKey.db);
    const own = row.length === 0 ? emptyRecord : replica.decodeRow(recordKey, row).copy();
    const records = others.map(({ bytes }) => withoutFlushed(decodeRecord(bytes), flushTimestamp));
    const merged = records.reduce(mergeRecords, own);
    const lagging = others
      .filter((_, at) => !haveSameWinner(records[at] ?? emptyRecord, merged))
      .map(({ member }) => member);
    if (this.#isOwner && !haveSameWinner(own, merged)) lagging.push(ring.self);
    // These members matched the local record before it was reread.
    lagging.push(...this.#same);
    const isReplicated = lagging.length === 0;
    const settle = (): void => this.outcome.resolve(mapper.fromMerged(merged, isReplicated));
    if (isReplicated || !mapper.needsWriteBack) settle();
    else {
      this.#deps.spareCopies.expedite(this.owners);
      const queried = [ring.self, ...this.#same, ...others.map(({ member }) => member)];
      const spares = countsOnlyOwners(this.#deps, recordKey, this.#query.strict, this.needed)
        ? this.owners.filter((owner) => !queried.includes(owner))
        : undefined;
      const sinceMs = this.#startedAtMs ?? target.atMs;
      writeBack(this.#deps, recordKey, merged, lagging, { sinceMs, spares }).listen(settle, () =>
        this.#fallBack(),
      );
    }
    if (this.#isOwner || others.length > 1) this.#readRepair.add(recordKey, this.needed);
  }

  /** Falls back to a full quorum read with the remaining time. */
  #fallBack(): void {
    this.end();
    this.outcome.resolveWith(() => readQuorum(this.#deps, this.#query, this.#startedAtMs));
  }
}

function readQuorum<T>(
  deps: QuorumReadDeps,
  { recordKey, needed, mapper, source, strict }: ReadQuery<T>,
  startedAtMs?: number,
): Deferred<T> {
  return new QuorumRead(deps, recordKey, needed, { startedAtMs, source, strict })
    .start()
    .then((record) => mapper.fromMerged(record, true));
}

/** Maximum number of keys awaiting a recheck. Other keys are left for a later read to repair. */
const maxPendingRechecks = 256;

/**
 * Read repair (Dynamo 5) for digest reads. A version mismatch usually means that a write is in
 * flight, so the key is read again after the request timeout and repaired only if the replicas
 * still differ.
 */
class DelayedReadRepair {
  readonly #deps: QuorumReadDeps;
  /** The waiting keys, by `memoryHash`. */
  readonly #keys = new Set<number>();

  constructor(deps: QuorumReadDeps) {
    this.#deps = deps;
  }

  /** `r` is the quorum of the original read. */
  add(recordKey: RecordKey, r: number): void {
    if (this.#keys.size >= maxPendingRechecks || this.#keys.has(recordKey.memoryHash)) return;
    this.#keys.add(recordKey.memoryHash);
    const listener: TimeoutListener = {
      onTimeout: () => {
        this.#keys.delete(recordKey.memoryHash);
        new QuorumRead(this.#deps, recordKey, r).start();
      },
    };
    this.#deps.deadline.add(listener);
  }
}
