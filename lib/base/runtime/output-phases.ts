/**
 * Orders the output at the end of an event-loop iteration. Each phase creates work for the next, so
 * running them in order needs only one log append and one write per socket.
 *
 *   propose   executed batches become proposals
 *   append    proposals and records are appended to the commit log
 *   send      messages and replies are written to their sockets
 *
 * Work for a phase that has already started waits for the next iteration.
 *
 * If iterations have lately had just one socket read each, there is nothing to share. The phases then run
 * as soon as that read has been handled, which is cheaper than scheduling them.
 */

export type OutputPhase = 'propose' | 'append' | 'send';

type Callback = () => void;

/**
 * An iteration with a single read gains a point, and each further read costs `sharedReadPenalty`. From
 * `soloScore` on, reads flush their own output.
 */
const soloScore = 16;
const maxScore = 24;
const sharedReadPenalty = 4;
/** After this many such reads, one waits for the end of its iteration, to see whether others follow. */
const readsBetweenChecks = 64;

export class OutputPhases {
  readonly #soon: (run: Callback) => void;
  readonly #propose = new CallbackQueue();
  readonly #append = new CallbackQueue();
  readonly #send = new CallbackQueue();
  #isScheduled = false;
  #reads = 0;
  #score = 0;
  #flushingReadsLeft = 0;

  constructor(soon: (run: Callback) => void) {
    this.#soon = soon;
  }

  add(phase: OutputPhase, run: Callback): void {
    if (phase === 'send') this.#send.add(run);
    else (phase === 'append' ? this.#append : this.#propose).add(run);
    if (!this.#isScheduled) this.#schedule();
  }

  /** See `Timers.handleRead`. */
  handleRead(handle: Callback): void {
    if (this.#isScheduled || this.#flushingReadsLeft === 0) {
      handle();
      if (this.#isScheduled) this.#reads += 1;
      return;
    }
    this.#flushingReadsLeft -= 1;
    this.#isScheduled = true;
    try {
      handle();
      this.#writeLog();
    } finally {
      this.#writeSockets();
    }
  }

  /** An append may complete in promise callbacks, which run between the two steps. */
  #schedule(): void {
    this.#isScheduled = true;
    this.#soon(this.#writeLog);
    this.#soon(this.#endIteration);
  }

  readonly #endIteration = (): void => {
    if (this.#reads > 0) {
      const points = this.#reads === 1 ? 1 : -sharedReadPenalty * (this.#reads - 1);
      this.#score = Math.max(0, Math.min(maxScore, this.#score + points));
      this.#flushingReadsLeft = this.#score >= soloScore ? readsBetweenChecks : 0;
      this.#reads = 0;
    }
    this.#writeSockets();
  };

  readonly #writeLog = (): void => {
    this.#propose.run();
    this.#append.run();
  };

  #writeSockets(): void {
    this.#isScheduled = false;
    if (!this.#propose.isEmpty || !this.#append.isEmpty) this.#schedule();
    this.#send.run();
  }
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
