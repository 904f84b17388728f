/**
 * Runs a ring of real server processes that tests can kill, pause and restart. Each node has its
 * own ports and data directory. The first node creates the ring with `bootstrap yes`.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { peerPortOffset, reservePorts } from './ports.ts';
import {
  type Child,
  createTempDirectory,
  type ExitResult,
  spawnRedynamo,
} from './server-process.ts';

export interface RingOptions {
  readonly nodes: number;
  /** Command-line directives for every node. */
  readonly directives?: readonly string[];
  /** Returns additional directives for the node at `index`. */
  readonly nodeDirectives?: (index: number) => readonly string[];
  /** Returns a wrapper command for the node, such as `env` or `ip netns exec`. */
  readonly prefix?: (index: number) => readonly string[];
  /** Returns the node's entry script. Called at every start; defaults to the current build. */
  readonly program?: (index: number) => string | undefined;
  /** Returns the node's bind address. Defaults to 127.0.0.1. */
  readonly host?: (index: number) => string;
  /** Returns the address that the node announces to peers, if different from its bind address. */
  readonly peerHost?: (index: number) => string;
  /** Called before a node starts for the first time. */
  readonly prepare?: (node: RingNode, index: number) => Promise<void>;
}

export interface MemberStatus {
  readonly name: string;
  readonly zone: string;
  readonly weight: number;
  readonly state: string;
  readonly partitions: number;
  readonly first: number;
  readonly pending: number;
}

export interface RingStatus {
  readonly version: number;
  /** Zero if no layout change is in progress. */
  readonly transition: number;
  readonly members: readonly MemberStatus[];
}

/** Directives that keep a busy test machine from making a node seem to have failed. */
export const patient = ['--peer-silence-ms', '10000', '--request-timeout-ms', '20000'];

/** Timeout for creating a ring or restarting a node. */
const startTimeoutMs = 60_000;
const pollMs = 25;
/**
 * Poll interval as a fraction of the elapsed time, so that polling does not slow long operations.
 */
const pollFraction = 0.05;

export class RingNode {
  readonly name: string;
  readonly host: string;
  readonly peerHost: string;
  readonly port: number;
  readonly peerPort: number;
  readonly dir: string;
  readonly #prefix: readonly string[];
  readonly #program: () => string | undefined;
  #child: Child | undefined;
  #client: Redis | undefined;

  constructor(index: number, port: number, { host, peerHost, prefix, program }: RingOptions) {
    this.name = `n${index + 1}`;
    this.host = host?.(index) ?? '127.0.0.1';
    this.peerHost = peerHost?.(index) ?? this.host;
    this.port = port;
    this.peerPort = port + peerPortOffset;
    this.dir = join(createTempDirectory(), this.name);
    this.#prefix = prefix?.(index) ?? [];
    this.#program = () => program?.(index);
  }

  get pid(): number {
    return this.child.process.pid ?? 0;
  }

  get child(): Child {
    if (this.#child === undefined) throw new Error(`${this.name} has not been started`);
    return this.#child;
  }

  get isStarted(): boolean {
    return this.#child !== undefined;
  }

  /** Everything the node has logged since it last started. */
  get log(): string {
    return this.child.stdout + this.child.stderr;
  }

  spawn(directives: readonly string[]): void {
    const own = ['--node-name', this.name, '--bind', this.host, '--dir', this.dir];
    const ports = ['--port', String(this.port), '--peer-port', String(this.peerPort)];
    const announce = this.peerHost === this.host ? [] : ['--announce-host', this.peerHost];
    const args = [...own, ...ports, ...announce, ...directives];
    this.#child = spawnRedynamo(args, this.#prefix, this.#program());
  }

  /** The harness's control connection, an ioredis client that never retries a command. */
  get client(): Redis {
    this.#client ??= newClient(this);
    return this.#client;
  }

  /** Opens an additional connection, which the caller must close. */
  connect(): Redis {
    return newClient(this);
  }

  disconnect(): void {
    this.#client?.disconnect();
    this.#client = undefined;
  }

  /** Sends a signal and waits for the process to exit. SIGSTOP and SIGCONT return immediately. */
  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    if (signal === 'SIGSTOP' || signal === 'SIGCONT') {
      this.child.process.kill(signal);
      return;
    }
    this.disconnect();
    await this.child.kill(signal);
  }

  async info(field: string): Promise<string> {
    const text = await this.client.info('dynamo');
    const found = new RegExp(`^${field}:(.*?)\r?$`, 'm').exec(text)?.[1];
    if (found === undefined) throw new Error(`INFO of ${this.name} has no ${field}`);
    return found;
  }

  /** Returns the names of the key's owners in preference order. */
  async ownersOf(key: string): Promise<string[]> {
    return (await this.client.call('DYN.RING', 'OWNERS', key)) as string[];
  }

  async status(): Promise<RingStatus> {
    const status = asMap(await this.client.call('DYN.RING', 'STATUS'));
    return {
      version: Number(status.get('version')),
      transition: Number(status.get('transition')),
      members: (status.get('members') as unknown[]).map(parseMember),
    };
  }

