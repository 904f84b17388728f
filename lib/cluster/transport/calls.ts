/**
 * The calls on one link that are awaiting a reply, each with its deadline. A reply resolves its
 * call synchronously. A reply to a call that has already ended is dropped.
 */
import { ChainedHashTable, type HashTableItem } from '../../base/chains.ts';
import { Deferred } from '../../base/later.ts';
import { PeerError } from './transport.ts';

class Call implements HashTableItem<Call> {
  /** The request ID, which also serves as the hash table key. */
  readonly hash32: number;
  readonly deadlineAtMs: number;
  readonly answer = new Deferred<Buffer>();
  next: Call | undefined;

  constructor(id: number, deadlineAtMs: number) {
    this.hash32 = id;
    this.deadlineAtMs = deadlineAtMs;
  }
}

/** IDs wrap around at this value, so that V8 can keep them as unboxed small integers. */
const idMax = 2 ** 30;

export class Calls {
  readonly #unanswered = new ChainedHashTable<Call>();
  #lastId = 0;

  get count(): number {
    return this.#unanswered.size;
  }

  /** The request ID of the most recently added call. */
  get lastId(): number {
    return this.#lastId;
  }

  add(deadlineAtMs: number): Deferred<Buffer> {
    this.#lastId = this.#lastId === idMax ? 1 : this.#lastId + 1;
    const call = new Call(this.#lastId, deadlineAtMs);
    this.#unanswered.add(call);
    return call.answer;
  }

  settle(id: number, body: Buffer): void {
    this.#take(id)?.resolve(body);
  }

  refuse(id: number, text: string): void {
    this.#take(id)?.reject(new PeerError('refused', text));
  }

  /** Times out the overdue calls and returns the earliest remaining deadline. */
  expire(nowMs: number): number {
    let earliestAtMs = Number.POSITIVE_INFINITY;
    const due: Call[] = [];
    for (const call of this.#unanswered) {
      if (call.deadlineAtMs <= nowMs) due.push(call);
      else earliestAtMs = Math.min(earliestAtMs, call.deadlineAtMs);
    }
    for (const call of this.#inOrder(due)) {
      if (this.#unanswered.remove(call)) call.answer.reject(new PeerError('timeout'));
    }
    return earliestAtMs;
  }

  /** Fails all calls with `lost`, in the order in which they were made. */
  lose(): void {
    const lost = new PeerError('lost');
    for (const call of this.#inOrder(this.#unanswered.clear())) call.answer.reject(lost);
  }

  /** Sorts calls oldest first, allowing for ID wraparound. */
  #inOrder(calls: Call[]): Call[] {
    const ageOf = ({ hash32 }: Call): number => (this.#lastId - hash32 + idMax) % idMax;
    return calls.sort((a, b) => ageOf(b) - ageOf(a));
  }

  #take(id: number): Deferred<Buffer> | undefined {
    const call = this.#unanswered.find(id, isAny, undefined);
    if (call !== undefined) this.#unanswered.remove(call);
    return call?.answer;
  }
}

function isAny(): boolean {
  return true;
}
