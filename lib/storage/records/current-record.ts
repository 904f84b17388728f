/**
 * Lazily decoded views of a stored record. A plain SET needs only the version vector, and comparing
 * replicas needs only the causal state, so neither decodes the values.
 */

import { allocPooled, copyUnlessLarge, view } from '../../base/bytes.ts';
import { type ExpiryClock, toWallMs } from '../../base/runtime/expiry-time.ts';
import type { HybridClock, Timestamp } from '../../model/causal/hybrid-clock.ts';
import { emptyRecord, type Record } from '../../model/causal/record.ts';
import {
  maxCausalStateBytes,
  newWinnerView,
  peekCausalState,
  peekWinner,
} from '../../model/causal/record-codec.ts';
import {
  type Dot,
  emptyVersionVector,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import { withoutFlushed } from '../../model/causal/visibility.ts';
import { rowBodyEnd } from '../engine/row.ts';
import { type ActorAllocator, type LocalActors, noActors } from './actor-allocator.ts';
import { visibleCollectionKind } from './meta-row.ts';
import { readLocalActors, readRecord, recordStart, versionVectorIn } from './stored-record.ts';

/**
 * The state of a key that a write executes against. The values in `record` are valid only during
 * the current tick.
 */
export interface CurrentRecord {
  readonly nowMs: number;
  readonly vv: VersionVector;
  /** The record without siblings hidden by FLUSHDB, or the empty record if the key is absent. */
  readonly record: Record;
  /** For a collection, the version vector of all element writes that this replica has seen. */
  readonly elements: VersionVector;
  /** False if no sibling has a counter, which is known without decoding the record. */
  readonly mayHaveCounter?: boolean;
  /** Allocates the dot for a write with causal context `context`. Call at most once per write. */
  issue(context: VersionVector): Dot;
}

/** Supplies the actor and the timestamp of new dots. */
export interface DotSource {
  readonly actors: Pick<ActorAllocator, 'choose'>;
  readonly elementActors: Pick<ActorAllocator, 'choose'>;
  readonly clock: HybridClock;
  readonly wallClock: ExpiryClock;
}

/**
 * Lazily decodes a stored row, omitting siblings hidden by FLUSHDB. Valid only as long as the row's
 * buffer.
 */
export class LazyRecord {
  protected readonly row: Buffer | undefined;
  readonly flushTimestamp: Timestamp;
  #vv: VersionVector | undefined;
  #record: Record | undefined;

  /** `row` is undefined if the key is absent. */
  constructor(row: Buffer | undefined, flushTimestamp: Timestamp) {
    this.row = row;
    this.flushTimestamp = flushTimestamp;
  }

  get vv(): VersionVector {
    this.#vv ??= this.#record?.vv ?? this.#readVersionVector();
    return this.#vv;
  }

  /** The decoded record, or the empty record if the key is absent. */
  get record(): Record {
    this.#record ??= this.#readRecord();
    return this.#record;
  }

  /**
   * The dot of the only sibling, read without decoding the record. Undefined unless there is
   * exactly one visible sibling.
   */
  get soleDot(): Dot | undefined {
    const { row } = this;
    if (row === undefined) return undefined;
    const { siblings, order, dotActor, dotTimestamp } = peekWinner(
      row,
      recordStart(row),
      winnerView,
    );
    if (siblings !== 1 || order <= this.flushTimestamp) return undefined;
    return { actor: dotActor, timestamp: dotTimestamp };
  }

  /** Returns the record in memory that remains valid after the current tick. */
  copy(): Record {
    const row = this.row;
    return row === undefined ? emptyRecord : recordOf(copyUnlessLarge(row), this.flushTimestamp);
  }

  /** A copy of the record's encoded causal state, as `encodeCausalState` would return it. */
  get state(): Buffer {
    const row = this.row;
    if (row === undefined) return emptyState;
    const start = recordStart(row);
    const state = allocPooled(maxCausalStateBytes(row, start));
    const end = peekCausalState(row, start, this.flushTimestamp, state, 0);
    return end === 0 ? emptyState : view(state, 0, end);
  }

  /** The size of the record, including flushed siblings. */
  get bytes(): number {
    const row = this.row;
    return row === undefined ? 0 : rowBodyEnd(row) - recordStart(row);
  }

  #readVersionVector(): VersionVector {
    const row = this.row;
    return row === undefined ? emptyVersionVector : versionVectorIn(row);
  }

  #readRecord(): Record {
    const row = this.row;
    if (row === undefined) return emptyRecord;
    const unflushed = recordOf(row, this.flushTimestamp);
    // Use one object for the version vector, so that it can be compared by identity.
    return this.#vv === undefined ? unflushed : { vv: this.#vv, siblings: unflushed.siblings };
  }
}

function recordOf(row: Buffer, flushTimestamp: Timestamp): Record {
  return withoutFlushed(readRecord(row), flushTimestamp);
}

const winnerView = newWinnerView();
const emptyRecordState = { vv: emptyVersionVector, record: emptyRecord };

/** The encoded causal state of the empty record: an actor count of zero. */
const emptyState: Buffer = Buffer.of(0);

export class CurrentRow extends LazyRecord implements CurrentRecord {
  readonly nowMs: number;
  elements: VersionVector = emptyVersionVector;
  readonly #dotSource: DotSource;
  #localActors: LocalActors | undefined;

  /** `row` is a borrowed buffer, valid only during the current tick. */
  constructor(
    row: Buffer | undefined,
    flushTimestamp: Timestamp,
    nowMs: number,
    dotSource: DotSource,
  ) {
    super(row, flushTimestamp);
    this.nowMs = nowMs;
    this.#dotSource = dotSource;
  }

  /** This node's epoch and actors for the key, including any actor added by `issue`. */
  get localActors(): LocalActors {
    this.#localActors ??= this.row === undefined ? noActors : readLocalActors(this.row);
    return this.#localActors;
  }

  /** Makes this node write the key under a new actor from now on. */
  retireActors(): void {
    this.#localActors = noActors;
  }

  /** See `visibleCollectionKind`. */
  get visibleCollectionKind(): number {
    const { row } = this;
    return row === undefined ? 0 : visibleCollectionKind(row, this.flushTimestamp, this.nowMs);
  }

  issue(context: VersionVector): Dot {
    return this.issueFor(this, context);
  }

  /** Makes all later dots of this node follow the timestamp. */
  advanceClockTo(timestamp: Timestamp): void {
    this.#dotSource.clock.advanceTo(timestamp);
  }

  /** Allocates a dot for an element of this key, whose version vector is `vv`. */
  issueElementDot(vv: VersionVector): Dot {
    const { clock, elementActors, wallClock } = this.#dotSource;
    const timestamp = clock.tick(toWallMs(wallClock, this.nowMs));
    return {
      actor: elementActors.choose(noActors, emptyRecordState, vv, timestamp).actor,
      timestamp,
    };
  }

  /** Like `issue`, for a record that has been modified since it was read from this row. */
  issueFor(modified: Pick<CurrentRecord, 'vv' | 'record'>, context: VersionVector): Dot {
    const { actors, clock, wallClock } = this.#dotSource;
    const timestamp = clock.tick(toWallMs(wallClock, this.nowMs));
    const choice = actors.choose(this.localActors, modified, context, timestamp);
    this.#localActors = choice.localActors;
    return { actor: choice.actor, timestamp };
  }
}
