/**
 * Tells the owners which parcels their clients have got: one message to each for all of a turn. An
 * owner that counts as down may keep them all the same: it has just begun, stands still, or is cut
 * off. So it hears of them when it is there. What was taken after it had gone it never had.
 */
import { nothing } from '../../base/later.ts';
import type { AskingParts } from '../coordinator/common/parts.ts';
import { encodeDelivered } from './parcel-messages.ts';
import { unitKinds } from './peer-kinds.ts';

const againMs = 100;

interface News {
  readonly numbers: readonly number[];
  readonly sinceMs: number;
  /** When the oldest of them was taken. */
  readonly takenAtMs: number;
}

/** What is to be told again. */
interface Unheard {
  readonly news: News[];
  /** By then the owner did not answer. */
  readonly sinceMs: number;
}

export class ParcelNews {
  readonly #parts: AskingParts;
  /** For how long owners keep what they have not heard of. */
  readonly #keptMs: () => number;
  /** The numbers of this turn, by owner. */
  #latest = new Map<number, number[]>();
  #latestTakenAtMs = Number.POSITIVE_INFINITY;
  /** By owner. */
  readonly #unheard = new Map<number, Unheard>();

  constructor(parts: AskingParts, keptMs: () => number) {
    this.#parts = parts;
    this.#keptMs = keptMs;
  }

  /** Whether an owner has yet to hear of any. */
  get isPending(): boolean {
    return this.#unheard.size > 0;
  }

  /** `takenAtMs`: if that is long ago. */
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
      .listen(nothing, () => this.#tellLater(owner, news));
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

  /** Until the owner is there, or no member any more. */
  #await(owner: number, wasAway = false): void {
    const { ring, system } = this.#parts;
    system.timers.after(againMs, () => {
      const isAway = ring.isDown(owner);
      if (isAway && ring.lasting.includes(owner)) {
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

  /** What an owner has put back by now that was there all the time is no news to it. */
  #stillKept(news: readonly News[]): readonly News[] {
    const earliestMs = this.#parts.system.clock.monotonicMs() - this.#keptMs();
    return news.filter(({ sinceMs }) => sinceMs > earliestMs);
  }
}
