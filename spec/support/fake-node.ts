/**
 * Fake dependencies for command tests: a manual clock, clients without sockets and the real
 * configuration. `FakeNode` combines them with the real dispatcher, the real command table and an
 * in-memory coordinator.
 */

import { emptyBytes } from '../../lib/base/bytes.ts';
import { isPromise, type MaybePromise, noop } from '../../lib/base/maybe-promise.ts';
import { WaitTracker } from '../../lib/base/runtime/wait-tracker.ts';
import { PubSub } from '../../lib/cluster/pubsub/pubsub.ts';
import { defaultBulkLimits } from '../../lib/commands/core/bulk-limits.ts';
import type { Command } from '../../lib/commands/core/command.ts';
import type {
  ClusterDeps,
  CommandDeps,
  HealthDeps,
  ProcessView,
  Ring,
  RingChanges,
} from '../../lib/commands/core/deps.ts';
import { ValueTransfers } from '../../lib/commands/core/value-transfers.ts';
import { aclCatalogue } from '../../lib/commands/dispatch/catalogue.ts';
import { Dispatcher } from '../../lib/commands/dispatch/dispatcher.ts';
import { commandTable } from '../../lib/commands/dispatch/table.ts';
import type { Client, ClientUsage, TrafficCounters } from '../../lib/commands/session/clients.ts';
import { Session } from '../../lib/commands/session/session.ts';
import { UserRegistry } from '../../lib/commands/session/users.ts';
import { createContextCodec } from '../../lib/model/causal/context.ts';
import { createInitialLayout } from '../../lib/model/ring/claim.ts';
import { clusterPlacement } from '../../lib/model/ring/key-placement.ts';
import { createSlotMap, type SlotMap } from '../../lib/model/ring/slot-map.ts';
import {
  Bulk,
  ErrorReply,
  GroupedReply,
  MapReply,
  NoReply,
  NullArray,
  PairsReply,
  PreparedReply,
  PushReply,
  type Reply,
  ReplySequence,
  SetReply,
  SimpleString,
  Verbatim,
} from '../../lib/redis/resp/reply.ts';
import { ClientRegistry } from '../../lib/server/clients/client-registry.ts';
import { Config } from '../../lib/server/config/config.ts';
import { SaveManager } from '../../lib/storage/dumps/saves.ts';
import { SimFiles } from '../sim/sim-files.ts';
import { createLocalWaits } from './local-waits.ts';
import { ManualTime } from './manual-time.ts';
import { MemoryCoordinator } from './memory-coordinator.ts';
import { MemoryTransactions } from './memory-transactions.ts';

const selfId = '1'.repeat(40);

class FakeClient implements Client {
  readonly session: Session;
  /** Push messages that were sent to this client. */
  readonly messages: unknown[] = [];
  killed: 'now' | 'after-replies' | undefined;
  usage: ClientUsage = { fd: 8, queryBytes: 0, outputBytes: 0, pendingReplies: 0, idleMs: 0 };

  constructor(session: Session) {
    this.session = session;
  }

  use(): ClientUsage {
    return this.usage;
  }

  push(message: Reply): void {
    this.messages.push(toPlainReply(message));
  }

  pushAfterReplies(message: Reply): void {
    this.push(message);
  }

  kill(when: 'now' | 'after-replies'): void {
    this.killed = when;
  }
}

const processView: ProcessView = {
  processId: 4711,
  uptimeMs: 90_061_000,
  os: 'Linux 6.1 x64',
  nodeVersion: '26.0.0',
  executable: '/usr/bin/node',
  configFile: '/etc/redynamo.conf',
  usedMemoryBytes: 2 * 1024 ** 2,
  residentBytes: 3 * 1024 ** 2,
  peakMemoryBytes: 4 * 1024 ** 2,
  totalSystemMemoryBytes: 1024 ** 3,
  userCpuSeconds: 1.5,
  systemCpuSeconds: 0.25,
  eventLoopDelayP99Ms: 1,
};

/** Creates the ACL users defined by the configuration. */
export function createUsers(settings: Config): UserRegistry {
  return new UserRegistry(settings, new ManualTime().system(), aclCatalogue);
}

/**
 * Creates the process-level dependencies of a simulated node. Simulated clients call the dispatcher
 * directly.
 */
export function createProcessDeps(clients = new ClientRegistry()) {
  return {
    clients,
    users: createUsers(new Config()),
    traffic: clients,
    pubsub: new PubSub(),
    version: '0.0.0',
    clientPort: 6379,
    process: () => processView,
    shutdown: () => {},
    restart: () => Promise.reject(new Error('a simulated process cannot restart itself')),
  };
}

