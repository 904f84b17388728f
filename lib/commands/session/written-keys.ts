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
import type { KeyPlacement } from '../../model/ring/key-placement.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { Coordinator } from '../../replication/operations/coordinator.ts';
import type { DatabaseKey } from '../../replication/transactions/transaction.ts';

export const maxWrittenKeys = 1000;
/** Above this many keys, their slots are polled first, which takes only two messages per member. */
const maxIndividualPolls = 32;
const maxWrittenBytes = 256 * 1024;

export class WrittenKeys {
  /** Maps `db:key` to the number of replicas known to hold the key's latest write. */
  readonly #replicaCounts = new Map<string, number>();
  #bytes = 0;
  /** The lowest W among the writes that exceeded the tracking limit. */
  #overflowW = Number.POSITIVE_INFINITY;
  /** After an overflow, the number of replicas confirmed for each slot since the last write. */
  #slotReplicaCounts: Uint8Array | undefined;
  /** The lowest W of all writes. */
  #minW = Number.POSITIVE_INFINITY;
  /** Write counter, used to discard the results of polls that started before a later write. */
  #writes = 0;
  readonly #placement: KeyPlacement;

  constructor(placement: KeyPlacement) {
    this.#placement = placement;
  }

  /** Records the start of a write with write quorum `w`. The key buffer is borrowed. */
  recordWrite(db: number, key: Buffer, w: number): void {
    this.#minW = Math.min(this.#minW, w);
    this.#slotReplicaCounts = undefined;
    // Slot polling already covers this key, and connections that write this many keys rarely use
    // WAIT.
    if (w >= this.#overflowW) return;
    const text = `${db}:${mapKey(key)}`;
    this.#writes += 1;
    if (this.#replicaCounts.has(text)) this.#replicaCounts.set(text, 0);
    else if (
      this.#replicaCounts.size < maxWrittenKeys &&
      this.#bytes + text.length <= maxWrittenBytes
    ) {
      this.#replicaCounts.set(text, 0);
      this.#bytes += text.length;
    } else this.#overflowW = w;
  }

  /** Returns the lowest confirmed replica count of any written key, at most `membersCount`. */
  minReplicaCount(membersCount: number): number {
    let fewest = membersCount;
    for (const count of this.#slotReplicaCounts ?? [this.#overflowW])
      fewest = Math.min(fewest, count);
    for (const count of this.#replicaCounts.values()) fewest = Math.min(fewest, count);
    return fewest;
  }

  /** Polls the keys and slots that have fewer than `required` confirmed replicas. */
  async poll(coordinator: Coordinator, required: number, membersCount: number): Promise<void> {
    const unconfirmed = (): string[] =>
      [...this.#replicaCounts].filter(([, count]) => count < required).map(([text]) => text);
    const texts = unconfirmed();
    if (texts.length > maxIndividualPolls) await this.#pollSlots(coordinator, texts, membersCount);
    const polls = unconfirmed().map((text) => this.#pollKey(coordinator, text, membersCount));
    if (this.#overflowW < required)
      polls.push(this.#pollOverflow(coordinator, required, membersCount));
    await Promise.all(polls);
  }

  async #pollOverflow(
    coordinator: Coordinator,
    required: number,
    membersCount: number,
  ): Promise<void> {
    this.#slotReplicaCounts ??= new Uint8Array(slotCount).fill(this.#overflowW);
    const holders = this.#slotReplicaCounts;
    const wanted = Math.min(required, membersCount);
    const slots = [...holders.keys()].filter((slot) => (holders[slot] ?? 0) < wanted);
    const counts =
      slots.length > 0 ? await coordinator.countSlotReplicas(slots, this.#overflowW) : [];
    if (holders !== this.#slotReplicaCounts) return;
    for (const [at, slot] of slots.entries()) {
      holders[slot] = Math.max(holders[slot] ?? 0, counts[at] ?? 0);
    }
    if (holders.some((count) => count < membersCount)) return;
    this.#slotReplicaCounts = undefined;
    this.#overflowW = Number.POSITIVE_INFINITY;
  }

  async #pollSlots(
    coordinator: Coordinator,
    texts: readonly string[],
    membersCount: number,
  ): Promise<void> {
    const writes = this.#writes;
    const slotsOfKeys = texts.map((text) => this.#placement.slotOf(parseKey(text).key));
    const slots = [...new Set(slotsOfKeys)].sort((a, b) => a - b);
    const counts = await coordinator.countSlotReplicas(slots, this.#minW);
    if (writes !== this.#writes) return;
    const bySlot = new Map(slots.map((slot, at) => [slot, counts[at] ?? 0]));
    for (const [at, text] of texts.entries()) {
      const count = bySlot.get(slotsOfKeys[at] ?? 0) ?? 0;
      if (count > (this.#replicaCounts.get(text) ?? count))
        this.#updateCount(text, count, membersCount);
    }
  }

  async #pollKey(coordinator: Coordinator, text: string, membersCount: number): Promise<void> {
    const writes = this.#writes;
    const count = await countReplicas(coordinator, text, this.#minW);
    if (writes === this.#writes && this.#replicaCounts.has(text))
      this.#updateCount(text, count, membersCount);
  }

  #updateCount(text: string, count: number, membersCount: number): void {
    if (count < membersCount) this.#replicaCounts.set(text, count);
    else {
      this.#replicaCounts.delete(text);
      this.#bytes -= text.length;
    }
  }
}

function parseKey(text: string): DatabaseKey {
  const dbEnd = text.indexOf(':');
  return { db: Number(text.slice(0, dbEnd)), key: fromMapKey(text.slice(dbEnd + 1)) };
}

/** Counts the replicas that hold a key. If the query fails, only one copy can be assumed. */
async function countReplicas(coordinator: Coordinator, text: string, w: number): Promise<number> {
  const { db, key } = parseKey(text);
  try {
    return await coordinator.countReplicas(db, key, w);
  } catch (error) {
    if (error instanceof RedisError) return 1;
    throw error;
  }
}
