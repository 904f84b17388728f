/**
 * Tracks the keys that a connection has written, so that WAIT can report the lowest replica count
 * among them. A key is dropped once all of its owners hold it. The number of tracked keys is
 * limited. Keys beyond the limit could be in any slot, so WAIT then polls every slot until all its
 * owners have confirmed it. The result is always a lower bound.
 *
 * Every writing connection has an instance, so each key is stored as a single string to save
 * memory.
 */
import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { slotCount, slotOf } from '../../model/ring/slots.ts';
import type { Coordinator } from '../../replication/coordinator/common/coordinator.ts';
import type { DatabaseKey } from '../../replication/transactions/unit.ts';

export const writtenKeysMax = 1000;
/** Above this many keys, their slots are polled first, which takes only two messages per member. */
const askedSinglyMax = 32;
const writtenBytesMax = 256 * 1024;

export class WrittenKeys {
  /** Maps `db:key` to the number of replicas known to hold the key's latest write. */
  readonly #holders = new Map<string, number>();
  #bytes = 0;
  /** The lowest W among the writes that exceeded the tracking limit. */
  #wOfOthers = Number.POSITIVE_INFINITY;
  /** After an overflow, the number of replicas confirmed for each slot since the last write. */
  #holdersOfSlots: Uint8Array | undefined;
  /** The lowest W of all writes. */
  #leastW = Number.POSITIVE_INFINITY;
  /** Write counter, used to discard the results of polls that started before a later write. */
  #writes = 0;

  /** Records the start of a write with write quorum `w`. The key buffer is borrowed. */
  note(db: number, key: Buffer, w: number): void {
    this.#leastW = Math.min(this.#leastW, w);
    this.#holdersOfSlots = undefined;
    // Slot polling already covers this key, and connections that write this many keys rarely use
    // WAIT.
    if (w >= this.#wOfOthers) return;
    const text = `${db}:${mapKey(key)}`;
    this.#writes += 1;
    if (this.#holders.has(text)) this.#holders.set(text, 0);
    else if (this.#holders.size < writtenKeysMax && this.#bytes + text.length <= writtenBytesMax) {
      this.#holders.set(text, 0);
      this.#bytes += text.length;
    } else this.#wOfOthers = w;
  }

  /** Returns the lowest confirmed replica count of any written key, at most `membersCount`. */
  fewestHolders(membersCount: number): number {
    let fewest = membersCount;
    for (const count of this.#holdersOfSlots ?? [this.#wOfOthers]) fewest = Math.min(fewest, count);
    for (const count of this.#holders.values()) fewest = Math.min(fewest, count);
    return fewest;
  }

  /** Polls the keys and slots that have fewer than `required` confirmed replicas. */
  async ask(coordinator: Coordinator, enough: number, membersCount: number): Promise<void> {
    const open = (): string[] =>
      [...this.#holders].filter(([, count]) => count < enough).map(([text]) => text);
    const texts = open();
    if (texts.length > askedSinglyMax) await this.#askBySlots(coordinator, texts, membersCount);
    const asked = open().map((text) => this.#askFor(coordinator, text, membersCount));
    if (this.#wOfOthers < enough) asked.push(this.#askForOthers(coordinator, enough, membersCount));
    await Promise.all(asked);
  }

  async #askForOthers(
    coordinator: Coordinator,
    enough: number,
    membersCount: number,
  ): Promise<void> {
    this.#holdersOfSlots ??= new Uint8Array(slotCount).fill(this.#wOfOthers);
    const holders = this.#holdersOfSlots;
    const wanted = Math.min(enough, membersCount);
    const slots = [...holders.keys()].filter((slot) => (holders[slot] ?? 0) < wanted);
    const counts =
      slots.length > 0 ? await coordinator.countSlotReplicas(slots, this.#wOfOthers) : [];
    if (holders !== this.#holdersOfSlots) return;
    for (const [at, slot] of slots.entries()) {
      holders[slot] = Math.max(holders[slot] ?? 0, counts[at] ?? 0);
    }
    if (holders.some((count) => count < membersCount)) return;
    this.#holdersOfSlots = undefined;
    this.#wOfOthers = Number.POSITIVE_INFINITY;
  }

  async #askBySlots(
    coordinator: Coordinator,
    texts: readonly string[],
    membersCount: number,
  ): Promise<void> {
    const writes = this.#writes;
    const slotsOfKeys = texts.map((text) => slotOf(keyIn(text).key));
    const slots = [...new Set(slotsOfKeys)].sort((a, b) => a - b);
    const counts = await coordinator.countSlotReplicas(slots, this.#leastW);
    if (writes !== this.#writes) return;
    const bySlot = new Map(slots.map((slot, at) => [slot, counts[at] ?? 0]));
    for (const [at, text] of texts.entries()) {
      const count = bySlot.get(slotsOfKeys[at] ?? 0) ?? 0;
      if (count > (this.#holders.get(text) ?? count)) this.#learn(text, count, membersCount);
    }
  }

  async #askFor(coordinator: Coordinator, text: string, membersCount: number): Promise<void> {
    const writes = this.#writes;
    const count = await holdersOf(coordinator, text, this.#leastW);
    if (writes === this.#writes && this.#holders.has(text)) this.#learn(text, count, membersCount);
  }

  #learn(text: string, count: number, membersCount: number): void {
    if (count < membersCount) this.#holders.set(text, count);
    else {
      this.#holders.delete(text);
      this.#bytes -= text.length;
    }
  }
}

function keyIn(text: string): DatabaseKey {
  const dbEnd = text.indexOf(':');
  return { db: Number(text.slice(0, dbEnd)), key: fromMapKey(text.slice(dbEnd + 1)) };
}

/** Counts the replicas that hold a key. If the query fails, only one copy can be assumed. */
async function holdersOf(coordinator: Coordinator, text: string, w: number): Promise<number> {
  const { db, key } = keyIn(text);
  try {
    return await coordinator.countReplicas(db, key, w);
  } catch (error) {
    if (error instanceof RedisError) return 1;
    throw error;
  }
}
