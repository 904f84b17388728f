/**
 * Makes room while this node's data exceeds `maxmemory` (rule: eviction). The elements of dead
 * collections go first. Each eviction after that is an ordinary replicated delete, so all owners lose
 * the key and none can bring it back.
 */

import { fromMapKeyPooled } from '../../base/bytes.ts';
import { RedisError, StoreError } from '../../base/errors.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import { Worker } from '../../base/runtime/worker.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import {
  expiringKeysCounter,
  liveBytesCounter,
  liveKeysCounter,
} from '../../storage/records/counters.ts';
import { parseRecordKey, type RecordKey } from '../../storage/records/record-key.ts';
import type { Sweeper } from '../../storage/replica/sweeper.ts';
import type { Candidate } from './candidates.ts';
import { KeySampler, type KeySamplerDeps } from './key-sampler.ts';
import type { EvictionSettings } from './policy.ts';
import { UnownedBytes } from './unowned-bytes.ts';
import { VictimSelector } from './victim-selector.ts';

/** A batch may evict down to this share of the limit. */
const targetShare = 0.99;
/** A frequency takes long to rebuild, so evicting the wrong key costs more than under LRU. */
const lfuSampleFactor = 3;
/**
 * A sweep examines next the keys that it has not seen for longest. They include twice as many good
 * victims as a random sample, so half as many samples give the same accuracy.
 */
const sweepSampleFactor = 1 / 2;
/** The pause after a batch that made no room. */
const retryMs = 200;

export interface EvictorDeps extends KeySamplerDeps {
  readonly sweeper: Sweeper;
  readonly ring: RingView;
  settings(): EvictionSettings;
  /** Keys with lower scores are evicted first. */
  scoreOf(candidate: Candidate, nowMs: number): number;
  /** Called after each batch. */
  onProgress(): void;
}

export class Evictor {
  readonly #worker: Worker;
  /**
   * Deletes the key; with `onlyWithTtl`, only if it still has a TTL. Resolves with true if the key
   * was deleted. Otherwise this node's copy may be stale, so it is repaired from the other owners.
   */
  evict: (recordKey: RecordKey, onlyWithTtl: boolean) => Promise<boolean> = async () => false;
  /** The number of keys that this node has evicted since startup or CONFIG RESETSTAT. */
  evictedKeys = 0;
  readonly #deps: EvictorDeps;
  readonly #unowned: UnownedBytes;
  #sampler: KeySampler | undefined;
  #selector: VictimSelector;

  constructor(deps: EvictorDeps) {
    this.#deps = deps;
    // The first step runs later, because it calls back into the code that has woken the worker.
    this.#worker = new Worker(deps.system, 'eviction', () =>
      Promise.resolve().then(() => this.#run()),
    );
    this.#unowned = new UnownedBytes(deps.ring, deps.replica);
    this.#selector = new VictimSelector(deps.system.random);
    deps.replica.onWrite((recordKey, _previous, row, addedBytes) => {
      if (!recordKey.isElement) this.#sampler?.onWrite(recordKey, row);
      if (recordKey.db < deps.databases()) this.#unowned.add(recordKey.slot, addedBytes);
    });
  }

  /** The size of the keys, values and metadata that this node owns. */
  get usedBytes(): number {
    return Math.max(this.#sum(liveBytesCounter) - this.#unowned.total, 0);
  }

  get keys(): number {
    return this.#sum(liveKeysCounter);
  }

  #sum(counterOf: (db: number) => number): number {
    const { store, databases } = this.#deps;
    let sum = 0;
    for (let db = databases() - 1; db >= 0; db -= 1) sum += store.counter(counterOf(db));
    return Math.max(sum, 0);
  }

  /** True if the policy allows evicting some of the keys. */
  get hasCandidates(): boolean {
    const { order, isVolatile } = this.#deps.settings();
    return order !== undefined && this.#sum(isVolatile ? expiringKeysCounter : liveKeysCounter) > 0;
  }

  /** Discards what earlier samples have shown. Call when the policy changes. */
  reset(): void {
    const { order, isVolatile } = this.#deps.settings();
    this.#sampler = order === undefined ? undefined : new KeySampler(this.#deps, isVolatile);
    this.#selector = new VictimSelector(this.#deps.system.random);
  }

  /** Starts making room, unless that is in progress already. */
  wake(): void {
    if (!this.#worker.isRunning && this.#hasWork()) this.#worker.wake();
  }

  #hasWork(): boolean {
    return this.#deps.sweeper.deadElements.hasBacklog || this.#mustEvict();
  }

