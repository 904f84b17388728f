/**
 * One connection of the load generator. It sends requests and measures the latency of each reply.
 * All connections share one read buffer; redis-parser retains incomplete input, so it is given a
 * copy.
 */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import Denque from 'denque';
import RedisParser from 'redis-parser';
import { encodeRequest } from '../spec/support/raw-client.ts';

export interface Endpoint {
  readonly host: string;
  readonly port: number;
}

/** Collects the latencies and errors of all connections. */
export interface ReplySink {
  /** Number of replies that make up one measured operation. */
  readonly repliesCount: number;
  onReply(latencyMicros: number): void;
  /** Called instead of `onReply` for an operation that failed. */
  onError(error: Error): void;
}

interface Waiter {
  resolve(): void;
  reject(error: Error): void;
}

/** Operations that were sent together. */
interface Batch {
  /** The scheduled send time. */
  readonly dueMicros: number;
  readonly endsWithWait: boolean;
  unansweredCount: number;
  /** Successful operations that the reply to WAIT will complete. */
  unconfirmedCount: number;
}

const waitRequest = encodeRequest('WAIT', '1', '10000');
const readBuffer = Buffer.allocUnsafe(64 * 1024);

export class LoadConnection {
  readonly #socket: Socket;
  readonly #due = new Denque<Batch>();
  readonly #sink: ReplySink;
  readonly #parser: RedisParser;
  #nowMicros = 0;
  #repliesCount = 0;
  /** The first error among the replies to the current operation. */
  #error: Error | undefined;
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
      returnReply: (reply: unknown) => this.#reply(reply),
      returnError: (error: Error) => this.#reply(error),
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

  /** With `endsWithWait`, the operations complete only when a replica has acknowledged them. */
  send(requests: Buffer, count: number, dueMicros: number, endsWithWait: boolean): void {
    this.#due.push({ dueMicros, endsWithWait, unansweredCount: count, unconfirmedCount: 0 });
    this.#socket.write(endsWithWait ? Buffer.concat([requests, waitRequest]) : requests);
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

  #reply(reply: unknown): void {
    const batch = this.#due.peekFront();
    if (batch === undefined) this.#fail(new Error(`unexpected reply: ${reply}`));
    else if (batch.unansweredCount === 0) this.#handleWaitReply(batch, reply);
    else this.#handleCommandReply(batch, reply);
  }

  #handleCommandReply(batch: Batch, reply: unknown): void {
    this.#error ??= findError(reply);
    this.#repliesCount += 1;
    if (this.#repliesCount % this.#sink.repliesCount !== 0) return;
    if (this.#error !== undefined) this.#sink.onError(this.#error);
    else if (batch.endsWithWait) batch.unconfirmedCount += 1;
    else this.#sink.onReply(this.#nowMicros - batch.dueMicros);
    this.#error = undefined;
    batch.unansweredCount -= 1;
    if (batch.unansweredCount === 0 && !batch.endsWithWait) this.#due.shift();
  }

  #handleWaitReply({ unconfirmedCount, dueMicros }: Batch, reply: unknown): void {
    for (let index = 0; index < unconfirmedCount; index += 1) {
      if (Number(reply) >= 1) this.#sink.onReply(this.#nowMicros - dueMicros);
      else this.#sink.onError(new Error(`WAIT 1 returned ${reply}`));
    }
    this.#due.shift();
  }

  #fail(error: Error): void {
    this.#failure ??= error;
    this.#waiter?.reject(this.#failure);
  }
}

/** Also looks inside an array, where EXEC reports its failed commands. */
function findError(reply: unknown): Error | undefined {
  if (Array.isArray(reply)) return reply.find((element) => element instanceof Error);
  return reply instanceof Error ? reply : undefined;
}

/** Returns the microseconds since the process started. */
export function nowMicros(): number {
  return Math.round(performance.now() * 1000);
}
