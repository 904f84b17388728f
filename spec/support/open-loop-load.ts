/**
 * Open-loop load generator. Requests are sent on schedule whether or not earlier requests have
 * completed, so a stall shows in the latency of every request that was due during it.
 */
import { errorPrefix, type RequestSample, type WorkloadClient } from './steady-load.ts';

const tickMs = 2;

/** Issues requests at a fixed rate. */
export class RequestStream {
  readonly startMs: number = performance.now();
  readonly #perSecond: number;
  readonly #send: (index: number, dueMs: number) => Promise<unknown>;
  readonly #maxInFlight: number;
  readonly #timer: NodeJS.Timeout;
  #sent = 0;
  #inFlight = 0;

  /**
   * `send` must not reject. Its `dueMs` is relative to the start of the stream. Sending pauses
   * while `maxInFlight` requests are outstanding, so a slow machine runs at the rate it can
   * sustain.
   */
  constructor(
    perSecond: number,
    send: (index: number, dueMs: number) => Promise<unknown>,
    maxInFlight: number = Number.POSITIVE_INFINITY,
  ) {
    this.#perSecond = perSecond;
    this.#send = send;
    this.#maxInFlight = maxInFlight;
    this.#timer = setInterval(() => this.#sendDue(), tickMs);
  }

  get sent(): number {
    return this.#sent;
  }

  get nowMs(): number {
    return performance.now() - this.startMs;
  }

  /** Stops sending and waits for the outstanding replies. */
  async stop(): Promise<void> {
    clearInterval(this.#timer);
    while (this.#inFlight > 0) await new Promise((resolve) => setTimeout(resolve, tickMs));
  }

  #sendDue(): void {
    for (;;) {
      const dueMs = (this.#sent * 1000) / this.#perSecond;
      if (dueMs > this.nowMs || this.#inFlight >= this.#maxInFlight) return;
      this.#inFlight += 1;
      void this.#send(this.#sent, dueMs).finally(() => {
        this.#inFlight -= 1;
      });
      this.#sent += 1;
    }
  }
}

export interface OpenLoopLoadOptions {
  readonly connections: number;
  readonly perSecond: number;
  /** Number of keys to read and write, named `old:0`, `old:1` and so on. */
  readonly keysCount: number;
}

/** A GET/SET workload that only measures latency. Use `steady-load.ts` to check the replies. */
export class OpenLoopLoad {
  readonly samples: RequestSample[] = [];
  readonly #connections: readonly WorkloadClient[];
  readonly #options: OpenLoopLoadOptions;
  readonly #textOf: (key: string) => string;
  readonly #stream: RequestStream;

  constructor(
    nodes: readonly { connect(): WorkloadClient }[],
    textOf: (key: string) => string,
    options: OpenLoopLoadOptions,
  ) {
    this.#options = options;
    this.#textOf = textOf;
    this.#connections = Array.from({ length: options.connections }, (_, index) => {
      const connection = nodes[index % nodes.length]?.connect();
      if (connection === undefined) throw new Error('the workload needs at least one node');
      return connection;
    });
    this.#stream = new RequestStream(options.perSecond, (index, dueMs) => this.#send(index, dueMs));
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
    const reply =
      command === 'GET' ? connection?.get(key) : connection?.set(key, this.#textOf(key));
    const error = await Promise.resolve(reply).then(() => '', errorPrefix);
    this.samples.push({ command, node, atMs, ms: this.nowMs - atMs, error });
  }
}
