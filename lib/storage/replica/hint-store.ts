/**
 * Stores hints: records held for other nodes until they can be handed off (Dynamo, section 4.6).
 * There is one hint per target and key, and new writes are merged into it, so the number of keys
 * bounds the number of hints. Hints use the same per-key ordering, commits and checksums as the
 * node's own records. Corrupt hints are ignored (hint-rows.ts).
 *
 *   load-bearing   Counted toward W, so an acknowledged write depends on it. It keeps this
 *                  status through merges and is removed only after delivery.
 *   courtesy       Did not count toward W. These are the first to be rejected.
 *
 * A fallback that coordinates a write uses actors stored with the hint (rule: actor lifetime).
 * Handing off the hint retires them, and the next write creates a new actor.
 */
import { emptyBytes, ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { mergeRecords, type Record } from '../../model/causal/record.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import { withoutFlushed } from '../../model/causal/visible.ts';
import { hintKey, hintRange, hintsFrom, parseHintKey } from '../engine/keys.ts';
import type { Store } from '../engine/store.ts';
import { type Current, CurrentRow } from '../records/current.ts';
import { answerTo, borrowing, mergeInto } from '../records/incoming.ts';
import { Place, placeOfStorageKey } from '../records/place.ts';
import type { HintKind } from '../records/standing.ts';
import { readRecord, readStanding, sealStored } from '../records/stored-record.ts';
import { requireSpace } from './growth.ts';
import { growthOf, HintRows, sinceMsOf } from './hint-rows.ts';
import type { Decision, Replica } from './replica.ts';
import { readPage } from './rows/row-pages.ts';

export interface HintStoreOptions {
  /** Returns the current quota. Called whenever a hint would grow. */
  readonly hintQuotaBytes: () => number;
}

export interface Hint {
  /** The record's key on the target node. */
  readonly place: Place;
  readonly record: Record;
  /** The stored bytes, which `removeIfUnchanged` compares. */
  readonly row: Buffer;
}

const removedAtOnce = 500;

interface Kept {
  readonly record: Record;
  readonly kind: HintKind;
}

export class HintStore {
  readonly #replica: Replica;
  readonly #store: Store;
  readonly #system: System;
  readonly #options: HintStoreOptions;
  readonly #rows: HintRows;
  /** Number of best-effort (courtesy) hints rejected by the quota since startup. */
  refused = 0;

  constructor(replica: Replica, store: Store, system: System, options: HintStoreOptions) {
    this.#replica = replica;
    this.#store = store;
    this.#system = system;
    this.#options = options;
    this.#rows = new HintRows(replica.rows, store, system);
  }

  /** Starts scanning the hints left by the previous process. */
  start(): void {
    this.#rows.lookThrough();
  }

  /** The number of hints, including corrupt ones that are not removed yet. */
  get pending(): number {
    return this.#rows.pending;
  }

  get loadBearing(): number {
    return this.#rows.loadBearing;
  }

  get bytes(): number {
    return this.#rows.bytes;
  }

  /**
   * Creation time of the oldest hint, or 0 if there are no hints. May be a few seconds out of date.
   */
  get oldestAtMs(): number {
    return this.#rows.oldestAtMs;
  }

  /** See `HintRows.slotsSince`. */
  slotsSince(atMs: number): Promise<Buffer> {
    return this.#rows.slotsSince(atMs);
  }

  /**
   * Merges a record into the hint for `target`. Resolves after the commit with the merged record,
   * without flushed siblings. If the quota would be exceeded, fails with a `RedisError` and changes
   * nothing. Buffer ownership is the same as for `Replica.merge`.
   */
  keep(target: Buffer, place: Place, incoming: Record, kind: HintKind): MaybePromise<Record> {
    this.#replica.peerStamps.observe(incoming.vv);
    const hint = hintPlace(target, place);
    return borrowing(incoming, (take) =>
      this.#rows.change(hint, (row) => {
        const brought = take();
        const current = this.#current(row, 0);
        const merged = mergeInto(current, brought);
        const held = row && kindOf(row);
        const next = held === 'load-bearing' ? held : kind;
        const record = merged ?? current.record;
        const result = answerTo(brought, withoutFlushed(record, this.#flushStamp(place)));
        if (merged === undefined && next === held) return { result };
        const sealed = this.#seal(hint, row, current, { record, kind: next });
        this.#refuseBeyondQuota(growthOf(hint, row, sealed), kind);
        return { row: sealed, result };
      }),
    );
  }

  /**
   * Like `Replica.mutate`, for a fallback that coordinates a write on behalf of `target`. The
   * result is stored as a hint that counts toward W. The quota is checked only before executing,
   * because afterwards the new dot may already have been sent to other nodes. One hint may
   * therefore exceed the quota.
   */
  coordinate<T>(
    target: Buffer,
    place: Place,
    decide: (current: Current) => Decision<T>,
  ): MaybePromise<T> {
    const hint = hintPlace(target, place);
    return this.#rows.change(hint, (row) => {
      this.#refuseBeyondQuota(1, 'load-bearing');
      const current = this.#current(row, this.#flushStamp(place));
      const { record, result } = decide(current);
      if (record === undefined) return { result };
      return { row: this.#seal(hint, row, current, { record, kind: 'load-bearing' }), result };
    });
  }

  /**
   * Returns a merged copy of the key's hints for `targets`, without flushed siblings, or undefined
   * if there are none.
   */
  read(targets: readonly Buffer[], place: Place): MaybePromise<Record | undefined> {
    let merged: MaybePromise<Record | undefined>;
    for (const target of targets) {
      merged = andThen(merged, (held) =>
        andThen(this.#readOne(target, place), (found) => {
          if (held === undefined || found === undefined) return held ?? found;
          return mergeRecords(held, found);
        }),
      );
    }
    return merged;
  }

  /** Returns the targets that have a hint for this key, with the kind of each hint. */
  list(
    place: Place,
    targets: readonly Buffer[],
  ): MaybePromise<readonly (readonly [target: Buffer, kind: HintKind])[]> {
    let listed: MaybePromise<readonly (readonly [Buffer, HintKind])[]> = [];
    for (const target of targets) {
      listed = andThen(listed, (before) =>
        andThen(
          this.#rows.read(hintPlace(target, place), (row) => row && kindOf(row)),
          (kind) => (kind === undefined ? before : [...before, [target, kind] as const]),
        ),
      );
    }
    return listed;
  }

  /**
   * Returns the next hints for a node in key order, starting after data key `afterKey`. An empty
   * result marks the end. Flushed and expired records are included, and corrupt rows are removed.
   */
  async page(target: Buffer, behind: Buffer | undefined, count: number): Promise<readonly Hint[]> {
    const cursor = this.#store.cursor(hintRange(target, behind));
    const hints: Hint[] = [];
    try {
      while (hints.length < count) {
        const rows = await cursor.next(count - hints.length);
        if (rows.length === 0) break;
        for (const { key, value } of rows) {
          const row = this.#store.sound(key, value) ? value : await this.#rows.newest(key);
          if (row !== undefined) hints.push(hintOf(key, row));
        }
      }
    } finally {
      await cursor.close();
    }
    return hints;
  }

  /** Deletes a delivered hint, unless it has changed since. */
  removeIfUnchanged(target: Buffer, place: Place, row: Buffer): MaybePromise<boolean> {
    const hint = hintPlace(target, place);
    return this.#rows.change(hint, (found) => {
      if (found === undefined || !found.equals(row)) return { result: false };
      return { row: emptyBytes, result: true };
    });
  }

  /** Deletes all hints for a node, delivered or not. */
  async removeAll(target: Buffer): Promise<void> {
    for (;;) {
      const page = await this.page(target, undefined, removedAtOnce);
      if (page.length === 0) return;
      await Promise.all(page.map(({ place, row }) => this.removeIfUnchanged(target, place, row)));
    }
  }

  /** The nodes for which there are hints. */
  async targets(): Promise<readonly Buffer[]> {
    const targets: Buffer[] = [];
    for (;;) {
      const range = { ...hintsFrom(targets.at(-1)), keysOnly: true };
      const [first] = (await readPage(this.#store, range, 1)).rows;
      if (first === undefined) return targets;
      targets.push(ownedCopy(parseHintKey(first.key).target));
    }
  }

  #readOne(target: Buffer, place: Place): MaybePromise<Record | undefined> {
    return this.#rows.read(hintPlace(target, place), (row) => {
      if (row === undefined) return undefined;
      const owned = ownedCopy(row);
      const record = readRecord(owned);
      return withoutFlushed(record, this.#flushStamp(place));
    });
  }

  #flushStamp({ db }: Place): Timestamp {
    return this.#replica.flushed.of(db);
  }

  #current(row: Buffer | undefined, flushStamp: Timestamp): CurrentRow {
    return new CurrentRow(row, flushStamp, this.#system.clock.wallMs(), this.#replica.issuers);
  }

  #seal(hint: Place, row: Buffer | undefined, current: CurrentRow, next: Kept): Buffer {
    const { mine, nowMs } = current;
    const { record, kind: standing } = next;
    const agendaAtMs = row === undefined ? nowMs : sinceMsOf(row);
    const stored = { standing, agendaAtMs, mine, record };
    return sealStored(hint.storageKey, stored, this.#system.hashes.crc32);
  }

  #refuseBeyondQuota(grownBytes: number, kind: HintKind): void {
    requireSpace(this.#store.space, grownBytes);
    const bytes = this.#rows.comingBytes + grownBytes;
    if (grownBytes <= 0 || bytes <= this.#options.hintQuotaBytes()) return;
    if (kind === 'courtesy') this.refused += 1;
    throw new RedisError('ERR hint quota reached');
  }
}

/**
 * Returns the hint's own record key, so that its changes are serialized separately from the local
 * record's.
 */
function hintPlace(target: Buffer, { db, slot, memoryHash, storageKey }: Place): Place {
  return new Place(db, slot, memoryHash, hintKey(target, storageKey));
}

function hintOf(key: Buffer, row: Buffer): Hint {
  return {
    place: placeOfStorageKey(parseHintKey(key).dataKey),
    record: readRecord(row),
    row,
  };
}

function kindOf(row: Buffer): HintKind {
  const { standing } = readStanding(row);
  return standing === 'load-bearing' ? standing : 'courtesy';
}
