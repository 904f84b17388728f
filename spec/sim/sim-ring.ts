/**
 * A deterministic ring in one process: real nodes on simulated machines, connected by a simulated
 * network. It observes replication only through commands that any client could send.
 */

import type { Deferred } from '../../lib/base/maybe-promise.ts';
import type { System } from '../../lib/base/runtime/interfaces.ts';
import { PeerTransport } from '../../lib/cluster/transport/peer-transport.ts';
import type { Session } from '../../lib/commands/session/session.ts';
import type { Reply } from '../../lib/redis/resp/reply.ts';
import { toPlainReply } from '../support/fake-node.ts';
import { ChaosTransport, type MessageFaultRates, noChaos } from './chaos-transport.ts';
import { type CommandArg, SimConnection } from './sim-connection.ts';
import type { MachineOptions } from './sim-machine.ts';
import { type NodeRelease, SimMachine } from './sim-machine.ts';
import { SimNetwork, type SimNetworkOptions } from './sim-network.ts';
import type { SimRedis } from './sim-redis.ts';
import { tinyIndexLimits } from './tiny-pages.ts';
import { Trace } from './trace.ts';
import { VirtualTime } from './virtual-time.ts';

export interface SimRingOptions
  extends Pick<
    MachineOptions,
    'bulkLimits' | 'inlineLimits' | 'reapGraceMs' | 'snapshotPartBytes'
  > {
  /** Moves even small collections to pages, of a different size on each node. */
  readonly hasTinyPages?: boolean;
  /** Number of initial members. A single node is started without seeds. */
  readonly nodes: number;
  /** Total number of machines. Those beyond `nodes` can be added with `join`. */
  readonly machines?: number;
  readonly quorum?: readonly [n: number, r: number, w: number];
  readonly directives?: Readonly<Record<string, string>>;
  readonly offsetsMs?: readonly number[];
  readonly drifts?: readonly number[];
  readonly network?: SimNetworkOptions;
  readonly maxFrameBytes?: number;
  /**
   * Returns the release that a machine runs at its next start, or undefined for the current build.
   */
  program?(index: number): NodeRelease | undefined;
  /** The server that REPLICAOF connects to. */
  readonly source?: SimRedis | undefined;
  /** Shares the time, network and trace of another ring. */
  readonly beside?: SimRing | undefined;
  /** The hosts are this prefix followed by 1, 2 and so on. It defaults to `n`. */
  readonly hostPrefix?: string;
}

const peerPort = 17_000;
const maxFrameBytes = 64 * 1024 * 1024;
const bootstrapTimeoutMs = 60_000;
/** `until` polls less often after this long, since it must be waiting for slow background work. */
const shortWaitMs = 10_000;
/** Maximum error that a clock drift of 1e-4 accumulates in the longest run. */
const maxDriftMs = 50;
/** Maps fragments of log messages to the coverage marks that they indicate. */
const marks: readonly (readonly [text: string, mark: string])[] = [
  ['storage reopened', 'fence entered and left'],
  ['storage is not writable yet', 'full disk noticed'],
  ['this node will be rebuilt', 'disk rollback detected'],
  ['of the batches', 'lost batch found'],
  ['the last batch is', 'torn tail found'],
];

export class SimRing {
  readonly time: VirtualTime;
  readonly network: SimNetwork;
  readonly machines: readonly SimMachine[];
  readonly trace: Trace;
  /** The current fault rates for peer requests. */
  chaos: MessageFaultRates = noChaos;
  /** Peer message kinds to drop, for example to hold back background work. */
  readonly droppedKinds = new Set<number>();
  /** Called when the run reaches a rare state. */
  onMark: (name: string) => void = () => {};
  /** Clones and foreign nodes. */
  readonly outsiders = new Set<SimMachine>();
  /** Additional directives by host. They apply from the next start of that machine. */
  readonly reconfigured = new Map<string, Readonly<Record<string, string>>>();
  readonly #options: SimRingOptions;
  /** Indexes of the machines that are members or are joining. */
  readonly #present: Set<number>;
  readonly #seeds = new Map<string, readonly string[]>();
  /** Maps each replacement host to the member that it replaces. */
  readonly #replaced = new Map<string, string>();
  /** Directed links that are cut. */
  readonly #cuts = new Set<string>();

