/** Reads on a single-node ring, where N = R = W = 1. */

import { notLoaded } from '../../base/errors.ts';
import { andThen, type MaybePromise, noop } from '../../base/maybe-promise.ts';
import { hasSegments, type Record } from '../../model/causal/record.ts';
import { partitionOf } from '../../model/ring/slots.ts';
import { findGeneration, SegmentReader } from '../../model/strings/segments.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import { type Element, elementKinds } from '../../storage/engine/element-keys.ts';
import { expiringKeysCounter, liveKeysCounter } from '../../storage/records/counters.ts';
import { storedCollectionKind } from '../../storage/records/meta-row.ts';
import type { KeyLocator, RecordKey } from '../../storage/records/record-key.ts';
import type { RecordStore } from '../../storage/replica/record-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { KeyScanner } from '../../storage/replica/scanner.ts';
import type { OpenStagedRecord, StagedRecord } from '../../storage/replica/staged-record.ts';
import type {
  DatabaseCounts,
  KeyExplanation,
  KeyScanPage,
  KeysCoordinator,
  KeyspaceReader,
  PlainReadOptions,
  ScanOptions,
} from '../operations/coordinator.ts';
import type { OperationCounts } from '../operations/operation-counts.ts';
import type { Quorum } from '../operations/quorum-policy.ts';
import { readReplicaVersion } from '../operations/replica-version.ts';
import { damagedStringError } from '../transactions/segmented-strings.ts';

export interface SingleNodeReaderOptions {
  readonly nodeName: () => string;
  /** The version of the layout. */
  readonly layout: () => number;
  readonly quorum: (db: number) => Quorum;
  readonly partitions: number;
  readonly records: Pick<RecordStore, 'load'>;
  /** The time against which expiry is checked. */
  readonly nowMs: () => number;
  readonly locator: KeyLocator;
  /** A keyed hash for record versions; see `ReplicationComponents`. */
  readonly mac: (bytes: Buffer) => Buffer;
  /** Reads one of the record counters maintained by storage/engine/store.ts. */
  readonly counter: (index: number) => number;
  /**
   * Resolves once all executed writes are visible in storage. A client may pipeline a script that
   * scans the keyspace after writes that are not acknowledged yet.
   */
  readonly readable: () => MaybePromise<void>;
}

export class SingleNodeReader implements KeyspaceReader {
  readonly #replica: Replica;
  readonly #scanner: KeyScanner;
  readonly #counts: OperationCounts;
  readonly #locator: KeyLocator;
  readonly #options: SingleNodeReaderOptions;

  constructor(
    replica: Replica,
    scanner: KeyScanner,
    counts: OperationCounts,
    options: SingleNodeReaderOptions,
  ) {
    this.#replica = replica;
    this.#scanner = scanner;
    this.#counts = counts;
    this.#locator = options.locator;
    this.#options = options;
  }

  quorum(db: number): Quorum {
    return this.#options.quorum(db);
  }

  read(
    db: number,
    key: Buffer,
    options?: PlainReadOptions,
  ): MaybePromise<VisibleValue | undefined> {
    this.#counts.reads += 1;
    const row = this.#replica.cached(this.#locator.hashOf(key), db, key);
    if (row !== undefined) return this.#replica.valueReader.visibleIn(db, row, options?.borrows);
    return this.#replica.readVisible(this.#locator.locate(db, key));
  }

  /** True if the key's latest record is in memory, and is not that of a string in segments. */
  isKnownWhole(db: number, key: Buffer): boolean {
    const row = this.#replica.rows.peekLatest(this.#locator.locate(db, key));
    if (row === undefined) return false;
    return row.length === 0 || storedCollectionKind(row) !== elementKinds.string;
  }

  /** Like `read`, but joins the segments of a string. The caller must hold the key's lock. */
  readWhole(db: number, key: Buffer): MaybePromise<VisibleValue | undefined> {
    return andThen(this.read(db, key), (value) =>
      value !== undefined && hasSegments(value)
        ? this.#joinSegments(this.#locator.locate(db, key), value.expireAtMs)
        : value,
    );
  }

  async #joinSegments(recordKey: RecordKey, expireAtMs: number): Promise<VisibleValue | undefined> {
    const { readable, records, nowMs } = this.#options;
    await readable();
    const join = (open: OpenStagedRecord): VisibleValue | undefined => {
      const { collection } = open(recordKey) as StagedRecord;
      if (collection.corruptRows.length > 0) throw damagedStringError();
      const elements = collection.of(elementKinds.string);
      const generation = findGeneration(elements);
      const segments = generation && new SegmentReader(elements, generation, noop);
      return segments && { bytes: segments.read(0, segments.length), expireAtMs };
    };
    try {
      return await records.load([recordKey], nowMs(), join);
    } catch (error) {
      if (error !== notLoaded) throw error;
      return this.#joinSegments(recordKey, expireAtMs);
    }
  }

  readRecord(db: number, key: Buffer): MaybePromise<Record | undefined> {
    this.#counts.reads += 1;
    return this.#replica.readRecord(this.#locator.locate(db, key));
  }

  async scan(
    db: number,
    cursor: bigint,
    count: number,
    options?: ScanOptions,
  ): Promise<KeyScanPage> {
    await this.#options.readable();
    const page = await this.#scanner.page(db, Number(cursor), count, options?.prefix);
    return { cursor: BigInt(page.next ?? 0), keys: page.keys };
  }

  randomKey(db: number): MaybePromise<Buffer | undefined> {
    return andThen(this.#options.readable(), () => this.#scanner.randomKey(db));
  }

  counts(db: number): MaybePromise<DatabaseCounts> {
    const { counter, readable } = this.#options;
    return andThen(readable(), () => ({
      keys: counter(liveKeysCounter(db)),
      expires: counter(expiringKeysCounter(db)),
    }));
  }

  flush(dbs: readonly number[]): MaybePromise<void> {
    return this.#replica.flush(dbs);
  }

  coordinatorOf(): KeysCoordinator {
    return 'here';
  }

  countReplicas(): number {
    return 1;
  }

  countSlotReplicas(slots: readonly number[]): readonly number[] {
    return slots.map(() => 1);
  }

  owners(): readonly string[] {
    return [this.#options.nodeName()];
  }

  preferenceIndex(): number {
    return 0;
  }

  explain(db: number, key: Buffer, element?: Element): MaybePromise<KeyExplanation> {
    const recordKey = this.#locator.locateIn(db, key, element);
    return andThen(
      readReplicaVersion(this.#replica, this.#options.mac, recordKey),
      (replicaVersion) => ({
        slot: recordKey.slot,
        partition: partitionOf(recordKey.slot, this.#options.partitions),
        layout: this.#options.layout(),
        owners: [{ node: this.#options.nodeName(), state: 'up', ...replicaVersion }],
        hints: [],
      }),
    );
  }
}
