/**
 * Keeps an ordered request from overtaking an earlier one that has failed here and will be retried
 * (rule: slot order). Its sender names the request that it follows on the slot. If that one has not
 * arrived or has failed, this one is refused too, and the sender retries both in order.
 */

import { slotCount } from '../../../model/ring/slots.ts';
import { CommittedEarlier } from '../../operations/request-identity.ts';
import { isResultError, type WriteRequest } from '../requests/write-request.ts';

/** The number of requests that are remembered for each sender. Forgetting one only causes a retry. */
const windowSize = 2 ** 14;
const maxSenders = 256;

export class RequestChain {
  /**
   * The low 32 bits of the sequence numbers that have arrived and have not failed, each at its position
   * in the window. A peer's window is found by its boot nonce.
   */
  readonly #ownWindow = new Int32Array(windowSize);
  readonly #peerWindows = new Map<number, Int32Array>();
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

  admit(request: WriteRequest): void {
    const sequence = sequenceOf(request);
    this.#windowOf(request)[sequence & (windowSize - 1)] = sequence;
  }

  fail(request: WriteRequest, error: unknown): void {
    if (error instanceof CommittedEarlier || isResultError(error)) return;
    const sequence = sequenceOf(request);
    this.#windowOf(request)[sequence & (windowSize - 1)] = ~sequence;
  }

  /** True if the request must not execute, because the one that it follows has not. */
  isBrokenBefore(request: WriteRequest): boolean {
    const { followsBy } = request;
    if (followsBy === 0) return false;
    const earlier = (sequenceOf(request) - followsBy) | 0;
    return this.#windowOf(request)[earlier & (windowSize - 1)] !== earlier;
  }

  #windowOf({ identity, origin }: WriteRequest): Int32Array {
    if (origin !== 'peer' || identity === undefined) return this.#ownWindow;
    const known = this.#peerWindows.get(identity.origin);
    if (known !== undefined) return known;
    if (this.#peerWindows.size >= maxSenders) this.#peerWindows.clear();
    const window = new Int32Array(windowSize);
    this.#peerWindows.set(identity.origin, window);
    return window;
  }
}

function sequenceOf({ identity, origin, sequence }: WriteRequest): number {
  return (origin === 'peer' && identity !== undefined ? identity.sequence : sequence) | 0;
}
