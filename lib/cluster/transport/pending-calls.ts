/**
 * The calls on one link that are awaiting a reply, each with its deadline. A reply resolves its
 * call synchronously. A reply to a call that has already ended is dropped.
 */
import { ChainedHashTable, type HashTableItem } from '../../base/chained-hash-table.ts';
import { Deferred } from '../../base/maybe-promise.ts';
import { maxRequestId } from './peer-frames.ts';
import { type PartListener, PeerError } from './transport.ts';

class PendingCall implements HashTableItem<PendingCall> {
  /** The request ID, which also serves as the hash table key. */
  readonly hash32: number;
  readonly deadlineAtMs: number;
  readonly onPart: PartListener | undefined;
  readonly reply = new Deferred<Buffer>();
  next: PendingCall | undefined;

  constructor(id: number, deadlineAtMs: number, onPart: PartListener | undefined) {
    this.hash32 = id;
    this.deadlineAtMs = deadlineAtMs;
    this.onPart = onPart;
  }
}

/** With `maxRequestId` added, an ID must still fit in 31 bits. */
const maxId = maxRequestId - 1;

export class PendingCalls {
  readonly #pending = new ChainedHashTable<PendingCall>();
  #lastId = 0;

  get count(): number {
    return this.#pending.size;
  }

  /** The request ID of the most recently added call. */
  get lastId(): number {
    return this.#lastId;
  }

  add(deadlineAtMs: number, onPart: PartListener | undefined): Deferred<Buffer> {
    this.#lastId = this.#lastId === maxId ? 1 : this.#lastId + 1;
    const call = new PendingCall(this.#lastId, deadlineAtMs, onPart);
    this.#pending.add(call);
    return call.reply;
  }

  deliverPart(id: number, body: Buffer): void {
    this.#pending.find(id, isAny, undefined)?.onPart?.(body);
  }

  resolve(id: number, body: Buffer): void {
    this.#take(id)?.resolve(body);
  }

  reject(id: number, text: string): void {
    this.#take(id)?.reject(new PeerError('refused', text));
  }

  /** Times out the overdue calls and returns the earliest remaining deadline. */
  expire(nowMs: number): number {
    let earliestAtMs = Number.POSITIVE_INFINITY;
    const due: PendingCall[] = [];
    for (const call of this.#pending) {
      if (call.deadlineAtMs <= nowMs) due.push(call);
      else earliestAtMs = Math.min(earliestAtMs, call.deadlineAtMs);
    }
    for (const call of this.#inOrder(due)) {
      if (this.#pending.remove(call)) call.reply.reject(new PeerError('timeout'));
    }
    return earliestAtMs;
  }

  /** Fails all calls with `lost`, in the order in which they were made. */
  failAll(): void {
    const lost = new PeerError('lost');
    for (const call of this.#inOrder(this.#pending.clear())) call.reply.reject(lost);
  }

  /** Sorts calls oldest first, allowing for ID wraparound. */
  #inOrder(calls: PendingCall[]): PendingCall[] {
    const ageOf = ({ hash32 }: PendingCall): number => (this.#lastId - hash32 + maxId) % maxId;
    return calls.sort((a, b) => ageOf(b) - ageOf(a));
  }

  #take(id: number): Deferred<Buffer> | undefined {
    const call = this.#pending.find(id, isAny, undefined);
    if (call !== undefined) this.#pending.remove(call);
    return call?.reply;
  }
}

function isAny(): boolean {
  return true;
}
