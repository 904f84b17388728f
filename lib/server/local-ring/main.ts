#!/usr/bin/env node
/**
 * `npm run cluster -- 3` runs a local ring for experiments, with one process per node. It starts
 * the nodes, merges their logs, reports when the ring is ready and stops all nodes together. If a
 * node dies, it is reported and the others keep running. The nodes bootstrap the ring themselves.
 */
import { existsSync, readdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { ConfigError } from '../config/config.ts';
import { takeArguments } from '../launch/arguments.ts';
import { listenForSignals, setSignalHandlers } from '../launch/signals.ts';
import { formatLogLine } from './log-line.ts';
import { NodeProcess } from './node-process.ts';
import {
  type ClusterPlan,
  host,
  type NodePlan,
  planCluster,
  usage,
  validateNodeDirectories,
} from './plan.ts';
import { isPortFree, seesAllMembersUp } from './probe.ts';

const probeIntervalMs = 100;
const entry = fileURLToPath(new URL('../main.js', import.meta.url));

class Cluster {
  readonly #plan: ClusterPlan;
  #nodes: readonly NodeProcess[] = [];
  #isReady = false;
  #isStopping = false;
  #exitCode = 0;

  constructor(plan: ClusterPlan) {
    this.#plan = plan;
  }

  start(): void {
    print(`starting ${this.#plan.nodes.length} nodes, data in ${this.#plan.dir}`);
    const events = {
      onLine: (node: NodeProcess, line: string) => print(formatLogLine(node.plan.name, line)),
      onEnd: (node: NodeProcess, status: number | string) => this.#onExit(node, status),
    };
    this.#nodes = this.#plan.nodes.map((node) => new NodeProcess(node, entry, events));
    this.#awaitReady().catch(fail);
  }

  stop(): void {
    this.#isStopping = true;
    for (const node of this.#nodes) node.stop();
  }

  async #awaitReady(): Promise<void> {
    const { nodes, password, ringSize } = this.#plan;
    for (const { port } of nodes) {
      while (!(await seesAllMembersUp(port, password, ringSize))) {
        if (this.#isStopping) return;
        await new Promise((resolve) => setTimeout(resolve, probeIntervalMs));
      }
    }
    this.#isReady = true;
    print(readyText(this.#plan, this.#nodes));
  }

  #onExit(node: NodeProcess, status: number | string): void {
    const { name } = node.plan;
    // A node that has not installed its signal handlers yet is terminated by SIGTERM directly.
    const isClean = this.#isStopping && (status === 0 || status === 'SIGTERM');
    if (!isClean) print(`${name} exited (${status}), pid ${node.pid}`);
    if (!isClean && this.#isStopping) this.#exitCode = 1;
    if (!this.#isReady && !this.#isStopping) {
      this.#exitCode = 1;
      print(`the ring cannot start without ${name}; stopping the other nodes`);
      this.stop();
    }
    if (this.#nodes.some(({ hasExited }) => !hasExited)) return;
    if (!this.#isStopping) print('all nodes have exited');
    process.exit(this.#isStopping ? this.#exitCode : 1);
  }
}

function readyText(
  { nodes, ringSize, seeds, dir }: ClusterPlan,
  started: readonly NodeProcess[],
): string {
  const rows = nodes.map(({ name, port, peerPort, metricsPort, region }, index) => {
    const pid = `pid ${started[index]?.pid ?? 0}`.padEnd(12);
    const url = metricsPort === 0 ? '' : `   console http://${host}:${metricsPort}/`;
    const place = region === undefined ? '' : `region ${region.name}   `;
    return `  ${name.padEnd(4)}${place}${pid}redis-cli -p ${port}   peers ${host}:${peerPort}${url}`;
  });
  const rings = nodes.length === ringSize ? 'ring' : `${nodes.length / ringSize} linked regions`;
  return [
    `ready: ${rings} of ${ringSize}, all nodes are up and accept commands, data in ${dir}`,
    ...rows,
    `  seeds ${seeds}`,
    '  any node serves any key; press Ctrl-C to stop the ring, or kill -9 a pid to test ' +
      'a node failure',
  ].join('\n');
}

function print(text: string): void {
  process.stdout.write(`${text}\n`);
}

function fail(error: unknown): never {
  const text = error instanceof ConfigError ? error.message : error;
  process.stderr.write(`cluster: ${text instanceof Error ? text.stack : text}\n`);
  process.exit(1);
}

/** Returns the names of the nodes that already have a data directory. */
function listNodeDirectories(dir: string): string[] {
  return existsSync(dir) ? readdirSync(dir).filter((name) => /^n\d+$/.test(name)) : [];
}

/** Moves the default console ports if they are in use. Any other port in use is an error. */
async function planOnFreePorts(
  args: readonly string[],
  busyPorts: readonly number[] = [],
): Promise<ClusterPlan | undefined> {
  const plan = planCluster(args, busyPorts, process.env);
  if (plan === undefined) return undefined;
  const error = validateNodeDirectories(plan, listNodeDirectories(plan.dir));
  if (error !== undefined) throw new ConfigError(error);
  const portsOf = ({ port, peerPort, metricsPort, region }: NodePlan): number[] =>
    [port, peerPort, metricsPort].concat(region?.port ?? []);
  for (const port of plan.nodes.flatMap(portsOf)) {
    if (busyPorts.includes(port)) throw new ConfigError(`${host}:${port}: the port is in use`);
    if (!(await isPortFree(port))) return planOnFreePorts(args, [...busyPorts, port]);
  }
  return plan;
}

async function run(): Promise<void> {
  const plan = await planOnFreePorts(takeArguments());
  if (plan === undefined) {
    process.stdout.write(usage);
    return;
  }
  const cluster = new Cluster(plan);
  listenForSignals();
  setSignalHandlers({
    stop: () => cluster.stop(),
    log: (signal) => {
      if (signal === 'SIGHUP') cluster.stop();
    },
    ignore: () => {},
  });
  // Stop the nodes gracefully even if standard output is closed or this process fails.
  process.stdout.on('error', () => cluster.stop());
  process.on('exit', () => cluster.stop());
  cluster.start();
}

run().catch(fail);
