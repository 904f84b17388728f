/**
 * Deletes keys while this node's data exceeds `maxmemory` (rule: eviction). Each eviction is an
 * ordinary replicated delete, so all owners lose the key and none can bring it back.
 */

import { RedisError, StoreError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { slotCount } from '../../model/ring/slots.ts';
import { slotRange } from '../../storage/engine/keys.ts';
import type { Store } from '../../storage/engine/store.ts';
import {
  expiringKeysCounter,
  liveBytesCounter,
  liveKeysCounter,
} from '../../storage/records/counters.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { Sweeper } from '../../storage/replica/sweeper.ts';
import { type Candidate, KeySampler } from './key-sampler.ts';
import type { EvictionSettings } from './policy.ts';
import { VictimSelector } from './victim-selector.ts';

/** Eviction continues down to this share of the limit, so that it works in batches. */
const targetShare = 0.99;
const sampleKeys = 512;
/** A frequency takes long to rebuild, so evicting the wrong key costs more than under LRU. */
const lfuSampleFactor = 3;
/** A sample is used as it is after this many pages, unless it is empty. */
const maxSamplePages = 64;
/** The pause after a batch that made no room. */
const retryMs = 200;
/** Writes are refused after this many such batches in a row, which outlasts a failover. */
const maxAttempts = 10;
/** Below this share of keys with a TTL, they are found through the cleanup index. */
const sparseShare = 0.1;

export interface EvictorDeps {
  readonly system: System;
  readonly store: Store;
  readonly replica: Replica;
  readonly sweeper: Sweeper;
  readonly ring: RingView;
  readonly databases: number;
  settings(): EvictionSettings;
  /** Keys with lower scores are evicted first. */
  scoreOf(candidate: Candidate, nowMs: number): number;
  /** Called after each batch. */
  onProgress(): void;
}

export class Evictor {
  /**
   * Deletes the key; with `onlyWithTtl`, only if it still has a TTL. Resolves with true if the key
   * was deleted. Otherwise this node's copy may be stale, so it is repaired from the other owners.
   */
  evict: (recordKey: RecordKey, onlyWithTtl: boolean) => Promise<boolean> = async () => false;
  /** The number of keys that this node has evicted since startup or CONFIG RESETSTAT. */
  evictedKeys = 0;
  readonly #deps: EvictorDeps;
  #sweep: { readonly sampler: KeySampler; readonly selector: VictimSelector } | undefined;
  #running: Promise<void> | undefined;
  #hasFailed = false;
  #isStopped = false;

  constructor(deps: EvictorDeps) {
    this.#deps = deps;
  }

  /** The size of the keys, values and metadata that this node stores. */
  get usedBytes(): number {
    return this.#sum(liveBytesCounter);
  }

  get keys(): number {
    return this.#sum(liveKeysCounter);
  }

  #sum(counterOf: (db: number) => number): number {
    const { store, databases } = this.#deps;
    let sum = 0;
    for (let db = 0; db < databases; db += 1) sum += store.counter(counterOf(db));
    return Math.max(sum, 0);
  }

  /** True if the policy allows no eviction, or the latest attempt found nothing it could evict. */
  get isStuck(): boolean {
    return this.#hasFailed || !this.#hasCandidates();
  }

  #hasCandidates(): boolean {
    const { order, isVolatile } = this.#deps.settings();
    return order !== undefined && (!isVolatile || this.#sum(expiringKeysCounter) > 0);
  }

  /** Discards what earlier samples have shown. Call when the policy changes. */
  reset(): void {
    this.#sweep = undefined;
    this.#hasFailed = false;
  }

  /** Starts evicting, unless that is in progress already. */
  wake(): void {
    if (this.#running !== undefined || this.#excessBytes() <= 0) return;
    this.#running = this.#run().finally(() => {
      this.#running = undefined;
    });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }

  #excessBytes(): number {
    const { limitBytes } = this.#deps.settings();
    if (limitBytes === 0 || this.#isStopped || !this.#hasCandidates()) return 0;
    return this.usedBytes - limitBytes * targetShare;
  }

  async #run(): Promise<void> {
    const { system, onProgress } = this.#deps;
    for (let failures = 0; this.#excessBytes() > 0; ) {
      failures = (await this.#evictBatch()) ? 0 : failures + 1;
      this.#hasFailed = failures > 0 && (this.#hasFailed || failures >= maxAttempts);
      onProgress();
      if (failures > 0) await sleepFor(system.timers, retryMs);
    }
    this.#hasFailed = false;
  }

  /** Returns false if it made no room. */
  async #evictBatch(): Promise<boolean> {
    const { system, store, settings, scoreOf } = this.#deps;
    const { random } = system;
    this.#sweep ??= {
      sampler: new KeySampler(
        store,
        this.#deps.replica,
        slotRange(random.below(slotCount), slotCount).from,
      ),
      selector: new VictimSelector(random),
    };
    const { sampler, selector } = this.#sweep;
    try {
      const sample = await this.#sample(sampler);
      const nowMs = system.clock.wallMs();
      const scored = sample.map((candidate) => ({
        candidate,
        bytes: candidate.bytes,
        score: scoreOf(candidate, nowMs),
      }));
      const { samples, isVolatile, order } = settings();
      const strictness = order === 'lfu' ? lfuSampleFactor : 1;
      const goal = { bytes: this.#excessBytes(), samples: samples * strictness, keys: this.keys };
      if (goal.bytes <= 0) return true;
      const victims = selector.select(scored, goal);
      const results = await Promise.all(
        victims.map(({ candidate }) => this.#evictOne(candidate, isVolatile)),
      );
      await store.readable();
      return results.includes(true);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      system.log.debug('eviction postponed', { reason: error.message });
      return false;
    }
  }

  async #sample(sampler: KeySampler): Promise<readonly Candidate[]> {
    const { ring, settings } = this.#deps;
    const { isVolatile } = settings();
    const isSparse = isVolatile && this.#sum(expiringKeysCounter) < sparseShare * this.keys;
    const sample = new Map<string, Candidate>();
    // A sweep that starts in the middle has seen every key when it reaches the end a second time.
    for (let pages = 0, ends = 0; ends < 2 && !this.#isStopped; pages += 1) {
      if (sample.size >= sampleKeys || (sample.size > 0 && pages >= maxSamplePages)) break;
      const page = await (isSparse ? sampler.nextExpiringPage() : sampler.nextPage());
      for (const candidate of page.candidates) {
        const { recordKey, expireAtMs } = candidate;
        const isAllowed = !isVolatile || expireAtMs !== 0;
        if (isAllowed && ring.isOwner(recordKey.slot)) sample.set(recordKey.id, candidate);
      }
      if (page.isLast) ends += 1;
    }
    return [...sample.values()];
  }

  async #evictOne({ recordKey, isCollection }: Candidate, onlyWithTtl: boolean): Promise<boolean> {
    try {
      // If another owner has evicted the key, that has made room here too.
      if (!(await this.evict(recordKey, onlyWithTtl)))
        return (await this.#deps.replica.readVisible(recordKey)) === undefined;
    } catch (error) {
      if (error instanceof RedisError || error instanceof StoreError) return false;
      throw error;
    }
    this.evictedKeys += 1;
    // The elements count as data until their rows are gone.
    if (isCollection) await this.#deps.sweeper.deadElements.cleanKey(recordKey).catch(noop);
    return true;
  }
}
