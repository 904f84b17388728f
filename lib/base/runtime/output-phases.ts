/**
 * Orders the output at the end of an event-loop iteration. Each phase creates work for the next, so
 * running them in order needs only one log append and one write per socket.
 *
 *   propose   executed batches become proposals
 *   append    proposals and records are appended to the commit log
 *   send      messages and replies are written to their sockets
 *
 * Work for a phase that has already started waits for the next iteration.
 */

export type OutputPhase = 'propose' | 'append' | 'send';

type Callback = () => void;

export class OutputPhases {
  readonly #soon: (run: Callback) => void;
  readonly #propose = new CallbackQueue();
  readonly #append = new CallbackQueue();
  readonly #send = new CallbackQueue();
  #isScheduled = false;

  constructor(soon: (run: Callback) => void) {
    this.#soon = soon;
  }

  add(phase: OutputPhase, run: Callback): void {
    if (phase === 'send') this.#send.add(run);
    else (phase === 'append' ? this.#append : this.#propose).add(run);
    if (!this.#isScheduled) this.#schedule();
  }

  /** An append completes in promise callbacks, which run between the two steps. */
  #schedule(): void {
    this.#isScheduled = true;
    this.#soon(this.#writeLog);
    this.#soon(this.#writeSockets);
  }

  readonly #writeLog = (): void => {
    this.#propose.run();
    this.#append.run();
  };

  readonly #writeSockets = (): void => {
    this.#isScheduled = false;
    if (!this.#propose.isEmpty || !this.#append.isEmpty) this.#schedule();
    this.#send.run();
  };
}

class CallbackQueue {
  readonly #callbacks: Callback[] = [];

  get isEmpty(): boolean {
    return this.#callbacks.length === 0;
  }

  add(run: Callback): void {
    this.#callbacks.push(run);
  }

  /** Runs the callbacks that were added before this call. */
  run(): void {
    for (let left = this.#callbacks.length; left > 0; left -= 1) this.#callbacks.shift()?.();
  }
}