  async members(): Promise<readonly MemberStatus[]> {
    return (await this.status()).members;
  }

  /**
   * Returns the values in this node's own replica of the key, or undefined if it is not an owner.
   */
  async local(key: string): Promise<string[] | undefined> {
    const reply = await this.client.call('DYN.GET', key, 'LOCAL');
    return reply === null ? undefined : (reply as [string, string[]])[1];
  }
}

export class RingProcess {
  readonly #nodes: RingNode[];
  readonly #options: RingOptions;

  static async start(options: RingOptions): Promise<RingProcess> {
    const first = await reservePorts(options.nodes);
    const nodes = Array.from(
      { length: options.nodes },
      (_, index) => new RingNode(index, first + index, options),
    );
    const ring = new RingProcess(nodes, options);
    for (const [index, node] of nodes.entries()) await options.prepare?.(node, index);
    for (const [index] of nodes.entries()) ring.#spawn(index);
    await ring.waitUntilAllUp();
    return ring;
  }

  /** Starts a non-member node with the ring's nodes as its seeds. The caller must kill it. */
  static async spawnNonMember(
    { seeds, nodes }: RingProcess,
    directives: readonly string[],
  ): Promise<RingNode> {
    const node = new RingNode(nodes.length, await reservePorts(1), { nodes: 1 });
    node.spawn(['--seeds', seeds, ...directives]);
    return node;
  }

  private constructor(nodes: RingNode[], options: RingOptions) {
    this.#nodes = nodes;
    this.#options = options;
  }

  get nodes(): readonly RingNode[] {
    return this.#nodes;
  }

  get seeds(): string {
    return this.nodes.map(({ peerHost, peerPort }) => `${peerHost}:${peerPort}`).join(',');
  }

  node(index: number): RingNode {
    const found = this.nodes[index];
    if (found === undefined) throw new Error(`there is no node ${index}`);
    return found;
  }

