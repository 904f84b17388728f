/** Records histories by running concurrent clients against real servers over TCP. */
import { SeededRandom } from '../sim/seeded-random.ts';
import { RawClient, type RawReply } from '../support/raw-client.ts';
import type { Reply } from './history.ts';
import { fencePlainSet, mixNames, RequestMix } from './mix.ts';
import { type Connection, HistoryRecorder } from './recorder.ts';

const timeoutMs = 15_000;
const reconnectMs = 10;

export interface HistoryOptions {
  /** Determines the requests, but not their timing or replies. */
  readonly seed: number;
  /** The node index of each client. `portOf` returns a node's current port. */
  readonly clients: readonly number[];
  readonly portOf: (node: number) => number;
  /** Number of requests per client. */
  readonly requests: number;
  readonly maxThinkMs: number;
  readonly fencesPlainSets?: boolean;
  /** Clients keep sending requests until this promise resolves. */
  readonly until?: Promise<unknown>;
}

/** Runs all clients concurrently on the same few keys and returns the recorded history. */
export async function recordHistory(options: HistoryOptions): Promise<HistoryRecorder> {
  const random = new SeededRandom(options.seed);
  const mix = new RequestMix(
    random,
    random.pick(mixNames),
    `h${process.pid % 1000}:${options.seed}`,
  );
  const recorder = new HistoryRecorder(() => performance.now());
  let isDone = options.until === undefined;
  void options.until?.then(() => {
    isDone = true;
  });
  const runClient = async (node: number, client: number): Promise<void> => {
    let link: SocketConnection | undefined;
    for (let left = options.requests; left > 0 || !isDone; left -= 1) {
      if (options.maxThinkMs > 0) await sleep(random.below(options.maxThinkMs + 1));
      link ??= await connect(() => options.portOf(node));
      const request = options.fencesPlainSets ? fencePlainSet(mix.next()) : mix.next();
      if (await recorder.perform(link, { client, node }, request)) continue;
      link.close();
      link = undefined;
    }
    link?.close();
  };
  await Promise.all(options.clients.map(runClient));
  return recorder;
}

async function connect(port: () => number): Promise<SocketConnection> {
  for (const endMs = performance.now() + timeoutMs; ; await sleep(reconnectMs)) {
    try {
      return new SocketConnection(
        await RawClient.connect(port(), { buffers: true, integersAsText: true }),
      );
    } catch (error) {
      if (performance.now() > endMs) throw error;
    }
  }
}

class SocketConnection implements Connection {
  readonly #client: RawClient;

  constructor(client: RawClient) {
    this.#client = client;
  }

  async send(words: readonly string[]): Promise<Reply> {
    const timer = setTimeout(() => this.close(), timeoutMs);
    try {
      return replyOf(await this.#client.command(...words));
    } finally {
      clearTimeout(timer);
    }
  }

  close(): void {
    this.#client.socket.destroy();
  }
}

function replyOf(reply: RawReply): Reply {
  if (reply instanceof Error) return `-${reply.message}`;
  if (Buffer.isBuffer(reply)) return reply.toString('latin1');
  if (typeof reply === 'string') return Number(reply);
  return Array.isArray(reply) ? reply.map(replyOf) : reply;
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => {
    setTimeout(resolve, ms);
  });
}
