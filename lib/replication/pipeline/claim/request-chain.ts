/**
 * Keeps an ordered request from overtaking an earlier one that has failed here and will be retried
 * (rule: slot order). Its sender names the request that it follows on the slot. If that one has not
 * arrived or has failed, this one is refused too, and the sender retries both in order.
 */

import { slotCount } from '../../../model/ring/slots.ts';
import { CommittedEarlier } from '../../operations/request-identity.ts';
import { isResultError, type WriteRequest } from '../requests/write-request.ts';

/** At least this many requests are remembered. Forgetting one only causes a retry. */
const generationSize = 50_000;

export class RequestChain {
  /** The `chainId` of each recent request that has arrived and has not failed. */
  #current = new Set<number>();
  #previous = new Set<number>();
  /** For each slot, the sequence number of the last request that this node sent, while it is in flight. */
  readonly #lastSent = new Float64Array(slotCount);

  /** On the sender, returns the request's `followsBy`. Only requests on one slot overlap in a pipeline. */
  link({ sequence, slots }: WriteRequest): number {
    const slot = slots.length === 1 ? slots[0] : undefined;
    if (slot === undefined) return 0;
    const last = this.#lastSent[slot] ?? 0;
    this.#lastSent[slot] = sequence;
    return last === 0 ? 0 : Math.max(0, sequence - last);
  }

  /** Called on the sender when an attempt has ended. */
  unlink({ sequence, slots }: WriteRequest): void {
    const slot = slots[0] ?? 0;
    if (this.#lastSent[slot] === sequence) this.#lastSent[slot] = 0;
  }

  admit({ chainId }: WriteRequest): void {
    if (this.#current.size >= generationSize) {
      this.#previous = this.#current;
      this.#current = new Set();
    }
    this.#current.add(chainId);
  }

  fail({ chainId }: WriteRequest, error: unknown): void {
    if (error instanceof CommittedEarlier || isResultError(error)) return;
    this.#current.delete(chainId);
    this.#previous.delete(chainId);
  }

  /** True if the request must not execute, because the one that it follows has not. */
  isBrokenBefore({ chainId, followsBy }: WriteRequest): boolean {
    if (followsBy === 0) return false;
    return !this.#current.has(chainId - followsBy) && !this.#previous.has(chainId - followsBy);
  }
}
