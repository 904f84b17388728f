/**
 * One connection of the load generator: it sends what it is given and takes the time of every reply.
 * All connections read into one buffer; redis-parser keeps what is incomplete, so it gets a copy.
 */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import Denque from 'denque';
import RedisParser from 'redis-parser';

export interface Endpoint {
  readonly host: string;
  readonly port: number;
}

/** What becomes of the replies of all connections. */
export interface ReplySink {
  /** So many replies answer one command. */
  readonly repliesCount: number;
  replied(latencyMicros: number): void;
  /** An error reply; `replied` is told of it too. */
  failed(error: Error): void;
}

interface Waiter {
  resolve(): void;
  reject(error: Error): void;
}

const readBuffer = Buffer.allocUnsafe(64 * 1024);

export class LoadConnection {
  readonly #socket: Socket;
  /** When each command was due that has no reply yet. */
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
        sink.failed(error);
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
    this.#socket.on('close', () => this.#fail(new Error('the server has closed the connection')));
  }

  send(requests: Buffer, count: number, dueMicros: number): void {
    for (let index = 0; index < count; index += 1) this.#due.push(dueMicros);
    this.#socket.write(requests);
  }

  /** Settles when every command has its reply; rejects if the connection closes first. */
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
    this.#sink.replied(this.#nowMicros - (this.#due.shift() ?? this.#nowMicros));
  }

  #fail(error: Error): void {
    this.#failure ??= error;
    this.#waiter?.reject(this.#failure);
  }
}

/** Since the process began. */
export function nowMicros(): number {
  return Math.round(performance.now() * 1000);
}
