/**
 * A simulated machine: a persistent disk, clocks with offset and drift, and a series of processes
 * that each run the real node (`createNode`). A process can be killed, lose power, stop cleanly or
 * be paused. While it is paused, its events are queued.
 */

import { ownedCopy } from '../../lib/base/bytes.ts';
import { Deferred, isPromise } from '../../lib/base/maybe-promise.ts';
import type { Clock, Log, System } from '../../lib/base/runtime/interfaces.ts';
import { createRealSystem } from '../../lib/base/runtime/system.ts';
import { PubSub } from '../../lib/cluster/pubsub/pubsub.ts';
import { PeerTransport } from '../../lib/cluster/transport/peer-transport.ts';
import type { Sockets } from '../../lib/cluster/transport/sockets.ts';
import type { Transport } from '../../lib/cluster/transport/transport.ts';
import type { BulkLimits } from '../../lib/commands/core/bulk-limits.ts';
import { Session } from '../../lib/commands/session/session.ts';
import type { Reply } from '../../lib/redis/resp/reply.ts';
import { ClientRegistry } from '../../lib/server/clients/client-registry.ts';
import { Config } from '../../lib/server/config/config.ts';
import { ScratchNodes } from '../../lib/server/launch/scratch-nodes.ts';
import { createNode, type Node } from '../../lib/server/node/node.ts';
import { regionTransportOptions } from '../../lib/server/node/peer-options.ts';
import type { InlineLimits } from '../../lib/storage/engine/inline/conversion.ts';
import { InlineEngine } from '../../lib/storage/engine/inline/inline-engine.ts';
import type { Storage } from '../../lib/storage/engine/storage.ts';
import type { IndexLimits } from '../../lib/storage/replica/indexes/index-manager.ts';
import { createProcessDeps, toPlainReply } from '../support/fake-node.ts';
import { silentLog } from '../support/logs.ts';
import type { SimRedis } from './sim-redis.ts';
import { SimStorage } from './sim-storage.ts';
import type { VirtualTime } from './virtual-time.ts';

const { hashes } = createRealSystem(silentLog);

const idle = { fd: -1, queryBytes: 0, outputBytes: 0, pendingReplies: 0, idleMs: 0 };

/** A different release of the node, for mixed-version tests. */
export interface NodeRelease {
  create(directives: Readonly<Record<string, string>>, deps: ReleaseDeps): Promise<Node>;
  session(id: number, host: string, nowMs: number): Session;
}

interface ReleaseDeps {
  readonly system: System;
  readonly storage: Storage;
  readonly sockets: Sockets;
}

export type MachineState = 'down' | 'starting' | 'up' | 'stopping';

export interface MachineOptions {
  readonly host: string;
  /** Returns the configuration. Called at every start. */
  directives(): Readonly<Record<string, string>>;
  /** Initial offset of the wall clock. */
  readonly offsetMs: number;
  /** Drift rate of the wall and monotonic clocks, up to 1e-4. */
  readonly drift: number;
  /** Creates the peer transport for a new process. */
  transport(system: System, clusterName: string): Transport;
  /** Returns the machine's sockets, on which a different release builds its own transport. */
  sockets(): Sockets;
  /** Returns the release that the next process runs, or undefined for the current build. */
  program(): NodeRelease | undefined;
  log(text: string): void;
  readonly indexLimits?: IndexLimits | undefined;
  /** See `NodeDeps`. */
  readonly bulkLimits?: BulkLimits | undefined;
  readonly reapGraceMs?: number | undefined;
  readonly snapshotPartBytes?: number | undefined;
  /** If set, small collections are stored inline, so the disk no longer has a row per record. */
  readonly inlineLimits?: InlineLimits | undefined;
  /** The server that REPLICAOF connects to. */
  readonly source?: SimRedis | undefined;
}

export class SimMachine {
  readonly host: string;
  readonly disk: SimStorage;
  state: MachineState = 'down';
  offsetMs: number;
  /** The error with which the last start failed. */
  startError: unknown;
  /** Number of processes that have exited. Callbacks from earlier incarnations are ignored. */
  incarnation = 0;
  /** The pub/sub state of the latest process. */
  pubsub = new PubSub();
  readonly #time: VirtualTime;
  readonly #options: MachineOptions;
  readonly #speed: number;
  #node: Node | undefined;
  #program: NodeRelease | undefined;
  #paused = false;
  #waiting: (() => void)[] = [];
  #sessions = 0;
  /** The client connections of the running process. */
  #clients = new ClientRegistry();
  readonly #messages = new WeakMap<Session, unknown[]>();

  /** The transport of the latest process, unless that runs an earlier release. */
  transport: Transport | undefined;
  regionTransport: Transport | undefined;

