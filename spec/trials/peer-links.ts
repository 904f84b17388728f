/**
 * A TCP proxy that can block, delay, throttle and reset the links between nodes. It listens on each
 * node's announced peer address and identifies the connecting node by the id in the first handshake
 * message.
 *
 * A cut link buffers bytes and delivers them when it heals, as TCP does after temporary packet
 * loss. A cut can apply to one direction or both. Connection attempts still succeed during a cut;
 * use the `cables` fixture (namespaces.ts) to drop those too.
 */
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { nonceBytes } from '../../lib/cluster/transport/handshake.ts';
import type { RingNode } from '../support/ring-process.ts';
import { sleep } from './sleep.ts';

/** Impairments applied to one direction of a link. */
export interface LinkCondition {
  readonly isCut?: boolean;
  readonly delayMs?: number;
  readonly bytesPerSecond?: number;
}

const healthy: LinkCondition = {};
/** Offset of the node id in the first handshake message, after the magic, version and nonce. */
const idOffset = 5 + nonceBytes;
const idBytes = 20;
/** The proxy stops reading from the sender while more than this many bytes are buffered. */
const maxBufferedBytes = 256 * 1024;

export class PeerLinks {
  readonly #indexes = new Map<string, number>();
  readonly #conditions = new Map<string, LinkCondition>();
  readonly #servers: Server[] = [];
  readonly #links = new Set<Link>();
  #nextChange = Promise.withResolvers<void>();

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

  /**
   * Fetches the node ids. Call this before setting conditions, because a node that lost its disk
   * has a new id.
   */
  async identify(nodes: readonly Pick<RingNode, 'info'>[]): Promise<void> {
    for (const [index, node] of nodes.entries()) {
      this.#indexes.set(await node.info('node_id'), index);
    }
    this.#announceChange();
  }

  /** Sets the condition for traffic from node `from` to node `to`. */
  set(from: number, to: number, condition: LinkCondition = healthy): void {
    this.#conditions.set(`${from}>${to}`, condition);
    this.#announceChange();
  }

  /** Sets the condition in both directions on every link between the two groups. */
  setBetween(ones: readonly number[], others: readonly number[], condition?: LinkCondition): void {
    for (const one of ones) {
      for (const other of others) {
        this.set(one, other, condition);
        this.set(other, one, condition);
      }
    }
  }

  /** Resets every connection for which `matches` returns true. */
  reset(matches: (from: number, to: number) => boolean): void {
    for (const { dialler, to, sockets } of this.#links) {
      if (!matches(this.#indexOf(dialler), to)) continue;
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
    const hello = await readAtLeast(dialler, idOffset + idBytes);
    const id = hello.toString('hex', idOffset, idOffset + idBytes);
    const link = { dialler: id, to, sockets };
    this.#links.add(link);
    target.once('close', () => this.#links.delete(link));
    dialler.unshift(hello);
    const changed = (): Promise<void> => this.#nextChange.promise;
    const outbound = (): LinkCondition => this.#conditionOf(this.#indexOf(id), to);
    const inbound = (): LinkCondition => this.#conditionOf(to, this.#indexOf(id));
    void forward(dialler, target, { condition: outbound, changed });
    void forward(target, dialler, { condition: inbound, changed });
  }

  #announceChange(): void {
    this.#nextChange.resolve();
    this.#nextChange = Promise.withResolvers();
  }

  /** Resolves a node id on every use, because links are established before the ids are known. */
  #indexOf(id: string): number {
    return this.#indexes.get(id) ?? -1;
  }

  #conditionOf(from: number, to: number): LinkCondition {
    return this.#conditions.get(`${from}>${to}`) ?? healthy;
  }
}

interface Link {
  /** Id of the node that opened the connection. */
  readonly dialler: string;
  readonly to: number;
  readonly sockets: readonly [Socket, Socket];
}

/** One direction of a link. */
interface Direction {
  condition(): LinkCondition;
  /**
   * Resolves when the condition may have changed. Nodes keep dialling during a cut, so polling for each
   * of their connections would slow down the clients that share this process.
   */
  changed(): Promise<void>;
}

/**
 * Waits for any of the given events. There is no need to list `error`, because `close` follows it.
 */
function waitForAny(socket: Socket, events: readonly string[]): Promise<void> {
  return new Promise((resolve) => {
    const onEvent = (): void => {
      for (const event of events) socket.off(event, onEvent);
      resolve();
    };
    for (const event of events) socket.on(event, onEvent);
  });
}

/** Reads at least `count` bytes, or fewer if the socket closes first. */
async function readAtLeast(socket: Socket, count: number): Promise<Buffer> {
  const chunks: Buffer[] = [];
  while (!socket.readableEnded && !socket.destroyed) {
    const chunk = socket.read() as Buffer | null;
    if (chunk !== null) chunks.push(chunk);
    const bytes = Buffer.concat(chunks);
    if (bytes.length >= count) return bytes;
    await waitForAny(socket, ['readable', 'close']);
  }
  return Buffer.concat(chunks);
}

/**
 * Forwards data from one socket to the other under the current condition, then propagates the
 * close.
 */
async function forward(from: Socket, to: Socket, direction: Direction): Promise<void> {
  const buffered: { readonly chunk: Buffer; readonly atMs: number }[] = [];
  let bufferedBytes = 0;
  let wake = (): void => {};
  from.on('data', (chunk: Buffer) => {
    buffered.push({ chunk, atMs: performance.now() });
    bufferedBytes += chunk.length;
    if (bufferedBytes > maxBufferedBytes) from.pause();
    wake();
  });
  from.on('close', () => wake());
  while (buffered.length > 0 || !from.destroyed) {
    const next = buffered.shift();
    if (next === undefined) {
      await new Promise<void>((resolve) => {
        wake = resolve;
      });
      continue;
    }
    await waitForDelivery(next.atMs, next.chunk.length, direction);
    if (to.destroyed) break;
    if (!to.write(next.chunk)) await waitForAny(to, ['drain', 'close']);
    bufferedBytes -= next.chunk.length;
    if (bufferedBytes <= maxBufferedBytes) from.resume();
  }
  while (direction.condition().isCut) await direction.changed();
  from.destroy();
  to.destroy();
}

/** Waits until a chunk sent at `atMs` is due for delivery under the current condition. */
async function waitForDelivery(
  atMs: number,
  bytes: number,
  { condition, changed }: Direction,
): Promise<void> {
  const { bytesPerSecond } = condition();
  if (bytesPerSecond !== undefined) await sleep((bytes / bytesPerSecond) * 1000);
  for (;;) {
    const { isCut, delayMs = 0 } = condition();
    const leftMs = atMs + delayMs - performance.now();
    if (isCut !== true && leftMs <= 0) return;
    await (isCut === true ? changed() : sleep(leftMs));
  }
}
