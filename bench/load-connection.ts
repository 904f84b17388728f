/**
 * One connection of the load generator. It sends requests and measures the latency of each reply.
 * All connections share one read buffer; redis-parser retains incomplete input, so it is given a
 * copy.
 */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import Denque from 'denque';
import RedisParser from 'redis-parser';

export interface Endpoint {
  readonly host: string;
  readonly port: number;
}

/** Collects the latencies and errors of all connections. */
export interface ReplySink {
  /** Number of replies that make up one measured operation. */
  readonly repliesCount: number;
  onReply(latencyMicros: number): void;
  /** Called for an error reply, in addition to `onReply`. */
  onError(error: Error): void;
}

interface Waiter {
  resolve(): void;
  reject(error: Error): void;
}

const readBuffer = Buffer.allocUnsafe(64 * 1024);

export class LoadConnection {
  readonly #socket: Socket;
  /** The scheduled send time of each command that is awaiting its reply. */
  readonly #due = new Denque<number>();
  readonly #sink: ReplySink;
  readonly #parser: RedisParser;
  #nowMicros = 0;
  #repliesCount = 0;
  #waiter: Waiter | undefined;
  #failure: Error | undefined;

  static async open(endpoint: Endpoint, sink: ReplySink): Promise<LoadConnection> {
    const connection = new LoadConnection(endpoint, sink);
    await once(connection.#socket, 'connect');
    return connection;
  }

  private constructor(endpoint: Endpoint, sink: ReplySink) {
    this.#sink = sink;
    this.#parser = new RedisParser({
      returnReply: () => this.#reply(),
      returnError: (error: Error) => {
        sink.onError(error);
        this.#reply();
      },
      returnFatalError: (error: Error) => this.#fail(error),
      returnBuffers: true,
    });
    const callback = (count: number): boolean => {
      this.#receive(Buffer.from(readBuffer.subarray(0, count)));
      return true;
    };
    this.#socket = connect({
      ...endpoint,
      noDelay: true,
      onread: { buffer: readBuffer, callback },
    });
    this.#socket.on('error', (error) => this.#fail(error));
    this.#socket.on('close', () => this.#fail(new Error('the server closed the connection')));
  }

  send(requests: Buffer, count: number, dueMicros: number): void {
    for (let index = 0; index < count; index += 1) this.#due.push(dueMicros);
    this.#socket.write(requests);
  }

  /** Resolves once all replies have arrived. Rejects if the connection closes first. */
  idle(): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    if (this.#due.length === 0) return Promise.resolve();
    return new Promise((resolve, reject) => {
      this.#waiter = { resolve, reject };
    });
  }

  close(): void {
    this.#socket.destroy();
  }

  #receive(chunk: Buffer): void {
    this.#nowMicros = nowMicros();
    this.#parser.execute(chunk);
    if (this.#due.length === 0) this.#waiter?.resolve();
  }

  #reply(): void {
    this.#repliesCount += 1;
    if (this.#repliesCount % this.#sink.repliesCount !== 0) return;
    this.#sink.onReply(this.#nowMicros - (this.#due.shift() ?? this.#nowMicros));
  }

  #fail(error: Error): void {
    this.#failure ??= error;
    this.#waiter?.reject(this.#failure);
  }
}

/** Returns the microseconds since the process started. */
export function nowMicros(): number {
  return Math.round(performance.now() * 1000);
}
