/** Runs a real Redis Cluster of three masters, and optionally a replica of the first. */
import { Cluster, Redis } from 'ioredis';
import { until } from './ring-process.ts';
import { RealRedis } from './server-process.ts';

const host = '127.0.0.1';
const slotRanges = [
  [0, 5460],
  [5461, 10_922],
  [10_923, 16_383],
] as const;

export class RedisCluster {
  readonly servers: readonly RealRedis[];
  /** One connection to each server. */
  readonly nodes: readonly Redis[];
  readonly client: Cluster;

  static async start({ hasReplica = false } = {}): Promise<RedisCluster> {
    const start = () =>
      RealRedis.start('--cluster-enabled', 'yes', '--repl-diskless-sync-delay', '0');
    const servers = await Promise.all(Array.from({ length: hasReplica ? 4 : 3 }, start));
    const cluster = new RedisCluster(servers);
    for (const [at, node] of cluster.nodes.entries()) {
      await node.call('CLUSTER', 'SET-CONFIG-EPOCH', at + 1);
      if (at < 3) await node.call('CLUSTER', 'ADDSLOTSRANGE', ...(slotRanges[at] ?? []));
    }
    for (const node of cluster.nodes)
      for (const { port } of servers) await node.call('CLUSTER', 'MEET', host, port);
    await cluster.#untilAll('CLUSTER INFO', /cluster_state:ok/);
    await cluster.#untilAll('CLUSTER NODES', new RegExp(`^(.*master.*\\n){${servers.length}}$`));
    if (hasReplica) {
      await cluster.node(3).call('CLUSTER', 'REPLICATE', await cluster.idOf(0));
      await cluster.#untilAll('CLUSTER NODES', /slave/);
      await cluster.#untilAll('INFO replication', /role:master|master_link_status:up/);
    }
    return cluster;
  }

  private constructor(servers: readonly RealRedis[]) {
    this.servers = servers;
    this.nodes = servers.map(({ port }) => new Redis(port, host).on('error', () => {}));
    const seeds = servers.map(({ port }) => ({ host, port }));
    this.client = new Cluster(seeds, { lazyConnect: true }).on('error', () => {});
  }

  node(index: number): Redis {
    return this.nodes[index] as Redis;
  }

  url(index: number, credentials = ''): string {
    return `redis://${credentials}${host}:${this.servers[index]?.port}`;
  }

  async idOf(index: number): Promise<string> {
    return String(await this.node(index).call('CLUSTER', 'MYID'));
  }

  async #untilAll(command: string, pattern: RegExp): Promise<void> {
    const [name = '', ...args] = command.split(' ');
    for (const node of this.nodes)
      await until(`${command} has ${pattern}`, async () =>
        pattern.test(`${await node.call(name, args)}`),
      );
  }

  async remove(): Promise<void> {
    for (const client of [this.client, ...this.nodes]) client.disconnect();
    await Promise.all(this.servers.map((server) => server.remove()));
  }
}
