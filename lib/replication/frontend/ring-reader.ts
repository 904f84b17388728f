/** Reads in a multi-node ring. Any node accepts any read and coordinates it itself (Dynamo 4.4). */

import {
  andThen,
  type Deferred,
  type MaybePromise,
  noop,
  runWithCallbacks,
} from '../../base/maybe-promise.ts';
import type { Record } from '../../model/causal/record.ts';
import { isSameSet } from '../../model/ring/preference-list.ts';
import { slotOf } from '../../model/ring/slots.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import type { Element } from '../../storage/engine/element-keys.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import { clusterDatabase } from '../../storage/replica/rows/slot-counts.ts';
import { explainKey } from '../inspection/explain.ts';
import { countKeyReplicas } from '../inspection/key-replica-count.ts';
import { countSlotReplicas } from '../inspection/slot-replica-count.ts';
import type {
  AtomicReadResult,
  DatabaseCounts,
  GroupReader,
  KeyExplanation,
  KeyScanPage,
  KeysCoordinator,
  KeyspaceReader,
  KeyspaceScope,
  PlainReadOptions,
  QuorumOverrides,
  ReadOptions,
} from '../operations/coordinator.ts';
import type { Quorum } from '../operations/quorum-policy.ts';
import { usesOrderedCommit } from '../operations/quorum-policy.ts';
import { ownerRoutes } from '../quorum/routes.ts';
import { AtomicReads } from '../reads/atomic-reads.ts';
import { countSiblings, type DigestReads } from '../reads/digest-reads.ts';
import { emptyUpdate, readStrictly } from '../reads/strict-read.ts';
import { flushRing } from '../replicator/ring-flush.ts';
import type { MasterSlots } from '../scans/master-slots.ts';
import { countRingKeys, randomKeyOfRing, scanRing } from '../scans/ring-scan.ts';
import type { ReplicationComponents } from './components.ts';

/** While a read waits for its locks, it tries again without them at this interval. */
const contendedRetryMs = 80;

export interface RingReaderOptions {
  /** True for reads that are part of an admitted command, which could deadlock in the throttle. */
  readonly isNested: boolean;
  /** Runs a strict write as part of a read that was admitted already. */
  update(recordKey: RecordKey, update: Update): MaybePromise<unknown>;
  /**
   * In Redis Cluster mode, restricts scans and counts to this node's slots. Otherwise they cover
   * the ring.
   */
  readonly masterSlots?: MasterSlots | undefined;
}

export class RingReader implements KeyspaceReader, GroupReader {
  readonly #deps: ReplicationComponents;
  readonly #options: RingReaderOptions;
  readonly #reads: DigestReads;
  readonly #atomicReads: AtomicReads;

  constructor(deps: ReplicationComponents, reads: DigestReads, options: RingReaderOptions) {
    this.#deps = deps;
    this.#reads = reads;
    this.#atomicReads = new AtomicReads(deps, reads, (key, start) => this.#run(key, start));
    this.#options = options;
  }

  quorum(db: number): Quorum {
    return this.#deps.settings().quorum(db);
  }

  read(
    db: number,
    key: Buffer,
    options?: PlainReadOptions,
  ): MaybePromise<VisibleValue | undefined> {
    const { counts, locator } = this.#deps;
    counts.reads += 1;
    const recordKey = locator.locate(db, key);
    const r = options?.r ?? this.quorum(db).r;
    if (usesOrderedCommit(this.#deps, db, options?.strict, r))
      return this.#readStrictly(recordKey, r);
    return this.#run(recordKey, () => this.#reads.read(recordKey, r, options?.strict));
  }

  #readStrictly(recordKey: RecordKey, r: number): MaybePromise<VisibleValue | undefined> {
    return this.#run(recordKey, () =>
      readStrictly(
        this.#deps,
        () => this.#reads.readRecord(recordKey, r, true),
        () => this.#options.update(recordKey, emptyUpdate),
      ),
    );
  }

  readRecord(db: number, key: Buffer, options?: ReadOptions): MaybePromise<Record | undefined> {
    return andThen(this.#readRecord(db, key, options), (record) => {
      if (record !== undefined) countSiblings(this.#deps, record);
      return record;
    });
  }

