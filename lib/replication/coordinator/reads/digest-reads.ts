/**
 * The fast path of a read (Dynamo 4.5). If this node is an owner, it uses its own committed record
 * and asks R-1 other owners only whether they hold the same version. An owner with another version,
 * mostly because a write is under way, answers with its record. All questions to a member in one
 * turn share a message.
 *
 * A `QuorumRead` handles all other cases: records that are not in memory, long ones that differ,
 * and members that are slow or have failed.
 */
import type { ByteReader } from '../../../base/byte-reader.ts';
import type { ByteWriter } from '../../../base/byte-writer.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import { Deferred, isLater, type Later } from '../../../base/later.ts';
import { emptyRecord, merge, type Record } from '../../../model/causal/record.ts';
import { decodeRecord } from '../../../model/causal/record-codec.ts';
import { showsSame, visible, withoutFlushed } from '../../../model/causal/visible.ts';
import type { Visible } from '../../../model/strings/update.ts';
import type { Place } from '../../../storage/records/place.ts';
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
   * The result if all members that were asked hold this row; borrowed. undefined: none of them
   * holds the key.
   */
  held(place: Place, row: Buffer | undefined): T;
  /** `isHeld`: R nodes would show it to any reader. */
  merged(record: Record, isHeld: boolean): T;
  /** What the caller is told of that, when it may be. */
  told(result: T): Later<T>;
  /** Whether the result must be held by R nodes before it is given. */
  readonly mustBeHeld: boolean;
}

/** What a quorum knows of a key, for a write that decides on it. */
export interface Known {
  readonly record: Record;
  /** False: the newest write in it is still on its way. */
  readonly isHeld: boolean;
}

export class DigestReads {
  readonly #parts: DigestParts;
  readonly #plain: Look<Visible | undefined>;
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
      held: ({ db }, row) => row && replica.plainReader.visibleIn(db, row, false, expiries.latest),
      merged: (record) => certainlyShown(parts, record),
      told: (shown) => expiries.told(shown),
      mustBeHeld: true,
    };
    this.#whole = {
      held: (place, row) => (row ? replica.held(place, row).copy() : emptyRecord),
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

  /** The value that a plain GET shows, from R nodes; fails with `-CLUSTERDOWN`. */
  read(place: Place, r: number): Later<Visible | undefined> {
    return this.#read(place, r, this.#plain);
  }

  /**
   * The merged record without flushed siblings; fails with `-CLUSTERDOWN`. `source`: a member that
   * has to be asked, because it has decided writes that others have not heard of yet.
   */
  readRecord(place: Place, r: number, source?: number): Later<Record> {
    return this.#read(place, r, this.#whole, source);
  }

  /** For a write, which does not wait for what is on its way; fails with `-CLUSTERDOWN`. */
  readKnown(place: Place, r: number): Later<Known> {
    return this.#read(place, r, this.#known);
  }

  #read<T>(place: Place, least: number, look: Look<T>, source?: number): Later<T> {
    const { ring, replica } = this.#parts;
    const owners = ring.ownersOf(place.slot);
    const isOwner = owners.includes(ring.self);
    const row = isOwner ? replica.glance(place) : undefined;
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
  readonly place: Place;
  readonly r: number;
  readonly look: Look<T>;
  readonly source: number | undefined;
}

/** The record of another owner. */
interface Other {
  readonly member: number;
  readonly bytes: Buffer;
}

/** A read that is under way. */
class DigestRead<T> implements Bundled {
  readonly answer = new Deferred<T>();
  readonly #parts: ReadParts;
  readonly #question: Question<T>;
  readonly #secondLooks: SecondLooks;
  /** The version of the layout that is read from. */
  readonly #layout: number;
  readonly #isOwner: boolean;
  /** The result if the others hold the same version. */
  readonly #held: T;
  /** Empty if this node is no owner; every answer is a different version then. */
  readonly #version: Buffer;
  /** Records of other owners that differ, in their stored form. */
  #others: Other[] | undefined;
  /** Owners that hold the same version as this node. */
  readonly #same: number[] = [];
  #missing: number;
  #isLeft = false;

  /** `row`: the row of this node, borrowed; undefined if it is no owner. */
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
    this.#layout = ring.reading.version;
    this.#isOwner = row !== undefined;
    this.#held = look.held(place, row);
    this.#version = row ? versionOfState(replica.held(place, row).state, mac) : emptyBytes;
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

  /** The own record is read again; it can only be newer than before. */
  #settleWith(others: readonly Other[], asked: Asked): void {
    const { replica, ring } = this.#parts;
    const { place, r, look } = this.#question;
    const row = this.#isOwner ? replica.glance(place) : emptyBytes;
    if (row === undefined) {
      this.#leave(asked);
      return;
    }
    const flushStamp = replica.flushed.of(place.db);
    const own = row.length === 0 ? emptyRecord : replica.held(place, row).copy();
    const records = others.map(({ bytes }) => withoutFlushed(decodeRecord(bytes), flushStamp));
    const whole = records.reduce(merge, own);
    const behind = others
      .filter((_, at) => !showsSame(records[at] ?? emptyRecord, whole))
      .map(({ member }) => member);
    if (this.#isOwner && !showsSame(own, whole)) behind.push(ring.self, ...this.#same);
    const isHeld = behind.length === 0;
    const settle = (): void => this.#tell(look.merged(whole, isHeld));
    if (isHeld || !look.mustBeHeld) settle();
    else writeBack(this.#parts, place, whole, behind, asked.atMs).listen(settle, settle);
    if (this.#isOwner || others.length > 1) this.#secondLooks.add(place, r);
  }

  #tell(result: T): void {
    const told = this.#question.look.told(result);
    if (isLater(told)) told.then((value) => this.answer.settle(value));
    else this.answer.settle(told);
  }

  /** Hands over to a quorum read, which has the remaining time. */
  #leave({ atMs }: Asked): void {
    if (this.#isLeft || !this.answer.pending) return;
    this.#isLeft = true;
    this.answer.follow(() => readQuorum(this.#parts, this.#question, atMs));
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

/** The value that a plain GET shows of a record. */
export function shownOf(
  parts: { readonly expiries: Expiries; readonly replica: Replica },
  record: Record,
): Later<Visible | undefined> {
  return parts.expiries.told(certainlyShown(parts, record));
}

function certainlyShown(
  parts: { readonly expiries: Expiries; readonly replica: Replica },
  record: Record,
): Visible | undefined {
  countSiblings(parts, record);
  return visible(record, parts.expiries.latest.wallMs());
}

export function countSiblings(
  { replica }: { readonly replica: Replica },
  { siblings }: Record,
): void {
  if (siblings.length > 1) replica.plainReader.readsWithSiblings += 1;
}

/** How many keys may wait for this; others are left to the next read. */
const looksMax = 256;

/**
 * Read repair (Dynamo 5) for bundled reads. If owners hold different versions, usually a write is
 * under way to them. So they are read again when it must have ended, and only a remaining
 * difference is repaired.
 */
class SecondLooks {
  readonly #parts: ReadParts;
  /** The waiting keys, by `memoryHash`. */
  readonly #keys = new Set<number>();

  constructor(parts: ReadParts) {
    this.#parts = parts;
  }

  /** `r`: how many owners to ask, as the read did. */
  add(place: Place, r: number): void {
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
