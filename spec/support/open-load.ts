/**
 * Open-loop load generator. Requests are sent on schedule whether or not earlier requests have
 * completed, so a stall shows in the latency of every request that was due during it.
 */
import { type Connection, errorWord, type Sample } from './steady-load.ts';

const tickMs = 2;

/** Issues requests at a fixed rate. */
export class Stream {
  readonly beganMs: number = performance.now();
  readonly #perSecond: number;
  readonly #ask: (index: number, dueMs: number) => Promise<unknown>;
  readonly #openMost: number;
  readonly #timer: NodeJS.Timeout;
  #sent = 0;
  #open = 0;

  /**
   * `send` must not reject. Its `dueMs` is relative to the start of the stream. Sending pauses
   * while `maxInFlight` requests are outstanding, so a slow machine runs at the rate it can
   * sustain.
   */
  constructor(
    perSecond: number,
    ask: (index: number, dueMs: number) => Promise<unknown>,
    openMost: number = Number.POSITIVE_INFINITY,
  ) {
    this.#perSecond = perSecond;
    this.#ask = ask;
    this.#openMost = openMost;
    this.#timer = setInterval(() => this.#sendDue(), tickMs);
  }

  get sent(): number {
    return this.#sent;
  }

  get nowMs(): number {
    return performance.now() - this.beganMs;
  }

  /** Stops sending and waits for the outstanding replies. */
  async stop(): Promise<void> {
    clearInterval(this.#timer);
    while (this.#open > 0) await new Promise((resolve) => setTimeout(resolve, tickMs));
  }

  #sendDue(): void {
    for (;;) {
      const dueMs = (this.#sent * 1000) / this.#perSecond;
      if (dueMs > this.nowMs || this.#open >= this.#openMost) return;
      this.#open += 1;
      void this.#ask(this.#sent, dueMs).finally(() => {
        this.#open -= 1;
      });
      this.#sent += 1;
    }
  }
}

export interface OpenLoadOptions {
  readonly connections: number;
  readonly perSecond: number;
  /** Number of keys to read and write, named `old:0`, `old:1` and so on. */
  readonly keysCount: number;
}

/** A GET/SET workload that only measures latency. Use `steady-load.ts` to check the replies. */
export class OpenLoad {
  readonly samples: Sample[] = [];
  readonly #connections: readonly Connection[];
  readonly #options: OpenLoadOptions;
  readonly #textOf: (key: string) => string;
  readonly #stream: Stream;

  constructor(
    nodes: readonly { connect(): Connection }[],
    textOf: (key: string) => string,
    options: OpenLoadOptions,
  ) {
    this.#options = options;
    this.#textOf = textOf;
    this.#connections = Array.from({ length: options.connections }, (_, index) => {
      const connection = nodes[index % nodes.length]?.connect();
      if (connection === undefined) throw new Error('the workload needs at least one node');
      return connection;
    });
    this.#stream = new Stream(options.perSecond, (index, dueMs) => this.#send(index, dueMs));
  }

  get nowMs(): number {
    return this.#stream.nowMs;
  }

  /** Stops sending, waits for the outstanding replies and disconnects. */
  async stop(): Promise<void> {
    await this.#stream.stop();
    for (const connection of this.#connections) connection.disconnect();
  }

  async #send(index: number, atMs: number): Promise<void> {
    const node = index % this.#connections.length;
    const connection = this.#connections[node];
    const key = `old:${Math.floor(Math.random() * this.#options.keysCount)}`;
    const command = index % 2 === 0 ? 'GET' : 'SET';
    const answer =
      command === 'GET' ? connection?.get(key) : connection?.set(key, this.#textOf(key));
    const error = await Promise.resolve(answer).then(() => '', errorWord);
    this.samples.push({ command, node, atMs, ms: this.nowMs - atMs, error });
  }
}