  constructor(time: VirtualTime, options: MachineOptions) {
    this.#time = time;
    this.#options = options;
    this.host = options.host;
    this.offsetMs = options.offsetMs;
    this.#speed = 1 + options.drift;
    const timers = time.timersOf({ enter: (run) => this.#enter(run) });
    this.disk = new SimStorage(timers, time.stream(`disk ${this.host}`));
  }

  get isUp(): boolean {
    return this.state === 'up';
  }

  get paused(): boolean {
    return this.#paused;
  }

  /**
   * Resolves once the node accepts clients or fails to start. Never resolves if it is killed first.
   */
  async start(): Promise<void> {
    if (this.state !== 'down') throw new Error(`${this.host} is ${this.state}`);
    this.state = 'starting';
    this.startError = undefined;
    const startIncarnation = this.incarnation;
    this.#program = this.#options.program();
    try {
      const node = await this.#create(this.#system(startIncarnation));
      if (startIncarnation !== this.incarnation) return;
      this.#node = node;
      this.state = 'up';
      void node.election?.start();
      this.#options.log('up');
    } catch (error) {
      if (startIncarnation !== this.incarnation) return;
      this.startError = error;
      this.#options.log(`did not start: ${error}`);
      this.#end('process');
    }
  }

  #create(system: System): Promise<Node> {
    const { directives, inlineLimits, sockets, source, transport } = this.#options;
    const given = directives();
    const deps = { system, storage: this.disk };
    if (this.#program !== undefined) {
      return this.#program.create(given, { ...deps, sockets: sockets() });
    }
    const config = new Config();
    for (const [name, value] of Object.entries(given))
      config.applyDirective(name, value.split(' '));
    this.pubsub = new PubSub();
    this.transport = transport(system, config.text('cluster-name'));
    const linkOptions = regionTransportOptions(config);
    this.regionTransport =
      linkOptions && new PeerTransport(sockets(), system, { ...linkOptions, binds: [this.host] });
    const scratchNodes = new ScratchNodes(config, {
      directory: '',
      system,
      version: 'sim',
      processInfo: createProcessDeps().process,
      createStorage: () => new SimStorage(system.timers, this.#time.stream(`scratch ${this.host}`)),
      listDirectory: async () => [],
      removeDirectory: async () => {},
    });
    return createNode(config, {
      startSnapshotNode: (options) => scratchNodes.startSnapshotNode(options),
      snapshotPartBytes: this.#options.snapshotPartBytes,
      ...deps,
      storage: inlineLimits ? new InlineEngine(this.disk, system, inlineLimits) : this.disk,
      transport: this.transport,
      regionTransport: this.regionTransport,
      ...createProcessDeps(this.#clients),
      pubsub: this.pubsub,
      indexLimits: this.#options.indexLimits,
      bulkLimits: this.#options.bulkLimits,
      reapGraceMs: this.#options.reapGraceMs,
      connectToSource: source && (() => source.connect(system.timers)),
    });
  }

  /** Kills the process. With `power`, unsynced data may be lost as well. */
  crash(kind: 'process' | 'power'): void {
    if (this.state === 'down') {
      if (kind === 'power') this.disk.crash('power');
      return;
    }
    this.#end(kind);
  }

  /** Stops the node cleanly, like SIGTERM. */
  async stop(): Promise<void> {
    const startIncarnation = this.incarnation;
    this.state = 'stopping';
    await this.running.stop();
    if (startIncarnation === this.incarnation) this.#end('process');
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    this.#time.runFirst(this.#waiting.splice(0).map((run) => () => this.#enter(run)));
  }

  get running(): Node {
    if (this.#node === undefined) throw new Error(`${this.host} is down`);
    return this.#node;
  }

  session(): Session {
    this.#sessions += 1;
    const { nowMs } = this.#time;
    const session =
      this.#program?.session(this.#sessions, this.host, nowMs) ??
      new Session(this.#sessions, 'sim', this.host, nowMs);
    session.authenticated = true;
    const messages: unknown[] = [];
    this.#messages.set(session, messages);
    this.#clients.add({
      session,
      use: () => idle,
      kill: () => {},
      push: (message) => void messages.push(toPlainReply(message)),
      pushAfterReplies: (message) => void messages.push(toPlainReply(message)),
    });
    return session;
  }

  /** Returns the push messages that the session has received. */
  messagesTo(session: Session): readonly unknown[] {
    return this.#messages.get(session) ?? [];
  }

  /** Dispatches a request as the server would. `args` is borrowed for the current tick. */
  begin(session: Session, args: readonly Buffer[]): Deferred<Reply> {
    const result = new Deferred<Reply>();
    const reply = this.running.dispatch.execute(session, args);
    // Copy the reply, which may be borrowed because the real server writes it in the same tick.
    if (!isPromise(reply)) result.resolve(copyUnlessLarge(reply));
    else {
      reply.then(
        (value) => result.resolve(copyUnlessLarge(value)),
        (error: unknown) => result.reject(error),
      );
    }
    return result;
  }

  /** Delivers an external event to the process, or queues it while the process is paused. */
  deliver(run: () => void): void {
    this.#enter(run);
  }

  #enter(run: () => void): void {
    if (this.#paused) this.#waiting.push(run);
    else run();
  }

  #end(kind: 'process' | 'power'): void {
    this.incarnation += 1;
    this.disk.crash(kind);
    this.#node = undefined;
    this.#clients = new ClientRegistry();
    this.state = 'down';
    this.#paused = false;
    this.#waiting = [];
  }

  #system(startIncarnation: number): System {
    const clock: Clock = {
      wallMs: () => Math.floor(this.#time.wallMs + this.#driftedMs + this.offsetMs),
      monotonicMs: () => this.#time.nowMs + this.#driftedMs,
      cpuMs: () => 0,
    };
    const timers = this.#time.timersOf({
      speed: this.#speed,
      enter: (run) => {
        if (startIncarnation === this.incarnation) this.#enter(run);
      },
    });
    const random = this.#time.stream(`process ${this.host} ${startIncarnation}`);
    return { clock, timers, random, log: this.#log(startIncarnation), hashes };
  }

  get #driftedMs(): number {
    return this.#time.nowMs * (this.#speed - 1);
  }

  #log(startIncarnation: number): Log {
    const write = (message: string, fields?: object): void => {
      if (startIncarnation !== this.incarnation) return;
      const more = fields === undefined ? '' : ` ${JSON.stringify(fields)}`;
      this.#options.log(`log: ${message}${more}`);
    };
    return { debug: () => {}, verbose: () => {}, notice: write, warning: write };
  }
}

function copyUnlessLarge(reply: Reply): Reply {
  return reply instanceof Uint8Array ? ownedCopy(reply) : reply;
}
