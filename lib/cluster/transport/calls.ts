/**
 * The calls of one link that wait for their answers, each with its deadline. An answer settles its
 * call in the turn in which it arrives; an answer to a call that has ended is dropped.
 */
import { type Chained, Chains } from '../../base/chains.ts';
import { Deferred } from '../../base/later.ts';
import { PeerError } from './transport.ts';

class Call implements Chained<Call> {
  /** The id of the call; the table finds calls by it. */
  readonly hash32: number;
  readonly deadlineAtMs: number;
  readonly answer = new Deferred<Buffer>();
  next: Call | undefined;

  constructor(id: number, deadlineAtMs: number) {
    this.hash32 = id;
    this.deadlineAtMs = deadlineAtMs;
  }
}

/** Ids stay below this, because V8 stores small integers without an object. */
const idMax = 2 ** 30;

export class Calls {
  readonly #unanswered = new Chains<Call>();
  #lastId = 0;

  get count(): number {
    return this.#unanswered.size;
  }

  /** The id of the latest call. */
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
    this.#take(id)?.settle(body);
  }

  refuse(id: number, text: string): void {
    this.#take(id)?.fail(new PeerError('refused', text));
  }

  /** Times out the calls that are due. Returns the earliest deadline of the others. */
  expire(nowMs: number): number {
    let earliestAtMs = Number.POSITIVE_INFINITY;
    const due: Call[] = [];
    for (const call of this.#unanswered) {
      if (call.deadlineAtMs <= nowMs) due.push(call);
      else earliestAtMs = Math.min(earliestAtMs, call.deadlineAtMs);
    }
    for (const call of this.#inOrder(due)) {
      if (this.#unanswered.remove(call)) call.answer.fail(new PeerError('timeout'));
    }
    return earliestAtMs;
  }

  /** Fails all calls with `lost`, in the order in which they were made. */
  lose(): void {
    const lost = new PeerError('lost');
    for (const call of this.#inOrder(this.#unanswered.clear())) call.answer.fail(lost);
  }

  /** Sorts calls by the order in which they were made. */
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
