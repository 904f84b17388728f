/**
 * Schedules the comparisons with other owners: with each once a minute, at once with one that is
 * back, and with all when copies may differ, because reads go to another layout, a record was lost
 * or is corrupt, or a courtesy hint was dropped. Unfinished comparisons are repeated after a
 * moment.
 */
import type { Timer } from '../../base/runtime/ports.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import { Exchange, type ExchangeEnd } from './exchange.ts';
import { ExchangeService } from './exchange-service.ts';
import type { SyncPorts } from './sync-ports.ts';

export interface ScheduleOptions {
  /** Counts events after which copies may differ. */
  troubles(): number;
  /** Whether this node may run on an old disk, of which nothing may leave it. */
  mayBeOld(): boolean;
  /** Told how much of it the comparisons with all other owners have mended. */
  readonly damage: { readonly count: number; mendedCount: number };
}

interface Partner {
  readonly exchange: Exchange;
  dueAtMs: number;
  /** When a comparison last found no difference. */
  cleanAtMs: number;
  /** The damage that was known when that one began. */
  knownCount: number;
  /** The damage of which this owner has given back all that it holds. */
  mendedCount: number;
}

const lookMs = 250;
/**
 * The time to the next comparison, by the end of the last one. Up to a second is added at random,
 * so that two nodes do not refuse each other for ever.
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

  /** Settles when nothing is under way any more; running calls end with the links. */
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
   * How long ago the copies of the other owners were all known to be equal to those here; 0 if
   * there are none.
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
    // Set before the comparison: an event meanwhile may make another one due.
    partner.dueAtMs = Number.POSITIVE_INFINITY;
    const { damage } = this.#options;
    const { count } = damage;
    const end = await partner.exchange.run();
    const nowMs = clock.monotonicMs();
    if (end === 'clean' || end === 'busy') {
      partner.cleanAtMs = nowMs;
      // A busy one passes over records that were just written; the next one does not.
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