/** A node that serves the full command table without sockets or a disk. */
export class FakeNode {
  readonly time = new ManualTime();
  readonly settings = new Config();
  readonly longWaits = new WaitTracker(this.time);
  readonly coordinator: MemoryCoordinator;
  readonly units: MemoryTransactions;
  readonly dispatcher: Dispatcher;
  readonly deps: CommandDeps;
  readonly clients: FakeClient[] = [];
  readonly pubsub = new PubSub();
  readonly traffic: TrafficCounters = {
    connectionsReceived: 3,
    connectionsRejected: 1,
    bytesRead: 100,
    bytesWritten: 200,
    outputLimitDisconnections: 0,
    queryLimitDisconnections: 0,
  };
  ring: Ring = { version: 1, transition: 0, members: [], selfId };
  slotMap: SlotMap = createSlotMap(
    createInitialLayout([{ id: selfId, weight: 1, zone: '' }], 1, 1),
    [{ id: selfId, host: '127.0.0.1', port: 6379, peerPort: 16379, state: 'up' }],
    selfId,
  );
  /** Stubs that tests of ring changes replace. */
  readonly changes: { -readonly [Name in keyof RingChanges]: RingChanges[Name] } = {
    join: failRingChange,
    leave: failRingChange,
    weight: failRingChange,
    remove: failRingChange,
    plan: failRingChange,
  };
  keysInSlot: (slot: number) => number = () => 0;
  /** When set, the node rejects commands with this error. */
  refusal: ReturnType<HealthDeps['refusal']>;
  outage: ReturnType<HealthDeps['outage']>;
  /** Stub that tests of forwarded batches replace with a transport. */
  delegate: ClusterDeps['forward'] = () => {
    throw new Error('unexpected request to a peer');
  };
  shutdowns = 0;
  resets = 0;
  readonly prefetched: string[] = [];

  constructor(
    options: {
      readonly n?: number;
      readonly rows?: readonly Command[];
      readonly password?: string;
      /** Each entry is a directive name followed by its arguments, as in a configuration file. */
      readonly directives?: readonly (readonly [string, ...string[]])[];
      /** Pass the same coordinator to several fake nodes to model a ring. */
      readonly coordinator?: MemoryCoordinator;
    } = {},
  ) {
    if (options.password !== undefined)
      this.settings.applyDirective('requirepass', [options.password]);
    for (const [name, ...words] of options.directives ?? [])
      this.settings.applyDirective(name, words);
    const wallMs = () => this.time.wallMs();
    this.coordinator = options.coordinator ?? new MemoryCoordinator({ wallMs, n: options.n ?? 1 });
    this.units = new MemoryTransactions(this.coordinator, wallMs);
    this.units.forward = (peer, body) => this.delegate(peer, body);
    this.deps = this.#createDeps();
    this.dispatcher = new Dispatcher(this.coordinator, this.deps, options.rows ?? commandTable);
  }

  connect(localAddress = '127.0.0.1:6379'): Session {
    const id = this.clients.length + 1;
    const session = new Session(id, `127.0.0.1:${50_000 + id}`, localAddress, this.#nowMs);
    this.deps.connections.users.resetSession(session);
    this.clients.push(new FakeClient(session));
    return session;
  }

  /**
   * Starts a request. Without `args`, `line` is split on spaces; otherwise it is the command name.
   */
  start(
    session: Session,
    line: string,
    ...args: readonly (string | Buffer)[]
  ): MaybePromise<Reply> {
    const words = args.length === 0 ? line.split(' ') : [line, ...args];
    return this.dispatcher.execute(
      session,
      words.map((word) => (typeof word === 'string' ? Buffer.from(word) : word)),
    );
  }

  /**
   * Runs a request and returns the reply as plain data: `+status`, `-error`, `*nil` for a null
   * array, or undefined for no reply.
   */
  async run(session: Session, line: string, ...args: readonly string[]): Promise<unknown> {
    return toPlainReply(await this.start(session, line, ...args));
  }

  /** Like `run`, but throws unless the reply is synchronous. */
  runSync(session: Session, line: string, ...args: readonly string[]): unknown {
    const reply = this.start(session, line, ...args);
    if (isPromise(reply)) throw new Error(`${line} did not reply synchronously`);
    return toPlainReply(reply);
  }

  get #nowMs(): number {
    return this.time.monotonicMs();
  }

