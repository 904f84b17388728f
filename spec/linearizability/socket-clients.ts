/** Records histories by running concurrent clients against real servers over TCP. */
import { SeededRandom } from '../sim/seeded-random.ts';
import { RawClient, type RawReply } from '../support/raw-client.ts';
import type { Reply } from './history.ts';
import { mixNames, RequestMix } from './mix.ts';
import { type Connection, Recorder } from './recorder.ts';

const patienceMs = 15_000;
const reconnectMs = 10;

export interface Game {
  /** Determines the requests, but not their timing or replies. */
  readonly seed: number;
  /** The node index of each client. `portOf` returns a node's current port. */
  readonly clients: readonly number[];
  readonly portOf: (node: number) => number;
  /** Number of requests per client. */
  readonly requests: number;
  readonly thinkMsMax: number;
  /** Clients keep sending requests until this promise resolves. */
  readonly until?: Promise<unknown>;
}

/** Runs all clients concurrently on the same few keys and returns the recorded history. */
export async function playHistory(game: Game): Promise<Recorder> {
  const random = new SeededRandom(game.seed);
  const mix = new RequestMix(random, random.pick(mixNames), `h${process.pid % 1000}:${game.seed}`);
  const recorder = new Recorder(() => performance.now());
  let isOver = game.until === undefined;
  void game.until?.then(() => {
    isOver = true;
  });
  const play = async (node: number, client: number): Promise<void> => {
    let link: Link | undefined;
    for (let left = game.requests; left > 0 || !isOver; left -= 1) {
      if (game.thinkMsMax > 0) await sleep(random.below(game.thinkMsMax + 1));
      link ??= await connect(() => game.portOf(node));
      if (await recorder.perform(link, { client, node }, mix.next())) continue;
      link.close();
      link = undefined;
    }
    link?.close();
  };
  await Promise.all(game.clients.map(play));
  return recorder;
}

async function connect(port: () => number): Promise<Link> {
  for (const endMs = performance.now() + patienceMs; ; await sleep(reconnectMs)) {
    try {
      return new Link(await RawClient.connect(port()));
    } catch (error) {
      if (performance.now() > endMs) throw error;
    }
  }
}

class Link implements Connection {
  readonly #client: RawClient;

  constructor(client: RawClient) {
    this.#client = client;
  }

  async send(words: readonly string[]): Promise<Reply> {
    const timer = setTimeout(() => this.close(), patienceMs);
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
  return Array.isArray(reply) ? reply.map(replyOf) : reply;
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => {
    setTimeout(resolve, ms);
  });
}
