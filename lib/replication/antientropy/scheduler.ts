/**
 * Schedules anti-entropy exchanges. Each co-owner is compared once a minute, and immediately when
 * it comes back up. All are compared when replicas may have diverged: reads have moved to a new
 * layout, a record is lost or corrupt, or a courtesy hint (a hint that did not count toward W) was
 * dropped. Unfinished exchanges are retried shortly afterwards.
 *
 * It also fetches single slots for their coordinator (rule: fetched slots).
 */

import { Deferred } from '../../base/maybe-promise.ts';
import { Worker } from '../../base/runtime/worker.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import type { AntiEntropyDeps } from './anti-entropy-deps.ts';
import { AntiEntropyExchange, type ExchangeResult } from './exchange.ts';
import { ExchangeService } from './exchange-service.ts';

export interface AntiEntropySchedulerOptions {
  /** Returns the number of events so far that may have made replicas diverge. */
  divergenceEvents(): number;
  /** True if this node may be running on an outdated disk, whose data must not spread to peers. */
  mayHaveStaleDisk(): boolean;
  /**
   * Counts lost and corrupt records. The scheduler updates how many are repaired from all
   * co-owners.
   */
  readonly damage: { readonly count: number; repairedCount: number };
}

interface Partner {
  readonly exchange: AntiEntropyExchange;
  dueAtMs: number;
  /** When an exchange with this peer last ended with the replicas in sync. */
  cleanAtMs: number;
  /** The damage count at the start of the last successful exchange. */
  knownCount: number;
  /** The damage count up to which records have been restored from this peer. */
  repairedCount: number;
}

const tickMs = 250;
/**
 * Delay until the next exchange, by the result of the previous one. Up to a second of jitter is
 * added so that two nodes do not keep rejecting each other.
 */
const delaysMs: { readonly [End in ExchangeResult]: number } = {
  clean: 60_000,
  busy: 10_000,
  unfinished: 1000,
  failed: 1000,
};
const jitterMs = 1000;
/** The pause after a slot fetch, as a multiple of its duration. It limits the load that fetches add. */
const fetchPauseFactor = 4;

export class AntiEntropyScheduler {
  readonly #worker: Worker;
  readonly #deps: AntiEntropyDeps;
  readonly #options: AntiEntropySchedulerOptions;
  readonly #service: ExchangeService;
  readonly #partners = new Map<PeerId, Partner>();
  #divergenceEvents = 0;
  #version = 0;
  /** The slot fetch that the worker runs next, if one was requested. */
  #fetch: (() => Promise<void>) | undefined;
  #fetchesFromMs = 0;

  constructor(deps: AntiEntropyDeps, options: AntiEntropySchedulerOptions) {
    this.#deps = deps;
    this.#worker = new Worker(deps.system, 'anti-entropy', () => this.#exchangeWithNext());
    this.#options = options;
    this.#service = new ExchangeService(deps);
  }

  start(): void {
    this.#service.start();
    this.#worker.runEvery(tickMs);
  }

