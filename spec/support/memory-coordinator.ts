/**
 * A Map-backed coordinator for testing command handlers. It uses the real record logic but has no
 * disk, cache or queue. `asyncReplies` defers each result to a later tick, `lag` delays execution
 * as well, and `keyErrors` makes operations on a key fail.
 */

import { expect } from 'chai';
import { mapKey, ownedCopy } from '../../lib/base/bytes.ts';
import { andThen, Deferred, type MaybePromise } from '../../lib/base/maybe-promise.ts';
import type { AccessPath } from '../../lib/commands/metadata/command-metadata.ts';
import { HybridClock } from '../../lib/model/causal/hybrid-clock.ts';
import { emptyRecord, type Record } from '../../lib/model/causal/record.ts';
import type { Dot, VersionVector } from '../../lib/model/causal/version-vector.ts';
import { visibleSibling } from '../../lib/model/causal/visibility.ts';
import { partitionOf, slotOf } from '../../lib/model/ring/slots.ts';
import type { Update, VisibleValue } from '../../lib/model/strings/update.ts';
import {
  type Coordinator,
  type DatabaseCounts,
  type KeyExplanation,
  type KeyScanPage,
  type KeysCoordinator,
  maxScanPageKeys,
  type PutRequest,
  type ReadOptions,
  type UpdateResult,
  type WriteOptions,
} from '../../lib/replication/operations/coordinator.ts';
import type { Quorum } from '../../lib/replication/operations/quorum-policy.ts';
import {
  executePut,
  executeUpdate,
  isBlindSet,
} from '../../lib/replication/operations/update-core.ts';
import { scanCursorStep } from '../../lib/storage/engine/keys.ts';
import { noActors } from '../../lib/storage/records/actor-allocator.ts';
import type { StoredKey } from '../../lib/storage/replica/staged-record.ts';

export interface MemoryCoordinatorOptions {
  readonly wallMs: () => number;
  /** Replication factor to report. */
  readonly n?: number;
}

export class MemoryCoordinator implements Coordinator {
  asyncReplies = false;
  /** If set, each operation waits for the returned promise before it executes. */
  lag: ((path: AccessPath) => PromiseLike<void>) | undefined;
  /**
   * Per-key (latin1) overrides for the coordinating peer and for the number of replicas that hold
   * the key, which defaults to N.
   */
  readonly coordinators = new Map<string, string>();
  readonly held = new Map<string, number>();
  /** Maps a key (latin1) to the error with which operations on it fail. */
  readonly keyErrors = new Map<string, Error>();
  /** The options of every operation so far, so that tests can assert on R, W and the context. */
  readonly recordedOptions: {
    readonly r?: number | undefined;
    readonly w?: number | undefined;
    readonly context?: VersionVector | undefined;
  }[] = [];
  readonly #records = new Map<number, Map<string, Record>>();
  readonly #clock = new HybridClock(0);
  readonly #wallMs: () => number;
  readonly #n: number;
  #actor = 1;

  constructor({ wallMs, n = 1 }: MemoryCoordinatorOptions) {
    this.#wallMs = wallMs;
    this.#n = n;
  }

  quorum(): Quorum {
    const majority = Math.floor(this.#n / 2) + 1;
    return {
      n: this.#n,
      r: majority,
      w: majority,
      configuredW: majority,
      strict: false,
      sloppyIncrements: false,
      sloppyReads: false,
    };
  }

  read(db: number, key: Buffer, options?: ReadOptions): MaybePromise<VisibleValue | undefined> {
    return andThen(this.readRecord(db, key, options), (record) =>
      visibleSibling(record, this.#wallMs()),
    );
  }

  readString(...args: Parameters<Coordinator['read']>): ReturnType<Coordinator['read']> {
    return this.read(...args);
  }

  readRecord(db: number, key: Buffer, options: ReadOptions = {}): MaybePromise<Record> {
    this.recordedOptions.push(options);
    const ownedKey = ownedCopy(key);
    return this.#execute(ownedKey, 'read', () => this.#record(db, ownedKey));
  }

  update(
    db: number,
    key: Buffer,
    update: Update,
    options: WriteOptions = {},
  ): MaybePromise<UpdateResult> {
    this.recordedOptions.push(options);
    const owned = 'bytes' in update ? { ...update, bytes: ownedCopy(update.bytes) } : update;
    const limits = { maxStringBytes: 512 * 1024 * 1024, siblingLimit: 100 };
    const ownedKey = ownedCopy(key);
    return this.#execute(ownedKey, isBlindSet(update) ? 'overwrite' : 'change', () => {
      const decision = executeUpdate(this.#current(db, ownedKey), owned, limits, options.context);
      return this.#store(db, ownedKey, decision);
    });
  }

  put(db: number, key: Buffer, request: PutRequest): MaybePromise<VersionVector> {
    this.recordedOptions.push(request);
    const value = request.value && ownedCopy(request.value);
    const ownedKey = ownedCopy(key);
    return this.#execute(ownedKey, 'context', () => {
      const decision = executePut(this.#current(db, ownedKey), { ...request, value }, 100);
      return this.#store(db, ownedKey, decision).vv;
    });
  }

