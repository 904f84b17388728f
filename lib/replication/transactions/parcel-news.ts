/**
 * Notifies owners that popped elements have reached their clients, with one message per owner per
 * tick. An owner that is marked down may still hold the pops, because it may be starting, stalled
 * or partitioned. It is therefore notified when it is back up, except of pops made well after it
 * went down, which it never received.
 */
import { noop } from '../../base/later.ts';
import type { AskingParts } from '../coordinator/common/parts.ts';
import { encodeDelivered } from './parcel-messages.ts';
import { unitKinds } from './peer-kinds.ts';

const againMs = 100;

interface News {
  readonly numbers: readonly number[];
  readonly sinceMs: number;
  /** The time of the oldest pop in this batch. */
  readonly takenAtMs: number;
}

/** Acknowledgements that must be resent to one owner. */
interface Unheard {
  readonly news: News[];
  /** When the owner first failed to respond. */
  readonly sinceMs: number;
}

export class ParcelNews {
  readonly #parts: AskingParts;
  /** How long owners hold an unacknowledged pop. */
  readonly #keptMs: () => number;
  /** The pop ids acknowledged in this tick, by owner. */
  #latest = new Map<number, number[]>();
  #latestTakenAtMs = Number.POSITIVE_INFINITY;
  /** Undelivered acknowledgements, by owner. */
  readonly #unheard = new Map<number, Unheard>();

  constructor(parts: AskingParts, keptMs: () => number) {
    this.#parts = parts;
    this.#keptMs = keptMs;
  }

  /** True if some acknowledgements are waiting to be resent. */
  get isPending(): boolean {
    return this.#unheard.size > 0;
  }

  /** Queues an acknowledgement. Pass `poppedAtMs` if the pop was not recent. */
  add(owner: number, number: number, takenAtMs: number = Number.POSITIVE_INFINITY): void {
    this.#latestTakenAtMs = Math.min(this.#latestTakenAtMs, takenAtMs);
    if (this.#latest.size === 0) this.#parts.system.timers.soon(() => this.#tellAll());
    const numbers = this.#latest.get(owner);
    if (numbers === undefined) this.#latest.set(owner, [number]);
    else numbers.push(number);
  }

  #tellAll(): void {
    const latest = this.#latest;
    this.#latest = new Map();
    const sinceMs = this.#parts.system.clock.monotonicMs();
    const takenAtMs = Math.min(this.#latestTakenAtMs, sinceMs);
    this.#latestTakenAtMs = Number.POSITIVE_INFINITY;
    for (const [owner, numbers] of latest) this.#tell(owner, [{ numbers, sinceMs, takenAtMs }]);
  }

  #tell(owner: number, news: readonly News[]): void {
    const { ring, settings, transport } = this.#parts;
    if (ring.isDown(owner)) {
      this.#tellLater(owner, news);
      return;
    }
    const body = encodeDelivered(news.flatMap(({ numbers }) => numbers));
    transport
      .call(ring.idOf(owner), unitKinds.delivered, body, settings().timeoutMs)
      .listen(noop, () => this.#tellLater(owner, news));
  }

  #tellLater(owner: number, news: readonly News[]): void {
    const unheard = this.#unheard.get(owner);
    if (unheard === undefined) {
      const sinceMs = this.#parts.system.clock.monotonicMs();
      this.#unheard.set(owner, { news: [...news], sinceMs });
      this.#await(owner);
      return;
    }
    const latestMs = unheard.sinceMs + this.#keptMs();
    for (const one of news) if (one.takenAtMs < latestMs) unheard.news.push(one);
  }

  /** Resends once the owner is back up, or gives up when it is no longer a member. */
  #await(owner: number, wasAway = false): void {
    const { ring, system } = this.#parts;
    system.timers.after(againMs, () => {
      const isAway = ring.isDown(owner);
      if (isAway && ring.retained.includes(owner)) {
        this.#await(owner, true);
        return;
      }
      const { news = [] } = this.#unheard.get(owner) ?? {};
      this.#unheard.delete(owner);
      const left = wasAway ? this.#renewed(news) : this.#stillKept(news);
      if (left.length > 0 && !isAway) this.#tell(owner, left);
    });
  }

  #renewed(news: readonly News[]): readonly News[] {
    const numbers = news.flatMap((one) => one.numbers);
    const sinceMs = this.#parts.system.clock.monotonicMs();
    return [{ numbers, sinceMs, takenAtMs: sinceMs }];
  }

  /**
   * Drops acknowledgements so old that an owner that stayed up has already requeued the elements.
   */
  #stillKept(news: readonly News[]): readonly News[] {
    const earliestMs = this.#parts.system.clock.monotonicMs() - this.#keptMs();
    return news.filter(({ sinceMs }) => sinceMs > earliestMs);
  }
}
