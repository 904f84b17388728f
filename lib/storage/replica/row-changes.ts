/**
 * Encodes a key's new record as a row and submits it together with the matching cleanup index,
 * counter and Merkle tree updates. In-memory observers are notified in the same tick.
 */
import { emptyBytes } from '../../base/bytes.ts';
import type { Hash64 } from '../../base/keyed-hash.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { Record } from '../../model/causal/record.ts';
import { newWinnerView } from '../../model/causal/record-codec.ts';
import type { HybridClock } from '../../model/causal/stamp-clock.ts';
import { emptyVersionVector } from '../../model/causal/version-vector.ts';
import type { Change } from '../engine/batch-row.ts';
import { type ActorRule, ElementActors } from '../records/actor-rule.ts';
import { addAgenda, notedOver } from '../records/agenda.ts';
import { CurrentRow, type Issuers } from '../records/current.ts';
import type { FlushStamps } from '../records/flush-stamps.ts';
import { collectionIn } from '../records/head-row.ts';
import type { Place } from '../records/place.ts';
import { type Noted, standingOf } from '../records/standing.ts';
import {
  newestStampIn,
  readStanding,
  type StoredRecord,
  sealStored,
} from '../records/stored-record.ts';
import { countedAs, ofElement, tallyChanges } from '../records/tallies.ts';
import type { ElementWatch } from './collections/element-watch.ts';
import type { CrowdedRecords } from './crowded-records.ts';
import type { StoredKey } from './draft.ts';
import { PastLives } from './past-lives.ts';
import type { RecordFollower } from './rows/record-follower.ts';
import type { RowSink } from './rows/row-batch.ts';

export interface RowChangesOptions {
  readonly system: System;
  readonly clock: HybridClock;
  readonly actors: ActorRule;
  readonly crowded: CrowdedRecords;
  readonly follower: RecordFollower | undefined;
  flushed(): FlushStamps;
}

export class RowChanges {
  readonly pastLives = new PastLives();
  readonly #options: RowChangesOptions;
  readonly #elements: ElementWatch;
  readonly #issuers: Issuers;
  readonly #elementIssuers: Issuers;
  readonly #winner = newWinnerView();
  readonly #change: Hash64 = { low: 0, high: 0 };

  constructor(options: RowChangesOptions, elements: ElementWatch) {
    const { actors, clock } = options;
    this.#options = options;
    this.#elements = elements;
    this.#issuers = { actors, clock };
    this.#elementIssuers = { actors: new ElementActors(actors), clock };
  }

  /** Returns the dot source to use, which differs for top-level keys and elements. */
  issuersOf({ isElement }: Place): Issuers {
    return isElement ? this.#elementIssuers : this.#issuers;
  }

  /**
   * Builds the state that a write executes against. It includes the elements' version vector if the
   * collection is cached.
   */
  current(place: Place, row: Buffer | undefined): CurrentRow {
    const nowMs = this.#options.system.clock.wallMs();
    const current = new CurrentRow(
      row,
      this.#options.flushed().of(place.db),
      nowMs,
      this.issuersOf(place),
    );
    if (row !== undefined && collectionIn(row) !== 0) {
      const { collections } = this.#elements;
      const collection = collections.find(place, row) ?? collections.findSummarized(place);
      current.elements = collection?.seen ?? emptyVersionVector;
    }
    return current;
  }

  /** Replaces `row` with `record`, computing the new record state and cleanup time. */
  replace<T>(
    sink: RowSink<T>,
    place: Place,
    row: Buffer | undefined,
    current: Pick<StoredKey, 'mine' | 'nowMs'>,
    record: Record,
  ): T {
    const { mine, nowMs } = current;
    const before = row && readStanding(row);
    const { standing, agendaAtMs } = notedOver(before, standingOf(record, nowMs));
    return this.write(sink, place, row, { standing, agendaAtMs, mine, record });
  }

  /**
   * Writes `next`, or deletes the row if it is undefined, and updates the cleanup index and
   * counters.
   */
  write<T>(
    sink: RowSink<T>,
    place: Place,
    previous: Buffer | undefined,
    next: StoredRecord | undefined,
  ): T {
    const { storageKey } = place;
    if (next !== undefined) this.#options.crowded.note(place, next.record.vv);
    const row = next && sealStored(storageKey, next, this.#options.system.hashes.crc32);
    return this.store(sink, place, previous, row, next);
  }

  /** Like `write`, for a row that is already encoded. */
  store<T>(
    sink: RowSink<T>,
    place: Place,
    previous: Buffer | undefined,
    row: Buffer | undefined,
    next: Noted | undefined,
  ): T {
    const { storageKey } = place;
    const changes: Change[] = [{ key: storageKey, row, previous }];
    addAgenda(changes, storageKey, previous && readStanding(previous), next);
    const flushStamp = this.#options.flushed().of(place.db);
    const before = previous && countedAs(previous, flushStamp, this.#winner);
    const after = row && countedAs(row, flushStamp, this.#winner);
    const tallies = place.isElement
      ? tallyChanges(place.db, ofElement(before), ofElement(after))
      : tallyChanges(place.db, before, after);
    if (row === undefined && previous !== undefined && !place.isElement) {
      this.pastLives.note(place, newestStampIn(previous));
    }
    this.#elements.follow(place, previous, row);
    const isNew = previous === undefined;
    this.#options.follower?.weigh(this.#change, storageKey, previous, row, flushStamp);
    return sink.write(place, row ?? emptyBytes, isNew, changes, tallies, this.#change);
  }
}
