/**
 * Stores hints: records held for other nodes until they can be handed off (Dynamo, section 4.6).
 * There is one hint per target and key, and new writes are merged into it, so the number of keys
 * bounds the number of hints. Hints use the same per-key ordering, commits and checksums as the
 * node's own records. Corrupt hints are ignored (hint-rows.ts).
 *
 *   load-bearing   Counted toward W, so an acknowledged write depends on it. It keeps this
 *                  status through merges and is removed only after delivery.
 *   courtesy       Counts toward neither W nor R. These are the first to be rejected.
 *   partial        Like load-bearing, but does not count toward R unless it is merged with a hint
 *                  that does. Usually from a sloppy write that may not have seen the key.
 */

import { emptyBytes, ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { mergeRecords, type Record } from '../../model/causal/record.ts';
import { withoutFlushed } from '../../model/causal/visibility.ts';
import { hintKey, hintRange, hintRangeAfterNode, parseHintKey } from '../engine/keys.ts';
import type { Store } from '../engine/store.ts';
import { noActors } from '../records/actor-allocator.ts';
import { LazyRecord } from '../records/current-record.ts';
import { mergedRecordForReply, mergeIncoming, withBorrowedRecord } from '../records/incoming.ts';
import { parseRecordKey, RecordKey } from '../records/record-key.ts';
import type { HintKind } from '../records/record-state.ts';
import { encodeRecordRow, readRecord, readRecordStatus } from '../records/stored-record.ts';
import { requireSpace } from './growth.ts';
import { HintRows, hintCreatedAtMs, hintGrowthBytes } from './hint-rows.ts';
import type { Replica } from './replica.ts';
import { readPage } from './rows/row-pages.ts';

export interface HintStoreOptions {
  /** Returns the current quota. Called whenever a hint would grow. */
  readonly hintQuotaBytes: () => number;
}

export interface Hint {
  /** The record's key on the target node. */
  readonly recordKey: RecordKey;
  readonly record: Record;
  /** The stored bytes, which `removeIfUnchanged` compares. */
  readonly row: Buffer;
  readonly kind: HintKind;
}

const removalBatchSize = 500;

interface HintContents {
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
  /**
   * Number of times since startup that this node has stored records of keys that it does not own:
   * writes that it executed as a fallback, and elements that it fetched from the owners.
   */
  unownedWrites = 0;
  #hasSeenPartial = false;

  constructor(replica: Replica, store: Store, system: System, options: HintStoreOptions) {
    this.#replica = replica;
    this.#store = store;
    this.#system = system;
    this.#options = options;
    this.#rows = new HintRows(replica.rows, store, system);
  }

  /** Starts scanning the hints left by the previous process. */
  start(): void {
    this.#hasSeenPartial = this.loadBearing > 0;
    this.#rows.startScan();
  }

  /** The number of hints, including corrupt ones that are not removed yet. */
  get pending(): number {
    return this.#rows.pending;
  }

  get loadBearing(): number {
    return this.#rows.loadBearing;
  }

  /** True from startup, or from the time a partial hint is stored, until no hint counts toward W. */
  get mayHoldPartial(): boolean {
    this.#hasSeenPartial &&= this.loadBearing > 0 || this.#rows.projectedBytes > this.bytes;
    return this.#hasSeenPartial;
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
  put(
    target: Buffer,
    recordKey: RecordKey,
    incoming: Record,
    kind: HintKind,
  ): MaybePromise<Record> {
    this.#replica.peerTimestamps.observe(incoming.vv);
    const hint = hintRecordKey(target, recordKey);
    return withBorrowedRecord(incoming, (take) =>
      this.#rows.change(hint, (row) => {
        const received = take();
        const current = new LazyRecord(row, 0);
        const merged = mergeIncoming(current, received);
        const existing = row && kindOf(row);
        const next = mergeKinds(existing ?? kind, kind, recordKey);
        this.#hasSeenPartial ||= next === 'partial';
        const record = merged ?? current.record;
        const result = mergedRecordForReply(
          received,
          withoutFlushed(record, this.#flushTimestamp(recordKey)),
        );
        if (merged === undefined && next === existing) return { result };
        const encoded = this.#encodeRow(hint, row, { record, kind: next });
        this.#enforceQuota(hintGrowthBytes(hint, row, encoded), kind);
        return { row: encoded, result };
      }),
    );
  }

  /**
   * Must be called before this node writes as a fallback, which leaves a working copy among its own
   * records. Throws if the hints of the write would exceed the quota.
   */
  admitFallbackWrite(bytes: number): void {
    this.#enforceQuota(bytes, 'load-bearing');
    this.unownedWrites += 1;
  }

  /**
   * Returns a merged copy of the key's hints for `targets`, without flushed siblings. Returns
   * undefined if there are none, or if none has `requiredKind` (rule: readable hints).
   */
  read(
    targets: readonly Buffer[],
    recordKey: RecordKey,
    requiredKind: 'load-bearing' | 'any' = 'load-bearing',
  ): MaybePromise<Record | undefined> {
    let all: MaybePromise<readonly Hint[]> = [];
    for (const target of targets) {
      all = andThen(all, (earlier) =>
        andThen(this.find(target, recordKey), (hint) => (hint ? [...earlier, hint] : earlier)),
      );
    }
    return andThen(all, (hints) => {
      if (!hints.some(({ kind }) => kind === requiredKind || requiredKind === 'any'))
        return undefined;
      const flushTimestamp = this.#flushTimestamp(recordKey);
      return hints.map(({ record }) => withoutFlushed(record, flushTimestamp)).reduce(mergeRecords);
    });
  }

  /** Returns a copy of one hint, including flushed siblings. */
  find(target: Buffer, recordKey: RecordKey): MaybePromise<Hint | undefined> {
    const hint = hintRecordKey(target, recordKey);
    return this.#rows.read(hint, (row) => row && decodeHint(hint.storageKey, ownedCopy(row)));
  }

  /** Returns the targets that have a hint for this key, with the kind of each hint. */
  list(
    recordKey: RecordKey,
    targets: readonly Buffer[],
  ): MaybePromise<readonly (readonly [target: Buffer, kind: HintKind])[]> {
    let listed: MaybePromise<readonly (readonly [Buffer, HintKind])[]> = [];
    for (const target of targets) {
      listed = andThen(listed, (before) =>
        andThen(
          this.#rows.read(hintRecordKey(target, recordKey), (row) => row && kindOf(row)),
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
  async page(
    target: Buffer,
    afterKey: Buffer | undefined,
    count: number,
  ): Promise<readonly Hint[]> {
    const cursor = this.#store.cursor(hintRange(target, afterKey));
    const hints: Hint[] = [];
    try {
      while (hints.length < count) {
        const rows = await cursor.next(count - hints.length);
        if (rows.length === 0) break;
        for (const { key, value } of rows) {
          const row = this.#store.verify(key, value) ? value : await this.#rows.repair(key);
          if (row !== undefined) hints.push(decodeHint(key, row));
        }
      }
    } finally {
      await cursor.close();
    }
    return hints;
  }

  /** Deletes a delivered hint, unless it has changed since. */
  removeIfUnchanged(target: Buffer, recordKey: RecordKey, row: Buffer): MaybePromise<boolean> {
    const hint = hintRecordKey(target, recordKey);
    return this.#rows.change(hint, (found) => {
      if (found === undefined || !found.equals(row)) return { result: false };
      return { row: emptyBytes, result: true };
    });
  }

  /** Deletes all hints for a node, delivered or not. */
  async removeAll(target: Buffer): Promise<void> {
    for (;;) {
      const page = await this.page(target, undefined, removalBatchSize);
      if (page.length === 0) return;
      await Promise.all(
        page.map(({ recordKey, row }) => this.removeIfUnchanged(target, recordKey, row)),
      );
    }
  }

  /** The nodes for which there are hints. */
  async targets(): Promise<readonly Buffer[]> {
    const targets: Buffer[] = [];
    for (;;) {
      const range = { ...hintRangeAfterNode(targets.at(-1)), keysOnly: true };
      const [first] = (await readPage(this.#store, range, 1)).rows;
      if (first === undefined) return targets;
      targets.push(ownedCopy(parseHintKey(first.key).target));
    }
  }

  #flushTimestamp({ db }: RecordKey): Timestamp {
    return this.#replica.flushed.of(db);
  }

  #encodeRow(hint: RecordKey, row: Buffer | undefined, next: HintContents): Buffer {
    const { record, kind: state } = next;
    const dueAtMs = row === undefined ? this.#system.clock.wallMs() : hintCreatedAtMs(row);
    const stored = { state, dueAtMs, localActors: noActors, record };
    return encodeRecordRow(hint.storageKey, stored, this.#system.hashes.crc32);
  }

  #enforceQuota(grownBytes: number, kind: HintKind): void {
    requireSpace(this.#store.space, grownBytes);
    const bytes = this.#rows.projectedBytes + grownBytes;
    if (grownBytes <= 0 || bytes <= this.#options.hintQuotaBytes()) return;
    if (kind === 'courtesy') this.refused += 1;
    throw new RedisError('ERR hint quota reached');
  }
}

/**
 * Returns the hint's own record key, so that its changes are serialized separately from the local
 * record's.
 */
function hintRecordKey(target: Buffer, { db, slot, memoryHash, storageKey }: RecordKey): RecordKey {
  return new RecordKey(db, slot, memoryHash, hintKey(target, storageKey));
}

function decodeHint(key: Buffer, row: Buffer): Hint {
  return {
    recordKey: parseRecordKey(parseHintKey(key).dataKey),
    record: readRecord(row),
    row,
    kind: kindOf(row),
  };
}

function kindOf(row: Buffer): HintKind {
  const { state } = readRecordStatus(row);
  return state === 'load-bearing' || state === 'partial' ? state : 'courtesy';
}

function mergeKinds(a: HintKind, b: HintKind, { isElement }: RecordKey): HintKind {
  if (a === b || b === 'courtesy') return a;
  if (a === 'courtesy') return b;
  // Reads never use the hints of elements, but handoff must still recognize the partial ones.
  return isElement ? 'partial' : 'load-bearing';
}
