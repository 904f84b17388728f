/**
 * The links between the nodes of a ring, led through this process, where they can be cut, slowed
 * down and broken: a listener for each node, at the address by which its peers know it. Which
 * node dials is read from the first message of the handshake, which carries the dialler's id.
 *
 * A cut holds bytes back, as a network does that loses packets for a while: when it is over they
 * arrive. It works in one direction or in both. What a cable that is pulled does to connections
 * that are made meanwhile, only `cables` show (namespaces.ts).
 */
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { nonceBytes } from '../../lib/cluster/transport/handshake.ts';
import type { RingNode } from '../support/ring-process.ts';
import { sleep } from './trial.ts';

/** What bytes meet on their way from one node to another. */
export interface Condition {
  readonly isCut?: boolean;
  readonly delayMs?: number;
  readonly bytesPerSecond?: number;
}

const clear: Condition = {};
/** Behind the magic and the version of the first message. */
const idAt = 5 + nonceBytes;
const idBytes = 20;
/** More is not taken from the sender until some has gone. */
const heldBytesMax = 256 * 1024;
const lookMs = 5;

export class PeerLinks {
  readonly #indexes = new Map<string, number>();
  readonly #conditions = new Map<string, Condition>();
  readonly #servers: Server[] = [];
  readonly #links = new Set<Link>();

  static hostOf(index: number): string {
    return `127.0.1.${index + 1}`;
  }

  async open(
    { peerHost, host, peerPort }: Pick<RingNode, 'peerHost' | 'host' | 'peerPort'>,
    index: number,
  ): Promise<void> {
    const server = createServer({ noDelay: true }, (dialler) => {
      void this.#accept(dialler, connect({ host, port: peerPort, noDelay: true }), index);
    });
    server.listen({ host: peerHost, port: peerPort });
    await once(server, 'listening');
    this.#servers.push(server);
  }

  /** Before conditions are set: a node that lost its disk has a new id. */
  async identify(nodes: readonly Pick<RingNode, 'info'>[]): Promise<void> {
    for (const [index, node] of nodes.entries()) {
      this.#indexes.set(await node.info('node_id'), index);
    }
  }

  /** For bytes from the one to the other. */
  set(from: number, to: number, condition: Condition = clear): void {
    this.#conditions.set(`${from}>${to}`, condition);
  }

  /** For bytes in both directions, between any two of different sides. */
  between(ones: readonly number[], others: readonly number[], condition?: Condition): void {
    for (const one of ones) {
      for (const other of others) {
        this.set(one, other, condition);
        this.set(other, one, condition);
      }
    }
  }

  /** Breaks every connection of which `isMeant` says so. */
  reset(isMeant: (from: number, to: number) => boolean): void {
    for (const { dialler, to, sockets } of this.#links) {
      if (!isMeant(this.#indexOf(dialler), to)) continue;
      for (const socket of sockets) socket.resetAndDestroy();
    }
  }

  close(): void {
    for (const server of this.#servers) server.close();
    for (const { sockets } of this.#links) for (const socket of sockets) socket.destroy();
  }

  async #accept(dialler: Socket, target: Socket, to: number): Promise<void> {
    const sockets = [dialler, target] as const;
    for (const socket of sockets) socket.on('error', () => socket.destroy());
    const hello = await firstBytes(dialler, idAt + idBytes);
    const id = hello.toString('hex', idAt, idAt + idBytes);
    const link = { dialler: id, to, sockets };
    this.#links.add(link);
    target.once('close', () => this.#links.delete(link));
    dialler.unshift(hello);
    void carry(dialler, target, () => this.#conditionOf(this.#indexOf(id), to));
    void carry(target, dialler, () => this.#conditionOf(to, this.#indexOf(id)));
  }

  /** Asked each time: links exist before the ids of the nodes are known. */
  #indexOf(id: string): number {
    return this.#indexes.get(id) ?? -1;
  }

  #conditionOf(from: number, to: number): Condition {
    return this.#conditions.get(`${from}>${to}`) ?? clear;
  }
}

interface Link {
  /** Its node id. */
  readonly dialler: string;
  readonly to: number;
  readonly sockets: readonly [Socket, Socket];
}

/** An error is none of them: `close` follows it. */
function firstOf(socket: Socket, events: readonly string[]): Promise<void> {
  return new Promise((resolve) => {
    const heard = (): void => {
      for (const event of events) socket.off(event, heard);
      resolve();
    };
    for (const event of events) socket.on(event, heard);
  });
}

/** Fewer if that is all that comes. */
async function firstBytes(socket: Socket, count: number): Promise<Buffer> {
  const chunks: Buffer[] = [];
  while (!socket.readableEnded && !socket.destroyed) {
    const chunk = socket.read() as Buffer | null;
    if (chunk !== null) chunks.push(chunk);
    const bytes = Buffer.concat(chunks);
    if (bytes.length >= count) return bytes;
    await firstOf(socket, ['readable', 'close']);
  }
  return Buffer.concat(chunks);
}

/** All that comes from the one, to the other, and its end as well. */
async function carry(from: Socket, to: Socket, condition: () => Condition): Promise<void> {
  const held: { readonly chunk: Buffer; readonly atMs: number }[] = [];
  let heldBytes = 0;
  let wake = (): void => {};
  from.on('data', (chunk: Buffer) => {
    held.push({ chunk, atMs: performance.now() });
    heldBytes += chunk.length;
    if (heldBytes > heldBytesMax) from.pause();
    wake();
  });
  from.on('close', () => wake());
  while (held.length > 0 || !from.destroyed) {
    const next = held.shift();
    if (next === undefined) {
      await new Promise<void>((resolve) => {
        wake = resolve;
      });
      continue;
    }
    await passage(next.atMs, next.chunk.length, condition);
    if (to.destroyed) break;
    if (!to.write(next.chunk)) await firstOf(to, ['drain', 'close']);
    heldBytes -= next.chunk.length;
    if (heldBytes <= heldBytesMax) from.resume();
  }
  while (condition().isCut) await sleep(lookMs);
  from.destroy();
  to.destroy();
}

/** Settles when bytes that were sent then have arrived. */
async function passage(atMs: number, bytes: number, condition: () => Condition): Promise<void> {
  const { bytesPerSecond } = condition();
  if (bytesPerSecond !== undefined) await sleep((bytes / bytesPerSecond) * 1000);
  for (;;) {
    const { isCut, delayMs = 0 } = condition();
    const leftMs = atMs + delayMs - performance.now();
    if (isCut !== true && leftMs <= 0) return;
    await sleep(isCut === true ? lookMs : leftMs);
  }
}
