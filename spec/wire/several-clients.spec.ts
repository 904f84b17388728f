/**
 * Compares random multi-client command sequences with redis-server. The clients block on keys,
 * track the keys they read (CLIENT TRACKING), and modify the keys that others are blocked on or
 * tracking.
 */

import { expect } from 'chai';
import * as fc from 'fast-check';
import { useComparedServer } from '../support/compare-with-redis.ts';
import { encodeRequest, RawClient } from '../support/raw-client.ts';
import { splitFrames } from '../support/resp-frames.ts';
import { describeIfInstalled, useRedis } from '../support/server-process.ts';
import { arbitraryCommand } from './random-commands.ts';

const key = fc.constantFrom('a', 'b', 'c');
const value = fc.constantFrom('1', '2', 'x');
const end = fc.constantFrom('LEFT', 'RIGHT');

const request = fc.oneof(
  ...[
    ['RPUSH', key, value],
    ['LPUSH', key, value, value],
    ['ZADD', key, value.filter((score) => score !== 'x'), value],
    ['SET', key, value],
    ['DEL', key],
    ['DEL', key],
    ['RENAME', key, key],
    ['COPY', key, key, 'REPLACE'],
    ['LMOVE', key, key, end, end],
    ['LPOP', key],
    ['ZPOPMIN', key],
    ['GET', key],
    ['LRANGE', key, '0 -1'],
    ['ZRANGE', key, '0 -1'],
    ['BLPOP', key, key, '0'],
    ['BRPOP', key, '0'],
    ['BZPOPMIN', key, key, '0'],
    ['BLMPOP 0 1', key, end, 'COUNT 2'],
    ['BZMPOP 0 1', key, 'MAX'],
  ].map((parts) => arbitraryCommand(parts)),
);
const clientsCount = 4;
const timeoutMs = 10_000;
const randomSteps = fc.array(fc.tuple(fc.nat(clientsCount - 1), request), {
  minLength: 10,
  maxLength: 40,
  size: 'max',
});

/**
 * Waits for a condition. A timeout is not an error, because the next assertion shows what is
 * missing.
 */
async function until(condition: () => boolean): Promise<void> {
  const endMs = performance.now() + timeoutMs;
  while (!condition() && performance.now() < endMs) {
    await new Promise((resolve) => setImmediate(resolve));
  }
}

/** A RESP3 connection that records everything it receives. */
class RecordingClient {
  /** Number of requests sent. */
  sentCount = 0;
  readonly #client: RawClient;

  static async connect(port: number): Promise<RecordingClient> {
    const client = await RawClient.connect(port, { undecoded: true });
    const listener = new RecordingClient(client);
    await listener.sendAndWait('HELLO 3');
    return listener;
  }

  private constructor(client: RawClient) {
    this.#client = client;
  }

  send(text: string): void {
    this.sentCount += 1;
    this.#client.send(encodeRequest(...text.split(' ')));
  }

  async sendAndWait(text: string): Promise<void> {
    this.send(text);
    await until(() => !this.isWaiting);
  }

  get isWaiting(): boolean {
    return this.replies.length < this.sentCount;
  }

  get replies(): readonly string[] {
    return this.#frames.filter((frame) => !frame.startsWith('>'));
  }

  /** Push messages, sorted because one command may trigger them in any order. */
  get messages(): readonly string[] {
    return this.#frames.filter((frame) => frame.startsWith('>')).sort();
  }

  get #frames(): readonly string[] {
    return splitFrames(this.#client.received).frames.map((frame) => frame.toString('latin1'));
  }

  close(): Promise<void> {
    return this.#client.close();
  }
}

/** The clients of one freshly flushed server. */
class ClientGroup {
  readonly clients: readonly RecordingClient[];
  readonly #control: RecordingClient;

  static async connect(port: number): Promise<ClientGroup> {
    const control = await RecordingClient.connect(port);
    await control.sendAndWait('FLUSHALL');
    const clients: RecordingClient[] = [];
    while (clients.length < clientsCount) {
      const client = await RecordingClient.connect(port);
      await client.sendAndWait('CLIENT TRACKING ON');
      clients.push(client);
    }
    return new ClientGroup(clients, control);
  }

  private constructor(clients: readonly RecordingClient[], control: RecordingClient) {
    this.clients = clients;
    this.#control = control;
  }

  /**
   * Waits until every non-blocked request has been answered. This takes three PINGs: the server may
   * read the first before the request, and reply to the second in the same tick as the request.
   */
  async settle(): Promise<void> {
    for (let round = 0; round < 3; round += 1) await this.#control.sendAndWait('PING');
    await new Promise((resolve) => setImmediate(resolve));
  }

  /** Everything each client received, except the server-specific HELLO reply. */
  get received(): readonly (readonly string[])[] {
    return this.clients.map(({ replies, messages }) => [...replies.slice(1), ...messages]);
  }

  async close(): Promise<void> {
    for (const client of [...this.clients, this.#control]) await client.close();
  }
}

describeIfInstalled('redis-server', 'Several clients', () => {
  const server = useComparedServer();
  const redis = useRedis();

  it('receive the same replies, wakeups and invalidations as on redis-server', async () => {
    await fc.assert(
      fc.property(randomSteps, async (steps) => {
        const theirs = await ClientGroup.connect(redis().port);
        const ours = await ClientGroup.connect(server().port);
        try {
          for (const [client, text] of steps) {
            if (theirs.clients[client]?.isWaiting) continue;
            for (const { clients } of [theirs, ours]) clients[client]?.send(text);
            await theirs.settle();
            await ours.settle();
            await until(() => countOf(ours) >= countOf(theirs));
            expect(ours.received, text).to.deep.equal(theirs.received);
          }
        } finally {
          await theirs.close();
          await ours.close();
        }
      }),
      { numRuns: 30, endOnFailure: true },
    );
  });
});

function countOf({ received }: ClientGroup): number {
  return received.flat().length;
}
