/** Runs a temporary ring in this process. Its nodes talk through proxies that can cut the links. */

import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { type Directives, type RedynamoNode, start } from '../../lib/index.ts';

const host = '127.0.0.1';
const timeoutMs = 60_000;

interface Member {
  readonly name: string;
  readonly id: Buffer;
  readonly node: RedynamoNode;
  readonly admin: Redis;
}

export class DemoRing {
  readonly #members: Member[] = [];
  readonly #proxies: Server[] = [];
  /** The names of the nodes that are cut off from the others. */
  #isolated: readonly string[] = [];

  /** Starts nodes named n1, n2 and so on. */
  static async start(size: number, directives: Directives): Promise<DemoRing> {
    const ring = new DemoRing();
    await withTemporaryDirectory((directory) => ring.#startNodes(size, directives, directory));
    await ring.heal();
    return ring;
  }

  async #startNodes(size: number, directives: Directives, directory: string): Promise<void> {
    const names = Array.from({ length: size }, (_, at) => `n${at + 1}`);
    const addresses = await Promise.all(names.map((name) => this.#openProxy(name)));
    await Promise.all(
      addresses.map(async ({ name, peerPort, proxyPort }) => {
        const node = await start({
          ...directives,
          'node-name': name,
          dir: join(directory, name),
          bind: host,
          port: 0,
          'peer-port': peerPort,
          'cluster-announce-bus-port': proxyPort,
          seeds: addresses.map((seed) => `${host}:${seed.proxyPort}`),
          bootstrap: name === 'n1',
        });
        const admin = new Redis(node.port, host);
        const id = Buffer.from(await readInfo(admin, 'node_id'), 'hex');
        this.#members.push({ name, id, node, admin });
      }),
    );
  }

  urlOf(name: string): string {
    const member = this.#members.find((one) => one.name === name);
    if (member === undefined) throw new Error(`there is no node ${name}`);
    return `redis://${host}:${member.node.port}`;
  }

  /** Returns the names of all nodes, starting with the owners of the key. */
  async ownersFirst(key: string): Promise<readonly string[]> {
    const owners = (await this.#members[0]?.admin.call('DYN.RING', 'OWNERS', key)) as string[];
    return [...new Set([...owners, ...this.#members.map(({ name }) => name)])];
  }

  /** Cuts these nodes off from the others, and waits until all nodes have noticed. */
  async partition(names: readonly string[]): Promise<void> {
    this.#isolated = names;
    const others = this.#members.length - names.length;
    await this.#waitFor('members_up', (name) => (names.includes(name) ? names.length : others));
    // A node stops counting a silent peer at once, but gives up on it only after `peer-silence-ms`.
    await setTimeout(1000);
  }

  /** Restores all links, and waits until every write has reached its owners. */
  async heal(): Promise<void> {
    this.#isolated = [];
    await this.#waitFor('members_up', () => this.#members.length);
    await this.#waitFor('hints_pending', () => 0);
  }

  async stop(): Promise<void> {
    for (const { admin } of this.#members) admin.disconnect();
    await Promise.all(this.#members.map(({ node }) => node.stop()));
    for (const proxy of this.#proxies) proxy.close();
  }

  async #openProxy(name: string): Promise<{ name: string; peerPort: number; proxyPort: number }> {
    const probe = createServer();
    const peerPort = await listen(probe);
    const proxy = createServer({ noDelay: true }, (caller) => this.#relay(caller, name, peerPort));
    const proxyPort = await listen(proxy);
    probe.close();
    this.#proxies.push(proxy);
    return { name, peerPort, proxyPort };
  }

  #relay(caller: Socket, name: string, port: number): void {
    const target = connect({ host, port, noDelay: true });
    // The first message on a connection contains the caller's node ID.
    let hello: Buffer | undefined;
    const forward = (from: Socket, to: Socket): void => {
      from.on('error', () => to.destroy()).on('close', () => to.destroy());
      from.on('data', (bytes: Buffer) => {
        hello ??= bytes;
        const callerName = this.#members.find(({ id }) => hello?.includes(id))?.name ?? '';
        if (this.#isolated.includes(callerName) === this.#isolated.includes(name)) to.write(bytes);
        else from.destroy();
      });
    };
    forward(caller, target);
    forward(target, caller);
  }

  async #waitFor(field: string, expected: (name: string) => number): Promise<void> {
    const endMs = Date.now() + timeoutMs;
    for (const { name, admin } of this.#members) {
      while (Number(await readInfo(admin, field)) !== expected(name)) {
        if (Date.now() > endMs) throw new Error(`timed out waiting for ${field} on ${name}`);
        await setTimeout(50);
      }
    }
  }
}

/**
 * The directory is removed when the process exits or is interrupted. An interrupt waits for `start`,
 * because a starting node would create the directory again.
 */
function withTemporaryDirectory(start: (directory: string) => Promise<void>): Promise<void> {
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'])
    process.on(signal, () => void started.finally(() => process.exit(1)));
  const directory = mkdtempSync(join(tmpdir(), 'redynamo-cart-'));
  process.on('exit', () => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }));
  const started = start(directory);
  return started;
}

async function listen(server: Server): Promise<number> {
  await once(server.listen(0, host), 'listening');
  return (server.address() as AddressInfo).port;
}

async function readInfo(redis: Redis, field: string): Promise<string> {
  return new RegExp(`^${field}:(\\w+)`, 'm').exec(await redis.info('dynamo'))?.[1] ?? '';
}