  /** Starts a new node with the existing nodes as seeds. Does not wait for it to join. */
  async add(): Promise<RingNode> {
    const index = this.#nodes.length;
    const node = new RingNode(index, await reservePorts(1), this.#options);
    await this.#options.prepare?.(node, index);
    this.#nodes.push(node);
    this.#spawn(index);
    return node;
  }

  /** Waits until no other node lists this node as a member or has a layout change in progress. */
  async waitForRemoval({ name }: RingNode, timeoutMs: number = startTimeoutMs): Promise<void> {
    const others = this.#nodes.filter((node) => node.name !== name);
    const isGone = async (): Promise<boolean> => {
      const all = await Promise.all(others.map((node) => node.status()));
      return all.every(
        ({ transition, members }) => transition === 0 && !members.some((one) => one.name === name),
      );
    };
    await until(`${name} is no longer a member`, isGone, timeoutMs);
  }

  /** Decommissions a node with DYN.RING LEAVE, waits for the handoff, then stops and deletes it. */
  async leave(node: RingNode, timeoutMs: number = startTimeoutMs): Promise<void> {
    await this.node(node === this.#nodes[0] ? 1 : 0).client.call('DYN.RING', 'LEAVE', node.name);
    await this.waitForRemoval(node, timeoutMs);
    await this.drop(node);
  }

  /** Stops a node that has left the ring and deletes its directory. */
  async drop(node: RingNode): Promise<void> {
    await node.kill('SIGTERM');
    this.#nodes.splice(this.#nodes.indexOf(node), 1);
    rmSync(join(node.dir, '..'), { recursive: true, force: true });
  }

  /** Restarts a stopped node on its existing directory and waits until it accepts commands. */
  async restart(index: number, ...extra: readonly string[]): Promise<void> {
    this.#spawn(index, extra);
    await this.waitUntilReady(index);
  }

  /** Restarts all nodes without seeds, so they must use the peer addresses stored on disk. */
  async restartAllWithoutSeeds(): Promise<void> {
    for (const [index, node] of this.nodes.entries()) node.spawn(this.#directives(index));
    await this.waitUntilAllUp();
  }

  async killAll(signal: NodeJS.Signals = 'SIGKILL'): Promise<readonly ExitResult[]> {
    for (const node of this.nodes) node.disconnect();
    return Promise.all(this.nodes.map(({ child }) => child.kill(signal)));
  }

  async waitUntilReady(index: number): Promise<void> {
    const node = this.node(index);
    await until(`${node.name} accepts commands`, async () => {
      if (node.child.process.exitCode !== null)
        throw new NodeExitedError(`${node.name}: ${node.log}`);
      return (await node.client.ping()) === 'PONG';
    });
  }

  /**
   * Waits until every node accepts commands and sees all peers as up, according to both gossip and
   * its own heartbeats.
   */
  async waitUntilAllUp(): Promise<void> {
    for (const [index, node] of this.nodes.entries()) {
      await this.waitUntilReady(index);
      await until(`${node.name} sees all members up`, async () => {
        const members = await node.members();
        const isUp = members.every(({ state }) => state === 'up');
        const count = this.nodes.length;
        return isUp && members.length === count && Number(await node.info('members_up')) === count;
      });
    }
  }

  /** Waits until all nodes report the same layout, no change in progress and every member up. */
  async waitUntilStable(timeoutMs: number = startTimeoutMs): Promise<RingStatus> {
    let found: RingStatus | undefined;
    await until(
      'the ring is stable',
      async () => {
        const all = await Promise.all(this.nodes.map((node) => node.status()));
        const [first] = all;
        const isSame = all.every((one) => JSON.stringify(one) === JSON.stringify(first));
        const isUp = first?.members.every(({ state }) => state === 'up');
        const isComplete = first?.members.length === this.nodes.length && isUp === true;
        if (isSame && isComplete && first?.transition === 0) found = first;
        return found !== undefined;
      },
      timeoutMs,
    );
    if (found === undefined) throw new Error('no status was recorded for the stable ring');
    return found;
  }

  /** Waits until no node has pending hints. */
  async waitForHintDelivery(timeoutMs: number = startTimeoutMs): Promise<void> {
    for (const node of this.nodes) {
      const isEmpty = async () => (await node.info('hints_pending')) === '0';
      await until(`the hints of ${node.name} are delivered`, isEmpty, timeoutMs);
    }
  }

  /** Kills all nodes and deletes their directories. */
  async remove(): Promise<void> {
    await this.killAll('SIGKILL');
    for (const { dir } of this.nodes) rmSync(join(dir, '..'), { recursive: true, force: true });
  }

  #spawn(index: number, extra: readonly string[] = []): void {
    const seeds = this.nodes.length === 1 ? [] : ['--seeds', this.seeds];
    const bootstrap = this.nodes.length > 1 && index === 0 ? ['--bootstrap', 'yes'] : [];
    this.node(index).spawn([...seeds, ...bootstrap, ...this.#directives(index), ...extra]);
  }

  #directives(index: number): string[] {
    const { directives = [], nodeDirectives } = this.#options;
    return [...directives, ...(nodeDirectives?.(index) ?? [])];
  }
}

/** Returns the value of a numeric INFO field on each node. */
export function readInfoField(nodes: readonly RingNode[], field: string): Promise<number[]> {
  return Promise.all(nodes.map(async (node) => Number(await node.info(field))));
}

/** Thrown when a node has exited. Makes `until` stop polling. */
class NodeExitedError extends Error {}

/** Polls with backoff until `condition` returns true. A thrown error counts as false. */
export async function until(
  description: string,
  condition: () => Promise<boolean>,
  timeoutMs: number = startTimeoutMs,
  share: number = pollFraction,
): Promise<void> {
  const startMs = performance.now();
  let last: unknown;
  for (;;) {
    const waitedMs = performance.now() - startMs;
    if (waitedMs >= timeoutMs) break;
    try {
      if (await condition()) return;
      last = undefined;
    } catch (error) {
      if (error instanceof NodeExitedError) throw error;
      last = error;
    }
    const pauseMs = Math.max(pollMs, waitedMs * share);
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
  throw new Error(`timed out after ${timeoutMs} ms waiting until ${description}`, { cause: last });
}

/**
 * Creates a client that exposes failures: commands are neither resent nor held across reconnection
 * attempts.
 */
function newClient({ host, port }: RingNode): Redis {
  const client = new Redis({
    host,
    port,
    retryStrategy: () => pollMs,
    autoResendUnfulfilledCommands: false,
    maxRetriesPerRequest: 0,
    connectTimeout: 10_000,
  });
  client.on('error', () => {});
  return client;
}

/** Converts a RESP3 map, or the equivalent flat RESP2 array, to a `Map`. */
function asMap(reply: unknown): Map<string, unknown> {
  if (reply instanceof Map) return reply as Map<string, unknown>;
  if (!Array.isArray(reply)) return new Map(Object.entries(reply as object));
  const pairs = reply.flatMap((name, at) =>
    at % 2 === 0 ? [[String(name), reply[at + 1]] as const] : [],
  );
  return new Map(pairs);
}

function parseMember(row: unknown): MemberStatus {
  const member = asMap(row);
  return {
    name: String(member.get('name')),
    zone: String(member.get('zone')),
    weight: Number(member.get('weight')),
    state: String(member.get('state')),
    partitions: Number(member.get('partitions')),
    first: Number(member.get('first')),
    pending: Number(member.get('pending')),
  };
}

/** Starts one ring that all tests in the enclosing `describe` share. */
export function useRing(options: RingOptions): () => RingProcess {
  let ring: RingProcess | undefined;
  before(async () => {
    ring = await RingProcess.start(options);
  });
  after(() => ring?.remove());
  return () => {
    if (ring === undefined) throw new Error('the ring is only available while tests are running');
    return ring;
  };
}