  /** Asserts that the caller requests no more keys per page than a busy ring can return in time. */
  scan(db: number, cursor: bigint, count: number): MaybePromise<KeyScanPage> {
    expect(count).to.be.at.most(maxScanPageKeys);
    const keys = this.#visibleKeys(db);
    const start = Number(cursor) / scanCursorStep;
    const end = start + count;
    const next = end < keys.length ? BigInt(end * scanCursorStep) : 0n;
    return this.#deliver(() => ({ cursor: next, keys: keys.slice(start, end) }));
  }

  randomKey(db: number): MaybePromise<Buffer | undefined> {
    return this.#deliver(() => this.#visibleKeys(db)[0]);
  }

  counts(db: number): MaybePromise<DatabaseCounts> {
    return this.#deliver(() => ({ keys: this.#visibleKeys(db).length, expires: 0 }));
  }

  flush(dbs: readonly number[]): MaybePromise<void> {
    for (const db of dbs) this.#records.delete(db);
    return this.#deliver(() => undefined);
  }

  coordinatorOf(_db: number, keys: readonly Buffer[]): KeysCoordinator {
    const [first, ...others] = new Set(keys.map((key) => this.coordinators.get(mapKey(key))));
    if (others.length > 0) return 'cross-shard';
    return first === undefined ? 'here' : { peer: first };
  }

  countReplicas(_db: number, key: Buffer): MaybePromise<number> {
    return this.#execute(key, 'read', () => this.held.get(mapKey(key)) ?? this.#n);
  }

  countSlotReplicas(slots: readonly number[]): readonly number[] {
    const counts = new Map(
      [...this.held].map(([key, count]) => [slotOf(Buffer.from(key, 'latin1')), count]),
    );
    return slots.map((slot) => counts.get(slot) ?? this.#n);
  }

  preferenceIndex(): number {
    return 0;
  }

  owners(): readonly string[] {
    return ['n1'];
  }

  explain(db: number, key: Buffer): MaybePromise<KeyExplanation> {
    const slot = slotOf(key);
    const siblings = this.#record(db, key).siblings.length;
    const owner = { node: 'n1', state: 'up', version: undefined, siblings } as const;
    const hint = { holder: 'n2', target: 'n3', kind: 'courtesy' } as const;
    return { slot, partition: partitionOf(slot, 1024), layout: 1, owners: [owner], hints: [hint] };
  }

  /** Returns the current state of a key for use in a transaction. */
  open(db: number, key: Buffer): StoredKey {
    const error = this.keyErrors.get(mapKey(key));
    if (error !== undefined && !isUncertain(error)) throw error;
    return this.#current(db, key);
  }

  /** Stores the records atomically. */
  storeAll(
    records: readonly { readonly db: number; readonly key: Buffer; readonly record: Record }[],
  ) {
    for (const { key } of records) {
      const error = this.keyErrors.get(mapKey(key));
      if (error !== undefined) throw error;
    }
    for (const { db, key, record } of records) {
      const siblings = record.siblings.map((one) => ({ ...one, bytes: ownedCopy(one.bytes) }));
      this.#store(db, ownedCopy(key), { record: { vv: record.vv, siblings }, result: undefined });
    }
  }

  committed(): MaybePromise<void> {
    return this.#deliver(() => undefined);
  }

  #record(db: number, key: Buffer): Record {
    return this.#records.get(db)?.get(mapKey(key)) ?? emptyRecord;
  }

  #current(db: number, key: Buffer): StoredKey {
    const nowMs = this.#wallMs();
    const record = this.#record(db, key);
    // Use a new actor for each write, so that a context covers exactly the writes its client saw.
    const issue = (): Dot => {
      this.#actor += 1;
      return { actor: this.#actor, timestamp: this.#clock.tick(nowMs) };
    };
    const held = { record, vv: record.vv, elements: [], nowMs };
    return { ...held, localActors: noActors, issue, issueFor: issue };
  }

  #store<T>(db: number, key: Buffer, decision: { record?: Record; result: T }): T {
    if (decision.record !== undefined) {
      const records = this.#records.get(db) ?? new Map<string, Record>();
      records.set(mapKey(key), decision.record);
      this.#records.set(db, records);
    }
    return decision.result;
  }

  #visibleKeys(db: number): Buffer[] {
    return [...(this.#records.get(db) ?? [])]
      .filter(([, record]) => visibleSibling(record, this.#wallMs()) !== undefined)
      .map(([text]) => Buffer.from(text, 'latin1'))
      .sort(Buffer.compare);
  }

  #execute<T>(key: Buffer, path: AccessPath, run: () => T): MaybePromise<T> {
    const error = this.keyErrors.get(mapKey(key));
    const runOrFail = () => {
      if (error !== undefined) throw error;
      return run();
    };
    return this.lag === undefined
      ? this.#deliver(runOrFail)
      : Promise.resolve(this.lag(path)).then(runOrFail);
  }

  /**
   * Executes `run` immediately. With `asyncReplies`, the result is delayed as if by a disk write.
   */
  #deliver<T>(run: () => T): MaybePromise<T> {
    if (!this.asyncReplies) return run();
    const answer = new Deferred<T>();
    try {
      const value = run();
      setImmediate(() => answer.resolve(value));
    } catch (error) {
      setImmediate(() => answer.reject(error));
    }
    return answer;
  }
}

/**
 * True for UNCERTAIN errors. The write may have been applied, so these are raised at commit rather
 * than when the key is opened.
 */
function isUncertain({ message }: Error): boolean {
  return message.startsWith('UNCERTAIN');
}