  constructor(seed: number, options: SimRingOptions) {
    const { beside, hostPrefix = 'n' } = options;
    this.time = beside?.time ?? new VirtualTime(seed, { shuffled: true });
    this.trace = beside?.trace ?? new Trace(() => this.time.nowMs);
    this.network =
      beside?.network ??
      new SimNetwork(this.time.timers(), this.time.stream('network'), options.network);
    this.#options = options;
    const { nodes, machines = nodes } = options;
    const hosts = Array.from({ length: machines }, (_, index) => `${hostPrefix}${index + 1}`);
    const initialHosts = hosts.slice(0, nodes);
    this.#present = new Set(initialHosts.keys());
    for (const host of initialHosts) this.#seeds.set(host, nodes > 1 ? initialHosts : []);
    this.machines = hosts.map((host, index) => {
      return this.#machine(host, index, () => this.#directives(host, host));
    });
  }

  /** Indexes of the machines that are members or are joining, including any that are down. */
  get present(): number[] {
    return [...this.#present].sort((a, b) => a - b);
  }

  /** True if all members are up, ignoring any that are starting for the first time. */
  get allUp(): boolean {
    return this.present.every((index) => {
      const { isUp, incarnation } = this.at(index);
      return isUp || incarnation === 0;
    });
  }

  /** An upper bound on the difference between any two clocks. */
  get clockErrorMs(): number {
    return 2 * Math.max(...this.machines.map(({ offsetMs }) => Math.abs(offsetMs))) + maxDriftMs;
  }

  isPresent(index: number): boolean {
    return this.#present.has(index);
  }

  /** Stops counting a machine as a member. Does not notify the nodes. */
  leave(index: number): void {
    this.#present.delete(index);
  }

  /** Starts the initial members and waits until they have formed a ring. */
  async bootstrap(): Promise<this> {
    await this.startAll();
    return this;
  }

  async startAll(): Promise<void> {
    const down = this.machines.filter((machine, index) => {
      return machine.state === 'down' && this.isPresent(index);
    });
    for (const machine of down) void this.#run(machine);
    await this.until(
      () => down.every(({ isUp, startError }) => isUp || startError !== undefined),
      bootstrapTimeoutMs,
      'all nodes serve clients',
    );
    for (const { startError } of down) if (startError !== undefined) throw startError;
    await this.untilAllConnected();
  }

  untilAllConnected(): Promise<void> {
    return this.until(() => this.#allSeeAll(), bootstrapTimeoutMs, 'all nodes see each other');
  }

  at(index: number): SimMachine {
    const machine = this.machines[index];
    if (machine === undefined) throw new Error(`there is no machine ${index}`);
    return machine;
  }

  /** Starts an empty machine that joins through `seeds`, optionally replacing a dead member. */
  join(index: number, seeds: readonly number[], replaced?: string): Promise<void> {
    const { host } = this.at(index);
    this.#present.add(index);
    this.#seeds.set(
      host,
      seeds.map((seed) => this.at(seed).host),
    );
    if (replaced !== undefined) this.#replaced.set(host, replaced);
    return this.start(index);
  }

  /** Creates a new machine with a copy of this machine's current disk. */
  clone(index: number): SimMachine {
    const { host, disk } = this.at(index);
    // The clone keeps the original's number, so `c3` can be traced back to `n3`.
    const name = host.replace('n', 'c');
    const copy = this.#machine(name, index, () => this.#directives(name, host));
    copy.disk.copyFrom(disk);
    this.trace.add(name, `is a copy of ${host}`);
    this.outsiders.add(copy);
    return copy;
  }

  /** Creates a machine that does not belong to this ring. */
  createForeignMachine(directives: () => Readonly<Record<string, string>>): SimMachine {
    const host = 'x1';
    const machine = this.#machine(host, 0, () => ({
      ...this.#directives(host, host),
      ...directives(),
    }));
    this.outsiders.add(machine);
    return machine;
  }

  /** Kills and removes a clone or foreign node. */
  discard(machine: SimMachine): void {
    this.#kill(machine, 'process');
    this.outsiders.delete(machine);
  }

  crash(index: number, kind: 'process' | 'power'): void {
    this.#kill(this.at(index), kind);
  }

  #kill(machine: SimMachine, kind: 'process' | 'power'): void {
    this.trace.add(machine.host, `crash (${kind})`);
    machine.crash(kind);
    this.network.crash(machine.host);
  }

  /** Stops a node cleanly and resolves once its process has exited. */
  async stop(index: number): Promise<void> {
    const machine = this.at(index);
    this.trace.add(machine.host, 'stop');
    const startIncarnation = machine.incarnation;
    await machine.stop();
    if (machine.incarnation === startIncarnation + 1 && machine.state === 'down')
      this.network.crash(machine.host);
  }

  start(index: number): Promise<void> {
    const machine = this.at(index);
    this.trace.add(machine.host, 'start');
    return this.#run(machine);
  }

  async #run(machine: SimMachine): Promise<void> {
    const { incarnation } = machine;
    await machine.start();
    // Close the sockets of a process that failed to start.
    if (machine.incarnation === incarnation + 1 && machine.state === 'down')
      this.network.crash(machine.host);
  }

  pause(index: number): void {
    const machine = this.at(index);
    this.trace.add(machine.host, 'pause');
    this.network.pause(machine.host);
    machine.pause();
  }

  resume(index: number): void {
    const machine = this.at(index);
    this.trace.add(machine.host, 'resume');
    machine.resume();
    this.network.resume(machine.host);
  }

  /** Drops all traffic from `from` to `to`. */
  cut(from: number, to: number): void {
    this.#cuts.add(`${from} ${to}`);
    this.network.cut(this.at(from).host, this.at(to).host);
  }

  heal(from: number, to: number): void {
    if (!this.#cuts.delete(`${from} ${to}`)) return;
    this.network.heal(this.at(from).host, this.at(to).host);
  }

  /**
   * Partitions the first of three nodes from the others. Returns a function that heals the
   * partition.
   */
  isolateFirstNode(): () => void {
    const links = [1, 2].flatMap((other) => [[0, other] as const, [other, 0] as const]);
    for (const [from, to] of links) this.cut(from, to);
    return () => {
      for (const [from, to] of links) this.heal(from, to);
    };
  }

  reset(a: number, b: number): void {
    this.network.reset(this.at(a).host, this.at(b).host);
  }

  /** Returns the nodes that are reachable from a node, directly or indirectly, including itself. */
  reachableFrom(from: number): Set<number> {
    const reached = new Set([from]);
    for (const a of reached) {
      this.machines.forEach((machine, b) => {
        const cut = this.#cuts.has(`${a} ${b}`) || this.#cuts.has(`${b} ${a}`);
        if (!cut && this.isPresent(b) && machine.state !== 'down' && !machine.paused)
          reached.add(b);
      });
    }
    return reached;
  }

  connect(index: number): SimConnection {
    const machine = this.at(index);
    const timers = this.time.timers();
    return new SimConnection(machine, (run) => timers.soon(() => machine.deliver(run)));
  }

  session(index: number): Session {
    return this.at(index).session();
  }

  begin(index: number, session: Session, ...words: readonly CommandArg[]): Deferred<unknown> {
    const args = words.map((word) => (Buffer.isBuffer(word) ? word : Buffer.from(String(word))));
    return this.at(index)
      .begin(session, args)
      .then((reply: Reply) => toPlainReply(reply));
  }

  /** Runs a command on a new session and returns the reply as plain data. */
  run(index: number, ...words: readonly CommandArg[]): Promise<unknown> {
    return this.time.run(this.begin(index, this.session(index), ...words));
  }

  /** Returns the fields of an INFO section, or an empty map if the node is not up. */
  async info(index: number, section = 'dynamo'): Promise<Map<string, string>> {
    if (!this.at(index).isUp) return new Map();
    const text = String(await this.run(index, 'INFO', section));
    const lines = text.split('\r\n').filter((line) => line.includes(':'));
    return new Map(
      lines.map((line) => [line.split(':')[0] ?? '', line.slice(line.indexOf(':') + 1)]),
    );
  }

  /** Advances time until `condition` is true, and throws after `withinMs`. */
  async until(
    condition: () => boolean | Promise<boolean>,
    withinMs: number,
    description: string,
  ): Promise<void> {
    const startMs = this.time.nowMs;
    while (!(await condition())) {
      const waitedMs = this.time.nowMs - startMs;
      if (waitedMs >= withinMs)
        throw new Error(`timed out after ${withinMs} ms waiting until ${description}`);
      await this.time.advance(waitedMs < shortWaitMs ? 20 : 500);
    }
  }

  async #allSeeAll(): Promise<boolean> {
    const { present } = this;
    for (const index of present) {
      const info = await this.info(index);
      if (Number(info.get('members_up')) !== present.length) return false;
    }
    return true;
  }

  #machine(
    host: string,
    index: number,
    directives: () => Readonly<Record<string, string>>,
  ): SimMachine {
    return new SimMachine(this.time, {
      host,
      directives,
      offsetMs: this.#options.offsetsMs?.[index] ?? 0,
      drift: this.#options.drifts?.[index] ?? 0,
      transport: (system, clusterName) => this.#transport(host, system, clusterName),
      sockets: () => this.network.sockets(host),
      source: this.#options.source,
      inlineLimits: this.#options.inlineLimits,
      bulkLimits: this.#options.bulkLimits,
      reapGraceMs: this.#options.reapGraceMs,
      snapshotPartBytes: this.#options.snapshotPartBytes,
      indexLimits: this.#options.hasTinyPages
        ? tinyIndexLimits(this.time.stream(`pages ${host}`))
        : undefined,
      program: () => this.#options.program?.(index),
      log: (text) => {
        this.trace.add(host, text);
        for (const [part, mark] of marks) if (text.includes(part)) this.onMark(mark);
      },
    });
  }

  /** Returns the configuration for `host`, using the seeds of host `seedsOf`. */
  #directives(host: string, seedsOf: string): Record<string, string> {
    const { quorum = [3, 2, 2], directives, nodes, hostPrefix = 'n' } = this.#options;
    const seeds = (this.#seeds.get(seedsOf) ?? []).map((name) => `${name}:${peerPort}`);
    return {
      'node-name': host,
      'announce-host': host,
      'peer-port': String(peerPort),
      'cluster-name': 'sim',
      'peer-secret': 'sim',
      ...(seeds.length > 0 && { seeds: seeds.join(' ') }),
      'replace-node': this.#replaced.get(host) ?? '',
      bootstrap: seeds.length > 0 && nodes > 1 && host === `${hostPrefix}1` ? 'yes' : 'no',
      partitions: '64',
      quorum: quorum.join(' '),
      'cache-bytes': '1mb',
      ...directives,
      ...this.reconfigured.get(host),
    };
  }

  #transport(host: string, system: System, clusterName: string): ChaosTransport {
    const inner = new PeerTransport(this.network.sockets(host), system, {
      clusterName,
      secret: 'sim',
      binds: [host],
      port: peerPort,
      maxFrameBytes: this.#options.maxFrameBytes ?? maxFrameBytes,
    });
    const random = this.time.stream(`chaos ${host} ${this.time.nowMs}`);
    return new ChaosTransport(inner, system, random, {
      chaos: () => this.chaos,
      withheld: this.droppedKinds,
      mark: (name) => this.onMark(name),
    });
  }
}