  #readRecord(db: number, key: Buffer, options?: ReadOptions): MaybePromise<Record | undefined> {
    const { counts, locator, ring, replica } = this.#deps;
    counts.reads += 1;
    const recordKey = locator.locate(db, key);
    if (options?.local === true) {
      return ring.isOwner(recordKey.slot) ? replica.readRecord(recordKey) : undefined;
    }
    const r = options?.r ?? this.quorum(db).r;
    return this.#run(recordKey, () => this.#reads.readRecord(recordKey, r, options?.strict));
  }

  isAvailableGroup(db: number, keys: readonly Buffer[], quorums: QuorumOverrides): boolean {
    const { ring } = this.#deps;
    let owners: readonly number[] | undefined;
    for (const key of keys) {
      for (const set of ring.ownerSets(slotOf(key))) {
        owners ??= set;
        if (set !== owners && !isSameSet(set, owners)) return false;
      }
      // If all members are owners, the ring has only one group.
      if (ring.layouts.length === 1 && owners?.length === ring.active.length) break;
    }
    if (owners === undefined) return false;
    const defaults = this.quorum(db);
    const { r = defaults.r, w = defaults.w } = quorums;
    return 2 * Math.min(r, w) > owners.length && ring.countWritable(owners) >= Math.max(r, w);
  }

  readGroup(
    db: number,
    keys: readonly Buffer[],
    r: number | undefined,
    strict?: boolean,
  ): MaybePromise<AtomicReadResult> {
    const { counts, locator } = this.#deps;
    // Only a transaction sees the open proposals of all the keys.
    if (usesOrderedCommit(this.#deps, db, strict, r)) return 'contended';
    counts.reads += keys.length;
    const recordKeys = keys.map((key) => locator.locate(db, key));
    return this.#atomicReads.read(recordKeys, r ?? this.quorum(db).r);
  }

  raceGroupRead<T>(
    db: number,
    keys: readonly Buffer[],
    r: number | undefined,
    strict: boolean | undefined,
    locked: Deferred<AtomicReadResult | T>,
  ): Deferred<AtomicReadResult | T> {
    const { timers } = this.#deps.system;
    const onResult = (result: AtomicReadResult): void => {
      if (result === 'contended') timers.after(contendedRetryMs, retry);
      else locked.resolve(result);
    };
    const retry = (): void => {
      if (locked.pending)
        runWithCallbacks(() => this.readGroup(db, keys, r, strict), onResult, noop);
    };
    timers.after(contendedRetryMs, retry);
    return locked;
  }

  #run<T>({ slot }: RecordKey, start: () => MaybePromise<T>): MaybePromise<T> {
    return this.#options.isNested ? start() : this.#deps.throttle.run(slot, start);
  }

  scan(
    db: number,
    cursor: bigint,
    count: number,
    scope?: KeyspaceScope,
  ): MaybePromise<KeyScanPage> {
    const from = Number(cursor);
    const slots = this.#masterSlots(db, scope);
    if (slots !== undefined) return slots.scan(this.#deps, from, count);
    return scanRing(this.#deps, { db, from, count });
  }

  randomKey(db: number): MaybePromise<Buffer | undefined> {
    return this.#masterSlots(db)?.randomKey(this.#deps) ?? randomKeyOfRing(this.#deps, db);
  }

  counts(db: number, scope?: KeyspaceScope): MaybePromise<DatabaseCounts> {
    return this.#masterSlots(db, scope)?.count(this.#deps) ?? countRingKeys(this.#deps, db);
  }

  /**
   * Only the cluster database is restricted by slot. Functions are stored in a separate database,
   * which every node needs in full.
   */
  #masterSlots(db: number, scope: KeyspaceScope = 'own slots'): MasterSlots | undefined {
    const isRestricted = db === clusterDatabase && scope === 'own slots';
    return isRestricted ? this.#options.masterSlots : undefined;
  }

  flush(dbs: readonly number[]): MaybePromise<void> {
    return flushRing(this.#deps, dbs);
  }

  coordinatorOf(db: number, keys: readonly Buffer[]): KeysCoordinator {
    const { ring, locator } = this.#deps;
    const coordinators = new Set(
      keys.map((key) => ownerRoutes(this.#deps, locator.locate(db, key))[0] ?? ring.self),
    );
    const [first] = coordinators;
    if (coordinators.size > 1) return 'cross-shard';
    return first === undefined || first === ring.self ? 'here' : { peer: ring.idOf(first) };
  }

  countReplicas(db: number, key: Buffer, w: number): MaybePromise<number> {
    return countKeyReplicas(this.#deps, this.#deps.locator.locate(db, key), w);
  }

  countSlotReplicas(slots: readonly number[], w: number): MaybePromise<readonly number[]> {
    return countSlotReplicas(this.#deps, slots, w);
  }

  owners(db: number, key: Buffer): readonly string[] {
    const { ring, locator } = this.#deps;
    return ring.ownersOf(locator.locate(db, key).slot).map((member) => ring.nameOf(member));
  }

  preferenceIndex(db: number, key: Buffer): number {
    const { ring, locator } = this.#deps;
    const owners = ring.coordinatorsOf(locator.locate(db, key).slot);
    const index = owners.indexOf(ring.self);
    if (index >= 0) return index;
    // Unlike the fallback order, this one does not shift when a layout change starts.
    const others = ring.active.filter((member) => !owners.includes(member));
    const rank = others.indexOf(ring.self);
    return owners.length + (rank < 0 ? others.length : rank);
  }

  explain(db: number, key: Buffer, element?: Element): MaybePromise<KeyExplanation> {
    return explainKey(this.#deps, this.#deps.locator.locateIn(db, key, element));
  }
}