  /**
   * Resolves when the current exchange has ended. Outstanding peer calls fail when the links close.
   */
  stop(): Promise<void> {
    for (const { exchange } of this.#partners.values()) exchange.stop();
    return this.#worker.stop();
  }

  /**
   * Copies the records that these peers have in a slot, and resolves with true if none is missing.
   * Returns undefined if this cannot start now.
   */
  fetchSlot(slot: number, peers: readonly PeerId[]): PromiseLike<boolean> | undefined {
    const { clock } = this.#deps.system;
    const startedAtMs = clock.monotonicMs();
    if (this.#worker.isRunning || this.#worker.isStopped || !this.#mayExchange()) return undefined;
    if (startedAtMs < this.#fetchesFromMs) return undefined;
    const fetched = new Deferred<boolean>();
    this.#fetch = async () => {
      fetched.resolve(await this.#fetchFrom(slot, peers));
      const nowMs = clock.monotonicMs();
      this.#fetchesFromMs = nowMs + fetchPauseFactor * (nowMs - startedAtMs);
    };
    this.#worker.wake();
    return fetched;
  }

  async #fetchFrom(slot: number, peers: readonly PeerId[]): Promise<boolean> {
    for (const peer of peers) {
      this.#service.outboundPeer = peer;
      if (!(await this.#partners.get(peer)?.exchange.fetchSlot(slot))) return false;
    }
    return true;
  }

  onPeerUp(peer: PeerId): void {
    const partner = this.#partners.get(peer);
    if (partner !== undefined) partner.dueAtMs = Number.NEGATIVE_INFINITY;
  }

  /**
   * Time since the least recently verified co-owner was known to be in sync, or 0 without
   * co-owners.
   */
  get oldestCleanAgeMs(): number {
    const nowMs = this.#deps.system.clock.monotonicMs();
    const agesMs = [...this.#partners.values()].map(({ cleanAtMs }) => nowMs - cleanAtMs);
    return Math.round(Math.max(0, ...agesMs));
  }

  #exchangeWithNext(): Promise<void> | undefined {
    this.#checkForChanges();
    const fetch = this.#fetch;
    this.#fetch = undefined;
    return (fetch?.() ?? this.#exchangeIfDue())?.finally(() => {
      this.#service.outboundPeer = undefined;
    });
  }

  #mayExchange(): boolean {
    const isReady = this.#deps.trees.complete && !this.#options.mayHaveStaleDisk();
    return isReady && this.#service.partner === undefined;
  }

  #exchangeIfDue(): Promise<void> | undefined {
    if (!this.#mayExchange()) return undefined;
    const nowMs = this.#deps.system.clock.monotonicMs();
    const due = [...this.#partners].filter(
      ([peer, { dueAtMs }]) => dueAtMs <= nowMs && this.#deps.ring.isUp(peer),
    );
    const next = due.sort(([, a], [, b]) => a.dueAtMs - b.dueAtMs)[0];
    return next && this.#runExchange(...next);
  }

  async #runExchange(peer: PeerId, partner: Partner): Promise<void> {
    const { clock, random } = this.#deps.system;
    this.#service.outboundPeer = peer;
    // Reset before the exchange, so that an event during it can schedule another.
    partner.dueAtMs = Number.POSITIVE_INFINITY;
    const { damage } = this.#options;
    const { count } = damage;
    const result = await partner.exchange.run();
    const nowMs = clock.monotonicMs();
    if (result === 'clean' || result === 'busy') {
      partner.cleanAtMs = nowMs;
      // A `busy` exchange skips recently written records; only the next exchange covers them.
      partner.repairedCount = result === 'clean' ? count : partner.knownCount;
      partner.knownCount = count;
      const counts = [...this.#partners.values()].map(({ repairedCount }) => repairedCount);
      damage.repairedCount = Math.min(count, ...counts);
    }
    if (result === 'failed') this.#worker.reportFailure(`the exchange with ${peer} failed`);
    const nextAtMs = nowMs + delaysMs[result] + random.below(jitterMs);
    partner.dueAtMs = Math.min(partner.dueAtMs, nextAtMs);
  }

  #checkForChanges(): void {
    const { ring, system } = this.#deps;
    const divergenceEvents = this.#options.divergenceEvents();
    if (ring.version !== this.#version) this.#updatePartners(system.clock.monotonicMs());
    else if (divergenceEvents === this.#divergenceEvents) return;
    this.#version = ring.version;
    this.#divergenceEvents = divergenceEvents;
    for (const partner of this.#partners.values()) partner.dueAtMs = Number.NEGATIVE_INFINITY;
  }

  #updatePartners(nowMs: number): void {
    const { coOwners } = this.#deps.ring;
    for (const peer of [...this.#partners.keys()]) {
      if (!coOwners.includes(peer)) this.#partners.delete(peer);
    }
    for (const peer of coOwners) {
      if (this.#partners.has(peer)) continue;
      const exchange = new AntiEntropyExchange(this.#deps, peer);
      const { repairedCount } = this.#options.damage;
      const times = { dueAtMs: Number.NEGATIVE_INFINITY, cleanAtMs: nowMs };
      this.#partners.set(peer, { exchange, ...times, knownCount: repairedCount, repairedCount });
    }
  }
}
