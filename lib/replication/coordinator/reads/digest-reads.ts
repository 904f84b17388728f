/**
 * The fast path for reads (Dynamo 4.5). If this node is an owner, it reads its own committed record
 * and asks R-1 other owners only whether they have the same version. An owner with a different
 * version, usually because a write is in flight, responds with its record. All requests to a member
 * in one tick share a message.
 *
 * `QuorumRead` handles the remaining cases: uncached records, large records that differ, and slow
 * or failed members.
 */
import type { ByteReader } from '../../../base/byte-reader.ts';
import type { ByteWriter } from '../../../base/byte-writer.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import { Deferred, isPromise, type MaybePromise } from '../../../base/later.ts';
import { emptyRecord, mergeRecords, type Record } from '../../../model/causal/record.ts';
import { decodeRecord } from '../../../model/causal/record-codec.ts';
import { haveSameWinner, visibleSibling, withoutFlushed } from '../../../model/causal/visible.ts';
import type { VisibleValue } from '../../../model/strings/update.ts';
import type { RecordKey } from '../../../storage/records/place.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import { type Asked, type Bundled, Bundles } from '../common/bundles.ts';
import type { Waiting } from '../common/delay-line.ts';
import type { Expiries } from '../common/expiries.ts';
import { peerKinds } from '../common/peer-kinds.ts';
import { QuorumRead, type ReadParts } from './quorum-read.ts';
import { compared, versionOfState, writeComparison } from './read-messages.ts';
import { writeBack } from './write-back.ts';

interface DigestParts extends ReadParts {
  readonly expiries: Expiries;
}

/** Converts a read into the caller's result. */
interface Look<T> {
  /**
   * Builds the result when all queried members have this row. `row` is borrowed, and undefined if
   * none of them has the key.
   */
  held(place: RecordKey, row: Buffer | undefined): T;
  /**
   * Builds the result from a merged record. `isReplicated` is true if R nodes already serve its
   * value.
   */
  merged(record: Record, isHeld: boolean): T;
  /** Returns the final result, waiting if necessary until it is safe to expose. */
  told(result: T): MaybePromise<T>;
  /** True if the result must be written back to R nodes before it is returned. */
  readonly mustBeHeld: boolean;
}

/** The result of the quorum read that precedes a write. */
export interface Known {
  readonly record: Record;
  /** False if the record's newest write has not reached all queried replicas yet. */
  readonly isHeld: boolean;
}

export class DigestReads {
  readonly #parts: DigestParts;
  readonly #plain: Look<VisibleValue | undefined>;
  readonly #whole: Look<Record>;
  readonly #known: Look<Known>;
  readonly #questions: Bundles;
  readonly #secondLooks: SecondLooks;

