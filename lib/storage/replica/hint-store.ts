/**
 * Records kept for other nodes until they can take them (Dynamo 4.6). A hint is a record, one for
 * each target and key, merged as records are, so their number is bounded by that of the keys. It is
 * stored as the node's own records are, with the same order of changes per key, the same commits
 * and checks. Corrupt ones do not count (hint-rows.ts).
 *
 *   load-bearing   it counted toward W: a copy that a client was promised. Merged with another, the
 *                  result is, for ever; nothing drops it but its delivery.
 *   courtesy       beyond W; the first to be refused
 *
 * A fallback that coordinates a write draws its dot from actors that lie with the hint (rule: actor
 * lifetime). A hint that has been handed back takes them along: the next write draws a new one.
 */
import { emptyBytes, own } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { after, type Later } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { merge, type Record } from '../../model/causal/record.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';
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
  /** Read whenever a hint would add bytes. */
  readonly hintQuotaBytes: () => number;
}

export interface Hint {
  /** The place of the record at the target. */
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
  /** How many courtesy hints were refused for lack of room, since the start. */
  refused = 0;

  constructor(replica: Replica, store: Store, system: System, options: HintStoreOptions) {
    this.#replica = replica;
    this.#store = store;
    this.#system = system;
    this.#options = options;
    this.#rows = new HintRows(replica.rows, store, system);
  }

  /** Reads the hints that an earlier process has left. */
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

  /** Since when the oldest hint has been kept, some seconds old; 0 = there is none. */
  get oldestAtMs(): number {
    return this.#rows.oldestAtMs;
  }

  /** As `HintRows.slotsSince`. */
  slotsSince(atMs: number): Promise<Buffer> {
    return this.#rows.slotsSince(atMs);
  }

  /**
   * Merges a record into the hint for a node. Settles with the merged record, without flushed
   * siblings, once it is committed. Fails with a RedisError at the quota; nothing has changed then.
   * `incoming` is borrowed for the call; the values of the result are as those of `Replica.absorb`.
   */
  keep(target: Buffer, place: Place, incoming: Record, kind: HintKind): Later<Record> {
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
   * As `Replica.mutate`, for a fallback that coordinates a write in the place of `target`: the
   * result becomes a load-bearing hint. The quota is checked first, and not afterwards, because a
   * dot that was drawn may already be on its way to others. So one hint may exceed the quota.
   */
  coordinate<T>(target: Buffer, place: Place, decide: (current: Current) => Decision<T>): Later<T> {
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
   * The hints of a key for these nodes, merged and without flushed siblings; the bytes are the
   * caller's. undefined if there is none.
   */
  read(targets: readonly Buffer[], place: Place): Later<Record | undefined> {
    let merged: Later<Record | undefined>;
    for (const target of targets) {
      merged = after(merged, (held) =>
        after(this.#readOne(target, place), (found) => {
          if (held === undefined || found === undefined) return held ?? found;
          return merge(held, found);
        }),
      );
    }
    return merged;
  }

  /** Tells for which of these nodes there is a hint for the key. */
  list(
    place: Place,
    targets: readonly Buffer[],
  ): Later<readonly (readonly [target: Buffer, kind: HintKind])[]> {
    let listed: Later<readonly (readonly [Buffer, HintKind])[]> = [];
    for (const target of targets) {
      listed = after(listed, (before) =>
        after(
          this.#rows.read(hintPlace(target, place), (row) => row && kindOf(row)),
          (kind) => (kind === undefined ? before : [...before, [target, kind] as const]),
        ),
      );
    }
    return listed;
  }

  /**
   * The next hints for a node after the data key `behind`, ordered by key; none at the end. Flushed
   * and expired records are included; corrupt rows are removed on the way.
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
  removeIfUnchanged(target: Buffer, place: Place, row: Buffer): Later<boolean> {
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
      targets.push(own(parseHintKey(first.key).target));
    }
  }

  #readOne(target: Buffer, place: Place): Later<Record | undefined> {
    return this.#rows.read(hintPlace(target, place), (row) => {
      if (row === undefined) return undefined;
      const owned = own(row);
      const record = readRecord(owned);
      return withoutFlushed(record, this.#flushStamp(place));
    });
  }

  #flushStamp({ db }: Place): Stamp {
    return this.#replica.flushed.of(db);
  }

  #current(row: Buffer | undefined, flushStamp: Stamp): CurrentRow {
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

/** The place of a hint, which has its own order of changes. */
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
