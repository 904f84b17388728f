/**
 * Test harness for one node's replica on a simulated disk, with support for crashes and restarts.
 */

import type { MaybePromise } from '../../../lib/base/maybe-promise.ts';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { HybridClock } from '../../../lib/model/causal/hybrid-clock.ts';
import { plainSibling, putCoveringAll, type Record } from '../../../lib/model/causal/record.ts';
import { MerkleTrees } from '../../../lib/replication/antientropy/merkle-trees.ts';
import { readNodeMetadata } from '../../../lib/storage/engine/node-metadata.ts';
import { Store } from '../../../lib/storage/engine/store.ts';
import type { CurrentRecord } from '../../../lib/storage/records/current-record.ts';
import { FlushTimestamps, flushMetaName } from '../../../lib/storage/records/flush-timestamps.ts';
import { KeyLocator, type RecordKey } from '../../../lib/storage/records/record-key.ts';
import { CollectionDiscovery } from '../../../lib/storage/replica/collections/collection-discovery.ts';
import { HintStore } from '../../../lib/storage/replica/hint-store.ts';
import type { StagedRow } from '../../../lib/storage/replica/record-store.ts';
import { startRecount } from '../../../lib/storage/replica/recount.ts';
import { type MutationResult, Replica } from '../../../lib/storage/replica/replica.ts';
import { KeyBloomFilter } from '../../../lib/storage/replica/rows/key-filter.ts';
import { SlotCounts } from '../../../lib/storage/replica/rows/slot-counts.ts';
import { KeyScanner } from '../../../lib/storage/replica/scanner.ts';
import { SimStorage } from '../../sim/sim-storage.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { silentLog } from '../../support/logs.ts';

const databases = 3;
const ringKey = Buffer.alloc(32, 7);
const locator = new KeyLocator(ringKey);

export function recordKeyOf(name: string, db = 0): RecordKey {
  return locator.locate(db, Buffer.from(name));
}

/** Returns a node ID to use as a hint target. */
export function nodeId(digit: number): Buffer {
  return Buffer.alloc(20, digit);
}

/** Returns a mutation that performs an unconditional SET. */
export function setMutation(
  text: string,
  expireAtMs = 0,
): (current: CurrentRecord) => MutationResult<Record> {
  return (current) => {
    const dot = current.issue(current.vv);
    const sibling = plainSibling(dot, Buffer.from(text), expireAtMs);
    const record = putCoveringAll(current, sibling);
    return { record, result: record };
  };
}

export class ReplicaHarness {
  readonly time: VirtualTime;
  readonly disk: SimStorage;
  /** Throttled background work awaits this before each time slice. Tests may replace it. */
  slice = (): Promise<void> => Promise.resolve();
  quotaBytes = Number.POSITIVE_INFINITY;
  /** The warnings logged so far, as message and fields. */
  readonly warnings: (readonly [string, object | undefined])[] = [];
  #generation = 0;
  #components: {
    readonly store: Store;
    readonly clock: HybridClock;
    readonly replica: Replica;
    readonly hints: HintStore;
    readonly scanner: KeyScanner;
    readonly slotCounts: SlotCounts;
    readonly trees: MerkleTrees;
  };

  private constructor(time: VirtualTime) {
    this.time = time;
    this.disk = new SimStorage(this.time.timers(), this.time.random);
    this.#components = this.#createProcess();
  }

  /** Creates and opens a replica. Pass `time` to share a clock with other nodes. */
  static async started(seed: number, time = new VirtualTime(seed)): Promise<ReplicaHarness> {
    const harness = new ReplicaHarness(time);
    await harness.#open();
    return harness;
  }

  get store(): Store {
    return this.#components.store;
  }

  get clock(): HybridClock {
    return this.#components.clock;
  }

  get replica(): Replica {
    return this.#components.replica;
  }

  get hints(): HintStore {
    return this.#components.hints;
  }

  get scanner(): KeyScanner {
    return this.#components.scanner;
  }

  get slotCounts(): SlotCounts {
    return this.#components.slotCounts;
  }

  get trees(): MerkleTrees {
    return this.#components.trees;
  }

  get hintCounters(): readonly number[] {
    const { pending, loadBearing, bytes } = this.hints;
    return [pending, loadBearing, bytes];
  }

  run<T>(work: MaybePromise<T>): Promise<T> {
    return this.time.run(work);
  }

  /** Writes staged rows and waits for their commit. */
  write(rows: readonly StagedRow[]): Promise<void> {
    const committed = new Deferred<void>();
    this.replica.staging.write(rows, committed);
    return this.run(committed);
  }

  async crash(kind: 'process' | 'power' = 'process'): Promise<void> {
    this.#generation += 1;
    this.disk.crash(kind);
    this.#components = this.#createProcess();
    await this.#open();
  }

  /** Advances time until storage accepts writes again. */
  async awaitFenceLifted(): Promise<void> {
    while (this.store.state === 'fenced') await this.time.advance(100);
  }

  async end(): Promise<void> {
    await this.run(this.replica.stop());
    await this.run(this.store.close());
  }

  #createProcess() {
    const generation = this.#generation;
    const warning = (message: string, fields?: object): number =>
      this.warnings.push([message, fields]);
    const log = { ...silentLog, warning };
    const system = { ...this.time.system(() => generation === this.#generation), log };
    const clock = new HybridClock(0);
    const filter = new KeyBloomFilter();
    const slotCounts = new SlotCounts();
    const trees = new MerkleTrees();
    trees.init(ringKey, true);
    const discovery = new CollectionDiscovery();
    const recountDeps = { filter, observer: trees, slotCounts, discovery, isReady: undefined };
    const store: Store = new Store(this.disk, system, {
      appendfsync: 'always',
      ballastBytes: 1000,
      lastTimestamp: () => clock.last,
      background: { slice: () => Promise.resolve() },
      startRecount: (snapshot) => startRecount(snapshot, { ...recountDeps, store }),
      onFence: () => replica.rollBack(),
      onReopened: () => replica.reopened(),
    });
    const replica = new Replica(store, system, clock, {
      databases,
      cacheBytes: 2 ** 20,
      background: { yieldTo: () => undefined, slice: () => this.slice() },
      filter,
      observer: trees,
      slotCounts,
      discovery,
      isOnlyDataHolder: () => false,
    });
    const hintQuotaBytes = (): number => this.quotaBytes;
    const hints = new HintStore(replica, store, system, { hintQuotaBytes });
    const scanner = new KeyScanner(replica, store, system);
    return { store, clock, replica, hints, scanner, slotCounts, trees };
  }

  async #open(): Promise<void> {
    const { store, clock, replica, hints } = this.#components;
    const { ceiling } = await this.run(store.open());
    clock.advanceTo(ceiling);
    const bytes = await this.run(readNodeMetadata(store, flushMetaName));
    replica.restoreFlushed(bytes ? FlushTimestamps.decode(bytes) : FlushTimestamps.none(databases));
    await this.run(replica.start());
    hints.start();
  }
}
