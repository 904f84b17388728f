/**
 * The record of a key, decoded only as far as needed: a plain SET needs the version vector and not
 * the values that it replaces; comparing two copies needs only their state.
 */
import { room, unborrowed, view } from '../../base/bytes.ts';
import { emptyRecord, type Record } from '../../model/causal/record.ts';
import {
  newWinnerView,
  peekState,
  peekWinner,
  stateBytes,
} from '../../model/causal/record-codec.ts';
import type { Stamp, StampClock } from '../../model/causal/stamp-clock.ts';
import { type Dot, nothingSeen, type VersionVector } from '../../model/causal/version-vector.ts';
import { withoutFlushed } from '../../model/causal/visible.ts';
import { bodyEnd } from '../engine/row.ts';
import { type ActorRule, type Mine, noActors } from './actor-rule.ts';
import { collectionShownIn } from './head-row.ts';
import { readMine, readRecord, recordStart, versionVectorIn } from './stored-record.ts';

/** The input of a decision. Values of `record` are views for this turn. */
export interface Current {
  readonly nowMs: number;
  /** The version vector of the record. */
  readonly vv: VersionVector;
  /** The record without flushed siblings; the empty record if there is none. */
  readonly record: Record;
  /** What this replica has seen of the elements of the key, if it is a collection. */
  readonly elements: VersionVector;
  /**
   * Draws the dot of the write being decided, which has seen `context`. At most once per decision.
   */
  issue(context: VersionVector): Dot;
}

/** The sources of the two halves of a dot. */
export interface Issuers {
  readonly actors: Pick<ActorRule, 'choose'>;
  readonly clock: StampClock;
}

/** A sealed row without its flushed siblings. Valid as long as the bytes of the row. */
export class HeldRow {
  protected readonly row: Buffer | undefined;
  protected readonly flushStamp: Stamp;
  #vv: VersionVector | undefined;
  #record: Record | undefined;

  /** undefined = nothing is stored. */
  constructor(row: Buffer | undefined, flushStamp: Stamp) {
    this.row = row;
    this.flushStamp = flushStamp;
  }

  get vv(): VersionVector {
    this.#vv ??= this.#record?.vv ?? this.#readVersionVector();
    return this.#vv;
  }

  /** The empty record if there is none. */
  get record(): Record {
    this.#record ??= this.#readRecord();
    return this.#record;
  }

  /** The dot of its one sibling, which is not decoded; undefined: it has another number of them. */
  get soleDot(): Dot | undefined {
    const { row } = this;
    if (row === undefined) return undefined;
    const { siblings, order, dotActor, dotStamp } = peekWinner(row, recordStart(row), winnerView);
    if (siblings !== 1 || order <= this.flushStamp) return undefined;
    return { actor: dotActor, stamp: dotStamp };
  }

  /** The record, in memory that does not change after this turn. */
  copy(): Record {
    const row = this.row;
    return row === undefined ? emptyRecord : recordOf(unborrowed(row), this.flushStamp);
  }

  /** As `stateOf` the record; a copy. */
  get state(): Buffer {
    const row = this.row;
    if (row === undefined) return nothingHeld;
    const start = recordStart(row);
    const state = room(stateBytes(row, start));
    const end = peekState(row, start, this.flushStamp, state, 0);
    return end === 0 ? nothingHeld : view(state, 0, end);
  }

  /** The size of the record, including flushed siblings. */
  get bytes(): number {
    const row = this.row;
    return row === undefined ? 0 : bodyEnd(row) - recordStart(row);
  }

  #readVersionVector(): VersionVector {
    const row = this.row;
    return row === undefined ? nothingSeen : versionVectorIn(row);
  }

  #readRecord(): Record {
    const row = this.row;
    if (row === undefined) return emptyRecord;
    const shown = recordOf(row, this.flushStamp);
    // Use one object for the version vector, so that it can be compared by identity.
    return this.#vv === undefined ? shown : { vv: this.#vv, siblings: shown.siblings };
  }
}

function recordOf(row: Buffer, flushStamp: Stamp): Record {
  return withoutFlushed(readRecord(row), flushStamp);
}

const winnerView = newWinnerView();

/** The state of the empty record: no actors. */
const nothingHeld: Buffer = Buffer.of(0);

export class CurrentRow extends HeldRow implements Current {
  readonly nowMs: number;
  elements: VersionVector = nothingSeen;
  readonly #issuers: Issuers;
  #mine: Mine | undefined;

  /** `row` is a view for this turn. */
  constructor(row: Buffer | undefined, flushStamp: Stamp, nowMs: number, issuers: Issuers) {
    super(row, flushStamp);
    this.nowMs = nowMs;
    this.#issuers = issuers;
  }

  /** The epoch and actors of this node for the key, after the dot was drawn. */
  get mine(): Mine {
    this.#mine ??= this.row === undefined ? noActors : readMine(this.row);
    return this.#mine;
  }

  /** See `collectionShownIn`. */
  get collectionShown(): number {
    const { row } = this;
    return row === undefined ? 0 : collectionShownIn(row, this.flushStamp, this.nowMs);
  }

  issue(context: VersionVector): Dot {
    return this.issueFor(this, context);
  }

  /** The same for a record that has been changed since it was read from here. */
  issueFor(held: Pick<Current, 'vv' | 'record'>, context: VersionVector): Dot {
    const { actors, clock } = this.#issuers;
    const stamp = clock.tick(this.nowMs);
    const choice = actors.choose(this.mine, held, context, stamp);
    this.#mine = choice.mine;
    return { actor: choice.actor, stamp };
  }
}