  stop(): Promise<void> {
    return this.#worker.stop();
  }

  #mustEvict(): boolean {
    return this.#isOverLimit() && this.hasCandidates;
  }

  #isOverLimit(): boolean {
    const { limitBytes } = this.#deps.settings();
    return limitBytes > 0 && !this.#worker.isStopped && this.usedBytes > limitBytes;
  }

  /** The elements of a dead collection count as data until the sweeper has dealt with their rows. */
  async #run(): Promise<void> {
    const { system, sweeper, onProgress } = this.#deps;
    for (;;) {
      if (sweeper.deadElements.hasBacklog)
        await sweeper.releaseDeadElements(() => this.#worker.isStopped);
      onProgress();
      const bulkStep = this.#isOverLimit() ? sweeper.deadElements.hurryBulkCleanup() : undefined;
      if (bulkStep !== undefined) await bulkStep;
      else if (!this.#mustEvict()) return;
      else if (!(await this.#evictBatch())) await sleepFor(system.timers, retryMs);
    }
  }

  /** Returns false if it made no room. */
  async #evictBatch(): Promise<boolean> {
    const { system, store, ring, settings } = this.#deps;
    if (this.#sampler?.isOutdated !== false) this.reset();
    const sampler = this.#sampler;
    if (sampler === undefined) return false;
    try {
      const sample = await sampler.sample();
      // A failed write may have hidden keys from the sampler.
      if (sample.length === 0 && sampler.knowsAll) this.reset();
      const victims = await this.#choose(sample.filter(({ slot }) => ring.isOwner(slot)));
      if (!this.#mustEvict() || sampler !== this.#sampler) return sample.length > 0;
      const { isVolatile } = settings();
      const results = await Promise.all(victims.map((one) => this.#evictOne(one, isVolatile)));
      await store.readable();
      return results.includes(true);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      system.log.debug('eviction postponed', { reason: error.message });
      return false;
    }
  }

  /** Returns the worst keys of the sample, and no more than are needed. */
  async #choose(sample: readonly Candidate[]): Promise<readonly Candidate[]> {
    const { system, settings, scoreOf } = this.#deps;
    const nowMs = system.clock.wallMs();
    const { keys, usedBytes } = this;
    const scored = sample.map((candidate) => ({
      candidate,
      bytes: candidate.isCollection ? usedBytes / keys : candidate.bytes,
      score: scoreOf(candidate, nowMs),
    }));
    const { samples, order, limitBytes } = settings();
    const strictness =
      (order === 'lfu' ? lfuSampleFactor : 1) *
      (this.#sampler?.keepsSweeping ? sweepSampleFactor : 1);
    const excessBytes = usedBytes - limitBytes * targetShare;
    const goal = { bytes: excessBytes, samples: Math.ceil(samples * strictness), keys };
    const chosen = this.#selector.select(scored, goal).map(({ candidate }) => candidate);
    // The selection assumed collections of average size. Measure them, and keep only as many victims
    // as the goal needs. No victim follows the last one, so its size cannot change the result.
    const sizes = await Promise.all(chosen.slice(0, -1).map((one) => this.#measure(one)));
    let bytes = 0;
    const last = sizes.findIndex((size) => {
      bytes += size;
      return bytes >= goal.bytes;
    });
    return last < 0 ? chosen : chosen.slice(0, last + 1);
  }

  async #measure(candidate: Candidate): Promise<number> {
    if (!candidate.isCollection) return candidate.bytes;
    const { deadElements } = this.#deps.sweeper;
    return candidate.bytes + (await deadElements.prepareDeletion(recordKeyOf(candidate)));
  }

  async #evictOne(candidate: Candidate, onlyWithTtl: boolean): Promise<boolean> {
    const recordKey = recordKeyOf(candidate);
    try {
      if (await this.evict(recordKey, onlyWithTtl)) {
        this.evictedKeys += 1;
        return true;
      }
      // If another owner has evicted the key, that has made room here too.
      const isGone = (await this.#deps.replica.readVisible(recordKey)) === undefined;
      if (isGone) this.#sampler?.forget(candidate.name);
      return isGone;
    } catch (error) {
      if (error instanceof RedisError || error instanceof StoreError) return false;
      throw error;
    }
  }
}

function recordKeyOf({ name }: Candidate): RecordKey {
  return parseRecordKey(fromMapKeyPooled(name));
}