  constructor(parts: DigestParts) {
    this.#parts = parts;
    this.#questions = new Bundles(parts, peerKinds.compare);
    this.#secondLooks = new SecondLooks(parts);
    const { replica, expiries } = parts;
    this.#plain = {
      held: ({ db }, row) => row && replica.valueReader.visibleIn(db, row, false, expiries.latest),
      merged: (record) => certainlyShown(parts, record),
      told: (shown) => expiries.told(shown),
      mustBeHeld: true,
    };
    this.#whole = {
      held: (place, row) => (row ? replica.decodeRow(place, row).copy() : emptyRecord),
      merged: (record) => record,
      told: (record) => record,
      mustBeHeld: true,
    };
    const { held } = this.#whole;
    this.#known = {
      held: (place, row) => ({ record: held(place, row), isHeld: true }),
      merged: (record, isHeld) => ({ record, isHeld }),
      told: (known) => known,
      mustBeHeld: false,
    };
  }

  /** Reads the value for GET from R nodes. Fails with `-CLUSTERDOWN`. */
  read(place: RecordKey, r: number): MaybePromise<VisibleValue | undefined> {
    return this.#read(place, r, this.#plain);
  }

  /**
   * Returns the merged record without flushed siblings, or fails with `-CLUSTERDOWN`. `source` is a
   * member that must be queried because it has executed writes that may not be replicated yet.
   */
  readRecord(place: RecordKey, r: number, source?: number): MaybePromise<Record> {
    return this.#read(place, r, this.#whole, source);
  }

  /**
   * Reads the record for a write, without waiting for lagging replicas. Fails with `-CLUSTERDOWN`.
   */
  readKnown(place: RecordKey, r: number): MaybePromise<Known> {
    return this.#read(place, r, this.#known);
  }

  #read<T>(place: RecordKey, least: number, look: Look<T>, source?: number): MaybePromise<T> {
    const { ring, replica } = this.#parts;
    const owners = ring.ownersOf(place.slot);
    const isOwner = owners.includes(ring.self);
    const row = isOwner ? replica.peek(place) : undefined;
    const asked = isOwner ? [ring.self] : [];
    if (source !== undefined && source !== ring.self) asked.push(source);
    const question = { place, r: Math.max(least, asked.length), look, source };
    const { r } = question;
    if (isOwner && row === undefined) return readQuorum(this.#parts, question);
    while (asked.length < r) {
      const member = ring.nearest(owners, asked);
      if (member === undefined) return readQuorum(this.#parts, question);
      asked.push(member);
    }
    if (r === 1 && row !== undefined) return look.told(look.held(place, row));
    const read = new DigestRead(this.#parts, question, row, this.#secondLooks);
    for (const member of asked) if (member !== ring.self) this.#questions.add(member, read);
    return read.answer;
  }
}

interface Question<T> {
  readonly place: RecordKey;
  readonly r: number;
  readonly look: Look<T>;
  readonly source: number | undefined;
}

/** An encoded record returned by another owner. */
interface Other {
  readonly member: number;
  readonly bytes: Buffer;
}

/** The state of one digest read in flight. */
class DigestRead<T> implements Bundled {
  readonly answer = new Deferred<T>();
  readonly #parts: ReadParts;
  readonly #question: Question<T>;
  readonly #secondLooks: SecondLooks;
  /** The version of the read layout. */
  readonly #layout: number;
  readonly #isOwner: boolean;
  /** The result to return if all other owners have the same version. */
  readonly #held: T;
  /** The local version. Empty on a non-owner, so that every owner responds with its record. */
  readonly #version: Buffer;
  /** The encoded records of owners with a different version. */
  #others: Other[] | undefined;
  /** Owners that hold the same version as this node. */
  readonly #same: number[] = [];
  #missing: number;
  #isLeft = false;

  /** `row` is the borrowed local row, or undefined if this node is not an owner. */
  constructor(
    parts: ReadParts,
    question: Question<T>,
    row: Buffer | undefined,
    secondLooks: SecondLooks,
  ) {
    const { replica, ring, mac } = parts;
    const { place, r, look } = question;
    this.#parts = parts;
    this.#question = question;
    this.#secondLooks = secondLooks;
    this.#layout = ring.readLayout.version;
    this.#isOwner = row !== undefined;
    this.#held = look.held(place, row);
    this.#version = row ? versionOfState(replica.decodeRow(place, row).state, mac) : emptyBytes;
    this.#missing = row ? r - 1 : r;
  }

  writeTo(body: ByteWriter): void {
    writeComparison(body, this.#layout, this.#question.place, this.#version);
  }

  answered(asked: Asked, code: number, more: ByteReader): void {
    if (code === compared.other) {
      this.#others ??= [];
      this.#others.push({ member: asked.member, bytes: more.bytes(more.varint()) });
    } else if (code === compared.same) this.#same.push(asked.member);
    else {
      this.#leave(asked);
      return;
    }
    this.#missing -= 1;
    if (this.#missing > 0) return;
    if (this.#others === undefined) this.#tell(this.#held);
    else this.#settleWith(this.#others, asked);
  }

  late(asked: Asked): void {
    this.#leave(asked);
  }

  failed(asked: Asked): void {
    this.#leave(asked);
  }

  /**
   * Merges the differing records with the local one, which is reread and can only have become
   * newer.
   */
  #settleWith(others: readonly Other[], asked: Asked): void {
    const { replica, ring } = this.#parts;
    const { place, r, look } = this.#question;
    const row = this.#isOwner ? replica.peek(place) : emptyBytes;
    if (row === undefined) {
      this.#leave(asked);
      return;
    }
    const flushStamp = replica.flushed.of(place.db);
    const own = row.length === 0 ? emptyRecord : replica.decodeRow(place, row).copy();
    const records = others.map(({ bytes }) => withoutFlushed(decodeRecord(bytes), flushStamp));
    const whole = records.reduce(mergeRecords, own);
    const behind = others
      .filter((_, at) => !haveSameWinner(records[at] ?? emptyRecord, whole))
      .map(({ member }) => member);
    if (this.#isOwner && !haveSameWinner(own, whole)) behind.push(ring.self, ...this.#same);
    const isHeld = behind.length === 0;
    const settle = (): void => this.#tell(look.merged(whole, isHeld));
    if (isHeld || !look.mustBeHeld) settle();
    else writeBack(this.#parts, place, whole, behind, asked.atMs).listen(settle, settle);
    if (this.#isOwner || others.length > 1) this.#secondLooks.add(place, r);
  }

  #tell(result: T): void {
    const told = this.#question.look.told(result);
    if (isPromise(told)) told.then((value) => this.answer.resolve(value));
    else this.answer.resolve(told);
  }

  /** Falls back to a full quorum read with the remaining time. */
  #leave({ atMs }: Asked): void {
    if (this.#isLeft || !this.answer.pending) return;
    this.#isLeft = true;
    this.answer.resolveWith(() => readQuorum(this.#parts, this.#question, atMs));
  }
}

function readQuorum<T>(
  parts: ReadParts,
  { place, r, look, source }: Question<T>,
  startedAtMs?: number,
): Deferred<T> {
  return new QuorumRead(parts, place, r, { startedAtMs, source })
    .start()
    .then((record) => look.told(look.merged(record, true)));
}

/** Returns the value that GET would return for `record`. */
export function shownOf(
  parts: { readonly expiries: Expiries; readonly replica: Replica },
  record: Record,
): MaybePromise<VisibleValue | undefined> {
  return parts.expiries.told(certainlyShown(parts, record));
}

function certainlyShown(
  parts: { readonly expiries: Expiries; readonly replica: Replica },
  record: Record,
): VisibleValue | undefined {
  countSiblings(parts, record);
  return visibleSibling(record, parts.expiries.latest.wallMs());
}

export function countSiblings(
  { replica }: { readonly replica: Replica },
  { siblings }: Record,
): void {
  if (siblings.length > 1) replica.valueReader.readsWithSiblings += 1;
}

/** Maximum number of keys awaiting a recheck. Other keys are left for a later read to repair. */
const looksMax = 256;

/**
 * Read repair (Dynamo 5) for digest reads. A version mismatch usually means that a write is in
 * flight, so the key is read again after the request timeout and repaired only if the replicas
 * still differ.
 */
class SecondLooks {
  readonly #parts: ReadParts;
  /** The waiting keys, by `memoryHash`. */
  readonly #keys = new Set<number>();

  constructor(parts: ReadParts) {
    this.#parts = parts;
  }

  /** `r` is the quorum of the original read. */
  add(place: RecordKey, r: number): void {
    if (this.#keys.size >= looksMax || this.#keys.has(place.memoryHash)) return;
    this.#keys.add(place.memoryHash);
    const look: Waiting = {
      waited: () => {
        this.#keys.delete(place.memoryHash);
        new QuorumRead(this.#parts, place, r).start();
      },
    };
    this.#parts.deadline.add(look);
  }
}