  #createDeps(): CommandDeps {
    const { clients } = this;
    const system = this.time.system();
    const files = new SimFiles(system.random, {
      wait: async () => {},
      freeBytes: () => 0,
      requireSpace: noop,
    });
    return {
      system,
      settings: this.settings,
      bulkLimits: defaultBulkLimits,
      keyspace: {
        transactions: this.units,
        coordinator: this.coordinator,
        unackedPops: {
          fromReceipt: () => ({ receipt: () => emptyBytes, confirm: noop, requeue: noop }),
        },
        waits: createLocalWaits(system),
        contexts: createContextCodec(Buffer.alloc(16, 7), system.hashes),
        clusterSlots: {
          count: (slot) => this.keysInSlot(slot),
          findDisplaced: async () => [],
        },
        lastPurgedTimestamp: () => 0,
        prefetch: (keys) => this.prefetched.push(...keys.map(String)),
      },
      cluster: {
        mayMissOldWrites: () => false,
        scriptExchange: {
          share: noop,
          flush: noop,
          functionsChanged: noop,
          find: async () => undefined,
          kill: async () => 'not-busy',
        },
        ring: () => this.ring,
        report: failRingChange,
        members: { active: [0] },
        placement: clusterPlacement,
        slotMap: () => this.slotMap,
        changes: this.changes,
        isMultiNode: this.coordinator.quorum().n > 1,
        routingVersion: () => 0,
        forward: (peer, body) => this.delegate(peer, body),
      },
      health: {
        heartbeat: () => {},
        announceWork: noop,
        announceBusy: noop,
        refusal: () => this.refusal,
        noRoomError: () => undefined,
        outage: () => this.outage,
        stalledSince: () => false,
      },
      connections: {
        users: createUsers(this.settings),
        clients: {
          startIdsAfter: noop,
          all: () => clients,
          byId: (id) => clients.find(({ session }) => session.id === id),
          get count() {
            return clients.length;
          },
        },
        traffic: this.traffic,
        pubsub: this.pubsub,
      },
      memory: {
        dataSize: { usedBytes: 0, limitBytes: 0, evicts: false, evictedKeys: 0 },
        isActive: false,
        isTight: false,
        isPressed: false,
        isFull: () => false,
        hasRoom: () => true,
        trackWrite: () => {},
        record: () => {},
        flushAccesses: () => {},
        usageOf: () => ({ idleMs: 0, frequency: 5 }),
      },
      disk: {
        files,
        saves: new SaveManager(files, system),
        takeSnapshot: async () => ({
          pieces: (readLive) => readLive(0),
          caveat: undefined,
          release: noop,
        }),
        transfers: new ValueTransfers(system, '0'.repeat(40)),
        sync: async () => true,
        libraryNames: { atStart: [], save: noop },
      },
      metrics: {
        longWaits: this.longWaits,
        persistence: () => [['loading', 0]],
        dynamo: () => [['node_id', selfId]],
        damagedRecords: () => 0,
        expiredFields: () => 0,
        evictedKeys: () => 0,
        dataBytes: () => 0,
        expiredKeys: () => 5,
        resetStatistics: () => {
          this.resets += 1;
        },
      },
      server: {
        version: '0.1.0',
        clientPort: 6379,
        runId: 'a'.repeat(40),
        process: () => processView,
        timeUs: () => 1000 * this.time.wallMs(),
        shutdown: () => {
          this.shutdowns += 1;
        },
      },
    };
  }
}

function failRingChange(): never {
  throw new Error('unexpected ring change');
}

export function toPlainReply(reply: Reply): unknown {
  if (reply instanceof ErrorReply) return `-${reply.text}`;
  if (reply instanceof SimpleString) return `+${reply.text}`;
  if (reply instanceof NullArray) return '*nil';
  if (reply instanceof NoReply) return undefined;
  if (reply instanceof PreparedReply) return toPlainReply(reply.reply);
  if (reply instanceof Verbatim) return reply.text;
  if (reply instanceof Bulk) return reply.text;
  if (reply instanceof SetReply || reply instanceof PushReply) return reply.items.map(toPlainReply);
  if (reply instanceof ReplySequence) return reply.replies.map(toPlainReply);
  if (reply instanceof MapReply) {
    return Object.fromEntries(
      reply.entries.map(([key, value]) => [String(toPlainReply(key)), toPlainReply(value)]),
    );
  }
  if (reply instanceof PairsReply || reply instanceof GroupedReply)
    return reply.entries.map(toPlainReply);
  if (Buffer.isBuffer(reply)) return reply.toString('latin1');
  if (Array.isArray(reply)) return reply.map((item: Reply) => toPlainReply(item));
  return reply;
}
