/**
 * Units that want the first slot of one under way, or any slot that one has for itself by then,
 * take turns with it, and each builds on a quorum read that began after it arrived. Those that
 * arrive while one is under way share the next: a queue that twenty workers take from costs the
 * round trips of one. They run one after another, each on what the one before it made.
 *
 * A slot that is only waited for holds up no other unit, unless it is the first: they may be
 * served before.
 */
import { pushed } from '../../base/lists.ts';

export interface Turn {
  /** Of its keys. */
  readonly slots: readonly number[];
  /** It has run and lacked something: it goes first, or what it has learnt is out of date. */
  readonly isAgain?: boolean;
  /** Those before it have had their turn. */
  advance?(): void;
  /** The unit does not run any more. */
  fail(error: unknown): void;
}

/** To be called with the slots that no other unit can use until these are served. */
export type Claim = (slots: readonly number[]) => void;

/** Serves some that have waited together; answers those that have to wait for the next time. */
export type Serve<T extends Turn> = (turns: readonly T[], has: Claim) => Promise<readonly T[]>;

/** Where units without keys take turns. */
const noSlot = -1;

export class SlotTurns<T extends Turn> {
  readonly #serve: Serve<T>;
  /** Slots of those that are being served, each with the units that came too late. */
  readonly #late = new Map<number, T[]>();

  constructor(serve: Serve<T>) {
    this.#serve = serve;
  }

  join(turn: T): void {
    const slot = turn.slots.find((one) => this.#late.has(one)) ?? firstSlot(turn);
    const late = this.#late.get(slot);
    if (late !== undefined) late.push(turn);
    else void this.#begin([turn]);
  }

  async #begin(first: readonly T[]): Promise<void> {
    let turns = first;
    for (;;) {
      const late: T[] = [];
      let claimed: number[] = [];
      const claim = (slots: readonly number[]): void => {
        for (const slot of slots) {
          if (this.#late.has(slot)) continue;
          this.#late.set(slot, late);
          claimed = pushed(claimed, slot);
        }
      };
      claim(turns.map(firstSlot));
      let left: readonly T[] = [];
      try {
        left = await this.#serve(turns, claim);
      } catch (error) {
        for (const turn of turns) turn.fail(error);
      }
      for (const slot of claimed) this.#late.delete(slot);
      if (left.length + late.length === 0) return;
      const next = [...left, ...late];
      turns = [...next.filter(({ isAgain }) => isAgain), ...next.filter((turn) => !turn.isAgain)];
      for (const turn of turns) turn.advance?.();
    }
  }
}

function firstSlot({ slots }: Turn): number {
  return slots[0] ?? noSlot;
}
