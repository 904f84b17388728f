/**
 * Lets concurrent callers share a read. Every caller gets the result of a read that starts after its
 * call, so sharing never returns older data than a read of its own would.
 */

import { Deferred, type MaybePromise, noop } from '../../base/maybe-promise.ts';

interface SharedRead {
  readonly result: Deferred<unknown>;
  /** The callers that arrive while this read is in flight share the next one. */
  next: SharedRead | undefined;
  hasStarted: boolean;
  readonly run: () => MaybePromise<unknown>;
}

export class ReadCoalescer {
  readonly #reads = new Map<string, SharedRead>();

  get size(): number {
    return this.#reads.size;
  }

  /** Reads with equal ids must be interchangeable. Only the first caller's `run` is called. */
  read<T>(id: string, run: () => MaybePromise<T>): PromiseLike<T> {
    let read = this.#reads.get(id);
    if (read === undefined) {
      read = createRead(run);
      this.#startSoon(id, read);
    } else if (read.hasStarted) {
      read.next ??= createRead(run);
      read = read.next;
    }
    return read.result as Deferred<T>;
  }

  /** Waits for one microtask, so that clients that were woken together share the read. */
  #startSoon(id: string, read: SharedRead): void {
    this.#reads.set(id, read);
    const finish = (): void => {
      if (read.next === undefined) this.#reads.delete(id);
      else this.#startSoon(id, read.next);
    };
    read.result.listen(finish, finish);
    Promise.resolve().then(() => {
      read.hasStarted = true;
      read.result.resolveWith(read.run);
    }, noop);
  }
}

function createRead(run: () => MaybePromise<unknown>): SharedRead {
  return { result: new Deferred(), next: undefined, hasStarted: false, run };
}
