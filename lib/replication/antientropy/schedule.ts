/**
 * Schedules anti-entropy exchanges. Each co-owner is compared once a minute, and immediately when
 * it comes back up. All are compared when replicas may have diverged: reads have moved to a new
 * layout, a record is lost or corrupt, or a courtesy hint (a hint that did not count toward W) was
 * dropped. Unfinished exchanges are retried shortly afterwards.
 */
import type { Timer } from '../../base/runtime/ports.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import { Exchange, type ExchangeEnd } from './exchange.ts';
import { ExchangeService } from './exchange-service.ts';
import type { SyncPorts } from './sync-ports.ts';

export interface ScheduleOptions {
  /** Returns the number of events so far that may have made replicas diverge. */
  troubles(): number;
  /** True if this node may be running on an outdated disk, whose data must not spread to peers. */
  mayBeOld(): boolean;
  /**
   * Counts lost and corrupt records. The scheduler updates how many are repaired from all
   * co-owners.
   */
  readonly damage: { readonly count: number; mendedCount: number };
}

interface Partner {
  readonly exchange: Exchange;
  dueAtMs: number;
  /** When an exchange with this peer last ended with the replicas in sync. */
  cleanAtMs: number;
  /** The damage count at the start of the last successful exchange. */
  knownCount: number;
  /** The damage count up to which records have been restored from this peer. */
  mendedCount: number;
}

const lookMs = 250;
/**
 * Delay until the next exchange, by the result of the previous one. Up to a second of jitter is
 * added so that two nodes do not keep rejecting each other.
 */
const waitsMs: { readonly [End in ExchangeEnd]: number } = {
  clean: 60_000,
  busy: 10_000,
  unfinished: 1000,
  failed: 1000,
};
const spreadMs = 1000;

export class Schedule {
  readonly #ports: SyncPorts;
  readonly #options: ScheduleOptions;
  readonly #service: ExchangeService;
  readonly #partners = new Map<PeerId, Partner>();
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;
  #troubles = 0;
  #version = 0;

  constructor(ports: SyncPorts, options: ScheduleOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#service = new ExchangeService(ports);
  }

  start(): void {
    this.#service.start();
    this.#timer = this.#ports.system.timers.every(lookMs, () => this.#look());
  }

  /**
   * Resolves when the current exchange has ended. Outstanding peer calls fail when the links close.
   */
  async stop(): Promise<void> {
    this.#timer?.cancel();
    for (const { exchange } of this.#partners.values()) exchange.stop();
    await this.#running;
  }

  peerBack(peer: PeerId): void {
    const partner = this.#partners.get(peer);
    if (partner !== undefined) partner.dueAtMs = Number.NEGATIVE_INFINITY;
  }

  /**
   * Time since the least recently verified co-owner was known to be in sync, or 0 without
   * co-owners.
   */
  get oldestCleanAgeMs(): number {
    const nowMs = this.#ports.system.clock.monotonicMs();
    const agesMs = [...this.#partners.values()].map(({ cleanAtMs }) => nowMs - cleanAtMs);
    return Math.round(Math.max(0, ...agesMs));
  }

  #look(): void {
    this.#follow();
    if (this.#running !== undefined || !this.#ports.trees.complete) return;
    if (this.#service.partner !== undefined || this.#options.mayBeOld()) return;
    const nowMs = this.#ports.system.clock.monotonicMs();
    const due = [...this.#partners].filter(
      ([peer, { dueAtMs }]) => dueAtMs <= nowMs && this.#ports.ring.isUp(peer),
    );
    const next = due.sort(([, a], [, b]) => a.dueAtMs - b.dueAtMs)[0];
    if (next === undefined) return;
    this.#running = this.#meet(...next).finally(() => {
      this.#running = undefined;
      this.#service.asked = undefined;
    });
  }

  async #meet(peer: PeerId, partner: Partner): Promise<void> {
    const { clock, random } = this.#ports.system;
    this.#service.asked = peer;
    // Reset before the exchange, so that an event during it can schedule another.
    partner.dueAtMs = Number.POSITIVE_INFINITY;
    const { damage } = this.#options;
    const { count } = damage;
    const end = await partner.exchange.run();
    const nowMs = clock.monotonicMs();
    if (end === 'clean' || end === 'busy') {
      partner.cleanAtMs = nowMs;
      // A `busy` exchange skips recently written records; only the next exchange covers them.
      partner.mendedCount = end === 'clean' ? count : partner.knownCount;
      partner.knownCount = count;
      const counts = [...this.#partners.values()].map(({ mendedCount }) => mendedCount);
      damage.mendedCount = Math.min(count, ...counts);
    }
    const nextAtMs = nowMs + waitsMs[end] + random.below(spreadMs);
    partner.dueAtMs = Math.min(partner.dueAtMs, nextAtMs);
  }

  #follow(): void {
    const { ring, system } = this.#ports;
    const troubles = this.#options.troubles();
    if (ring.version !== this.#version) this.#meetCoOwners(system.clock.monotonicMs());
    else if (troubles === this.#troubles) return;
    this.#version = ring.version;
    this.#troubles = troubles;
    for (const partner of this.#partners.values()) partner.dueAtMs = Number.NEGATIVE_INFINITY;
  }

  #meetCoOwners(nowMs: number): void {
    const { coOwners } = this.#ports.ring;
    for (const peer of [...this.#partners.keys()]) {
      if (!coOwners.includes(peer)) this.#partners.delete(peer);
    }
    for (const peer of coOwners) {
      if (this.#partners.has(peer)) continue;
      const exchange = new Exchange(this.#ports, peer);
      const { mendedCount } = this.#options.damage;
      const times = { dueAtMs: Number.NEGATIVE_INFINITY, cleanAtMs: nowMs };
      this.#partners.set(peer, { exchange, ...times, knownCount: mendedCount, mendedCount });
    }
  }
}
