/** Reads in a multi-node ring. Any node accepts any read and coordinates it itself (Dynamo 4.4). */

import {
  andThen,
  Deferred,
  type MaybePromise,
  noop,
  runWithCallbacks,
} from '../../base/maybe-promise.ts';
import { maxRegions } from '../../cluster/regions/table-core.ts';
import type { Record } from '../../model/causal/record.ts';
import { isSameSet } from '../../model/ring/preference-list.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import type { Element } from '../../storage/engine/element-keys.ts';
import { visibleOnceResolved } from '../../storage/records/provisional-metadata.ts';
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
  KeyValues,
  PlainReadOptions,
  QuorumOverrides,
  ReadOptions,
  ScanOptions,
} from '../operations/coordinator.ts';
import type { Quorum } from '../operations/quorum-policy.ts';
import { isQuorum } from '../ordered/election-core.ts';
import { countsOnlyOwners, isFenceable } from '../quorum/fencing.ts';
import { ownerRoutes } from '../quorum/routes.ts';
import { AtomicReads } from '../reads/atomic-reads.ts';
import type { DigestReads } from '../reads/digest-reads.ts';
import { confirmExpiries, hasExpired } from '../reads/expired-reads.ts';
import { countSiblings } from '../reads/read-values.ts';
import { withSloppyFallback } from '../reads/sloppy-read.ts';
import { flushRing } from '../replicator/ring-flush.ts';
import type { MasterSlots } from '../scans/master-slots.ts';
import { countRingKeys, randomKeyOfRing, scanRing } from '../scans/ring-scan.ts';
import type { ReplicationComponents } from './components.ts';

/** While a read waits for its locks, it tries again without them at this interval. */
const contendedRetryMs = 80;

export interface RingReaderOptions {
  /** True for reads that are part of an admitted command, which could deadlock in the throttle. */
  readonly isNested: boolean;
  /** Runs `emptyUpdate` as part of a read that was admitted already. */
  writeNothing(recordKey: RecordKey, r: number, strict: boolean | undefined): MaybePromise<unknown>;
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
    const strict = options?.strict;
    return this.#run(recordKey, () => {
      const deps = this.#deps;
      const read = andThen(this.#reads.read(recordKey, r, strict), (value) =>
        hasExpired(deps, value) ? this.#confirmExpiry(recordKey, r, strict, value) : value,
      );
      if (options?.sloppy !== true) return read;
      return withSloppyFallback(deps, recordKey, r, read, (record) =>
        visibleOnceResolved(record, deps.system.clock.wallMs()),
      );
    });
  }

  async #confirmExpiry(
    recordKey: RecordKey,
    r: number,
    strict: boolean | undefined,
    expired: VisibleValue | undefined,
  ): Promise<VisibleValue | undefined> {
    const [value] = await confirmExpiries<never>(this.#deps, [expired], {
      fence: () => this.#fence(recordKey, r, strict),
      readAgain: async () => [await this.#reads.read(recordKey, r, strict)],
    });
    return value;
  }

  #fence(
    recordKey: RecordKey,
    r: number,
    strict: boolean | undefined,
  ): PromiseLike<unknown> | undefined {
    const deps = this.#deps;
    if (!isFenceable(deps, recordKey.db, strict, r, undefined)) return undefined;
    if (!countsOnlyOwners(deps, recordKey, strict, r)) return undefined;
    const fenced = new Deferred<unknown>();
    fenced.resolveWith(() => this.#options.writeNothing(recordKey, r, strict));
    return fenced;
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
    return this.#run(recordKey, () => {
      const read = this.#reads.readRecord(recordKey, r, options?.strict);
      if (options?.sloppy !== true) return read;
      return withSloppyFallback(this.#deps, recordKey, r, read, (record) => record);
    });
  }

  isAvailableGroup(db: number, keys: readonly Buffer[], quorums: QuorumOverrides): boolean {
    const { ring } = this.#deps;
    let owners: readonly number[] | undefined;
    for (const key of keys) {
      for (const set of ring.ownerSets(ring.placement.slotOf(key))) {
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

  areFenced(db: number, keys: readonly Buffer[], quorums: QuorumOverrides): boolean {
    const { ring } = this.#deps;
    const defaults = this.quorum(db);
    const { r = defaults.r, w = defaults.w } = quorums;
    if (!isFenceable(this.#deps, db, false, r, w)) return false;
    const isUp = (member: number): boolean => ring.acceptsWrites(member);
    return keys.every((key) =>
      isQuorum(ring.ownerSets(ring.placement.slotOf(key)), isUp, Math.max(r, w)),
    );
  }

  readGroup(
    db: number,
    keys: readonly Buffer[],
    r: number | undefined,
    strict?: boolean,
  ): MaybePromise<AtomicReadResult> {
    const { counts, locator } = this.#deps;
    counts.reads += keys.length;
    const recordKeys = keys.map((key) => locator.locate(db, key));
    const needed = r ?? this.quorum(db).r;
    const read = (): MaybePromise<AtomicReadResult> => this.#atomicReads.read(recordKeys, needed);
    return andThen(read(), (values): MaybePromise<AtomicReadResult> => {
      if (typeof values === 'string' || !values.some((value) => hasExpired(this.#deps, value)))
        return values;
      return confirmExpiries<Exclude<AtomicReadResult, KeyValues>>(this.#deps, values, {
        fence: (at) => this.#fence(recordKeys[at] as RecordKey, needed, strict),
        readAgain: read,
      });
    });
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
    { prefix, scope }: ScanOptions = {},
  ): MaybePromise<KeyScanPage> {
    const from = Number(cursor);
    const slots = this.#masterSlots(db, scope);
    if (slots !== undefined) return slots.scan(this.#deps, from, count, prefix);
    return scanRing(this.#deps, { db, from, count, prefix });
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
    const { locator, ring, spareCopies } = this.#deps;
    const recordKey = locator.locate(db, key);
    spareCopies.expedite(ring.ownersOf(recordKey.slot));
    return countKeyReplicas(this.#deps, recordKey, w);
  }

  countSlotReplicas(slots: readonly number[], w: number): MaybePromise<readonly number[]> {
    this.#deps.spareCopies.expedite(this.#deps.ring.active);
    return countSlotReplicas(this.#deps, slots, w);
  }

  owners(db: number, key: Buffer): readonly string[] {
    const { ring, locator } = this.#deps;
    return ring.ownersOf(locator.locate(db, key).slot).map((member) => ring.nameOf(member));
  }

  /** Linked regions interleave their numbers (rule: unique stream IDs). */
  preferenceIndex(db: number, key: Buffer): number {
    const region = this.#deps.regions?.ownNumber();
    const index = this.#indexInRing(db, key);
    return region === undefined ? index : maxRegions * index + region;
  }

  #indexInRing(db: number, key: Buffer): number {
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
