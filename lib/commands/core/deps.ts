/**
 * Interfaces for the services that command handlers depend on. `node.ts` and `launch/` supply the
 * implementations.
 */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { ProcessStats, System } from '../../base/runtime/interfaces.ts';
import type { WaitTracker } from '../../base/runtime/wait-tracker.ts';
import type { Member } from '../../cluster/gossip/member.ts';
import type { FullDisks } from '../../cluster/leadership/full-disks.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { PlannedChange } from '../../cluster/membership/ring-changes.ts';
import type { Refusal } from '../../cluster/membership/serving-state.ts';
import type { PubSub } from '../../cluster/pubsub/pubsub.ts';
import type { ScriptExchange } from '../../cluster/scripts/script-exchange.ts';
import type { MasterElection } from '../../cluster/sentinel/master-election.ts';
import type { ImportReport, RegionsReport, RingReport } from '../../cluster/status/ring-report.ts';
import type { ContextCodec } from '../../model/causal/context.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { KeyPlacement } from '../../model/ring/key-placement.ts';
import type { TransferPlan } from '../../model/ring/layout-changes.ts';
import type { SlotMap } from '../../model/ring/slot-map.ts';
import type { DumpedKey } from '../../redis/rdb/dump-file.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { KeyWaits } from '../../replication/blocking/key-waits.ts';
import type { MemoryLimit } from '../../replication/eviction/memory-limit.ts';
import type { DataSize } from '../../replication/eviction/policy.ts';
import type { Coordinator } from '../../replication/operations/coordinator.ts';
import type { UnackedPops } from '../../replication/pops/unacked-pops.ts';
import type { RegionMessage } from '../../replication/regions/region-channels.ts';
import type { ClusterSlots } from '../../replication/scans/cluster-slots.ts';
import type { TransactionManager } from '../../replication/transactions/transaction.ts';
import type { SaveManager } from '../../storage/dumps/saves.ts';
import type { DataFiles } from '../../storage/engine/storage.ts';
import type { LibraryNameStore } from '../script-cache/function-cache.ts';
import type { Clients, TrafficCounters } from '../session/clients.ts';
import type { Session } from '../session/session.ts';
import type { UserRegistry } from '../session/users.ts';
import type { Settings } from '../settings/settings.ts';
import type { BulkLimits } from './bulk-limits.ts';
import type { ValueTransfers } from './value-transfers.ts';

/** A ring member as reported by DYN.RING STATUS and CLUSTER. */
export interface MemberView extends Member {
  readonly state: 'up' | 'suspect' | 'down' | 'joining' | 'leaving';
  readonly partitions: number;
  readonly first: number;
  readonly pending: number;
}

export interface Ring {
  readonly version: number;
  readonly transition: number;
  readonly members: readonly MemberView[];
  /** This node's id: 40 hex digits. */
  readonly selfId: string;
}

/**
 * Membership changes. Each resolves once the members have agreed on it, or fails with a
 * `RedisError`.
 */
export interface RingChanges {
  /**
   * Adds this node, which must be empty, to the ring of the member at the given address, optionally
   * in place of a dead member.
   */
  join(host: string, peerPort: number, replaces?: string): MaybePromise<void>;
  /** `node` is a member name or id. */
  leave(node: string): MaybePromise<void>;
  weight(node: string, weight: number): MaybePromise<void>;
  /** With `force`, the member is removed even without a majority. */
  remove(node: string, force: boolean): MaybePromise<void>;
  plan(change: PlannedChange): TransferPlan;
}

/** A snapshot of the process for INFO. */
export interface ProcessView extends ProcessStats {
  /** Absolute path, or empty. */
  readonly configFile: string;
}

/** The fields of one INFO section, in output order. */
export type InfoFields = readonly (readonly [name: string, value: string | number])[];

/** Reads, writes and waits for keys. */
export interface KeyspaceDeps {
  readonly transactions: TransactionManager;
  /** Used inside a transaction for operations that must run outside it. */
  readonly coordinator: Coordinator;
  /** Clients that are blocked on keys. */
  readonly waits: Pick<KeyWaits, 'begin' | 'isAnyLikelyEmpty' | 'reads'>;
  /**
   * Tracks elements that other nodes have popped for this node's clients until delivery is
   * acknowledged.
   */
  readonly unackedPops: Pick<UnackedPops, 'fromReceipt'>;
  readonly contexts: ContextCodec;
  /** Defined only with `cluster-enabled yes`. */
  readonly clusterSlots: Pick<ClusterSlots, 'count' | 'findDisplaced'> | undefined;
  /**
   * Returns the last timestamp of a deleted key whose tombstone was purged immediately, as on a
   * single node. Otherwise returns 0.
   */
  lastPurgedTimestamp(db: number, key: Buffer): Timestamp;
  /** Reads ahead for requests that are about to run. The keys are borrowed. */
  prefetch(keys: readonly Buffer[]): void;
}

/** The ring, its members and the forwarding of requests to them. */
/** The links to other regions. */
export interface RegionDeps {
  /** True if another region may write this ring's keys. */
  readonly isLinked: boolean;
  /** True once the ring has been linked, and so shares the stream writer numbers with others. */
  readonly hasNumber: boolean;
  /** This region holds the writes that all others acknowledged before this time. */
  readonly completeUpToMs: number;
  /** Passes a message on if its channel is one of the `region-channels`. */
  publish(message: RegionMessage): void;
  report(): RegionsReport;
  /** Returns the regions that may lack an earlier write once the wait ends. A timeout of 0 is none. */
  wait(timeoutMs: number, isCancelled: () => boolean): Promise<readonly string[]>;
  remove(name: string): Promise<void>;
}

export interface ClusterDeps {
  /** Undefined unless the node has a `region`. */
  readonly regions?: RegionDeps | undefined;
  /** True while a member, a hint or another region may hold old writes that a quorum read misses. */
  readonly mayMissOldWrites: () => boolean;
  /** The current state of the ring. */
  ring(): Ring;
  /** Gathers the state of all members. */
  report(): MaybePromise<RingReport>;
  readonly members: Pick<RingView, 'active'>;
  readonly placement: KeyPlacement;
  /** True if the ring has more than one member. The value changes as nodes join and leave. */
  readonly isMultiNode: boolean;
  /** The slot map for cluster clients; the same object until it changes. */
  slotMap(): SlotMap;
  /** Undefined unless the node has a Sentinel port. */
  readonly sentinel?: Pick<MasterElection, 'view' | 'failOver'> | undefined;
  /** The membership changes that DYN.RING can request. */
  readonly changes: RingChanges;
  /**
   * Returns a counter that increases whenever routing may have changed. Commands that take the new
   * route could overtake earlier commands that still have to be resent.
   */
  routingVersion(): number;
  /**
   * Has a particular peer run a batch with `Dispatcher.runForwarded`. The reply buffer is
   * valid only during the current tick. Fails with `CLUSTERDOWN` if nothing was sent, and with
   * `UNCERTAIN` otherwise.
   */
  forward(peer: string, body: Buffer): MaybePromise<Buffer>;
  /** Shares cached scripts and function changes with other members. */
  readonly scriptExchange: Pick<
    ScriptExchange,
    'share' | 'find' | 'flush' | 'functionsChanged' | 'kill'
  >;
  /** Defined only with `acl-ring-wide yes`. */
  readonly ringUsers?: UserUpdater | undefined;
}

export interface UserUpdate {
  readonly name: string;
  readonly kind: 'edit' | 'replace' | 'delete';
  readonly rules: readonly string[];
}

export interface UserUpdater {
  /**
   * Brings this node's users up to date, then applies the result of `plan` to the whole ring.
   * `plan` may throw to change nothing.
   */
  update(caller: Session, plan: () => readonly UserUpdate[]): Promise<void>;
}

/** Whether this node is responsive and may serve requests. */
export interface HealthDeps {
  /**
   * Returns the error that all requests, or all writes, currently receive, or undefined if the node
   * is healthy. Used by PING and health checks.
   */
  outage(): string | undefined;
  /**
   * Returns the reason why this node must reject some or all client requests, or undefined if it
   * can serve them.
   */
  refusal(): Refusal | undefined;
  /** The error for a write that is refused for lack of disk space, or because of `maxmemory`. */
  readonly noRoomError: FullDisks['refusal'];
  /**
   * Call this on each iteration of a long loop, so that other members keep receiving heartbeats
   * from this node.
   */
  readonly heartbeat: () => void;
  /** Call this before work on many commands or bytes, so that other members wait for it. */
  announceWork(items: number, bytes: number): void;
  /** Like `announceWork`, for work of a known duration. */
  announceBusy(ms: number): void;
  /**
   * True if the process has stalled since the monotonic time `sinceMs`. Requests that waited
   * through a stall must not write, because their clients may have retried on another node.
   */
  stalledSince(sinceMs: number): boolean;
}

/** Client connections, their users and their subscriptions. */
export interface ConnectionsDeps {
  readonly clients: Clients;
  readonly traffic: TrafficCounters;
  readonly users: UserRegistry;
  readonly pubsub: PubSub;
}

/** A part of a value in the RDB encoding. */
export interface DumpPiece {
  /** Undefined if the piece continues the previous one. */
  readonly begins: Omit<DumpedKey, 'dump'> | undefined;
  readonly bytes: Buffer;
}

/** Reads the keys of all slots from `fromSlot` on from the running ring. */
export type LiveKeys = (fromSlot: number) => AsyncIterable<DumpPiece>;

/** The keys of the whole ring at one instant. */
export interface DumpSnapshot {
  /** Yields all keys, once. Those that the snapshot cannot supply come from `readLive`. */
  pieces(readLive: LiveKeys): AsyncIterable<DumpPiece>;
  /** Why the keys are not of one instant after all. It is final when `pieces` has ended. */
  readonly caveat: string | undefined;
  release(): void;
}

/** The files that commands keep in the data directory. */
export interface DiskDeps {
  /** Files in the data directory, used for full dumps. */
  readonly files: Pick<
    DataFiles,
    'names' | 'readChunks' | 'create' | 'rename' | 'remove' | 'freeBytes'
  >;
  /** Syncs all earlier writes to disk. Resolves with false if that fails. */
  sync(): PromiseLike<boolean>;
  readonly saves: SaveManager;
  takeSnapshot(): Promise<DumpSnapshot>;
  readonly transfers: ValueTransfers;
  readonly libraryNames: LibraryNameStore;
}

/** Measurements that INFO and SLOWLOG report. */
export interface MetricsDeps {
  /** Recent long waits and their causes. */
  readonly longWaits: WaitTracker;
  /** These two methods return the fields of the `persistence` and `dynamo` INFO sections. */
  persistence(): InfoFields;
  dynamo(): InfoFields;
  /** Number of records found corrupt or lost since startup. */
  damagedRecords(): number;
  /** Number of keys removed by expiry since startup. */
  expiredKeys(): number;
  expiredFields(): number;
  evictedKeys(): number;
  /** The size of this node's data, which `maxmemory` limits. */
  dataBytes(): number;
  /** Resets the counters of the lower layers for CONFIG RESETSTAT. */
  resetStatistics(): void;
}

/** The identity, clock and lifecycle of the server process. */
export interface ServerDeps {
  readonly clientPort: number;
  /** Set for the commands of the Sentinel port. */
  readonly mode?: 'sentinel';
  /** The product version, such as `0.1.0`. */
  readonly version: string;
  /** 40 hex digits, regenerated at every startup. */
  readonly runId: string;
  /** Returns the wall-clock time in microseconds. No two calls return the same value. */
  timeUs(): number;
  process(): ProcessView;
  /** Starts a graceful shutdown. The process exits shortly afterwards. */
  shutdown(): void;
}

export interface LoadProgress {
  /** 0 until the dump has been validated. */
  totalKeys: number;
  /** Keys that have been stored or skipped. */
  processedKeys: number;
}

/** The arguments of DYN.REPLICAOF. */
export interface ImportRequest {
  readonly host: string;
  readonly port: number;
  readonly mayFlush: boolean;
  readonly usesTls: boolean;
  /** If both are empty, `masteruser` and `masterauth` apply. */
  readonly user: string;
  readonly password: string;
  /** The words of a `KeySelection` as a JSON array. Undefined if every key is imported. */
  readonly selection?: string | undefined;
}

/**
 * What the end of an import may overlook: nothing (`safe`), that the source cannot be reached
 * (`source-stopped`), or anything (`force`).
 */
export type EndMode = 'safe' | 'source-stopped' | 'force';

export interface MemberSize extends DataSize {
  readonly name: string;
}

/** The ring's live import (commands/import/). */
export interface ImportDeps {
  readonly isActive: boolean;
  /** The progress of this node's latest DYN.LOAD. */
  fileProgress: LoadProgress;
  follow(request: ImportRequest): Promise<'started' | 'unchanged'>;
  /** Resolves once the ring accepts writes. Rejects if that could lose data, unless `mode` allows it. */
  end(mode: EndMode): Promise<void>;
  /** Asks all members for the size of their data. */
  memberSizes(): Promise<readonly MemberSize[]>;
  /** Fields that extend or replace those of a master in INFO replication. */
  infoFields(): InfoFields;
  /** The reply of ROLE while an import is active. */
  role(): Reply | undefined;
  /** Undefined unless an import is active. */
  report(): ImportReport | undefined;
}

/** The services available to command handlers, grouped by subject. */
export interface CommandDeps {
  readonly system: System;
  readonly settings: Settings;
  readonly bulkLimits: BulkLimits;
  readonly keyspace: KeyspaceDeps;
  readonly cluster: ClusterDeps;
  readonly health: HealthDeps;
  readonly memory: Pick<
    MemoryLimit,
    | 'dataSize'
    | 'isActive'
    | 'isPressed'
    | 'isTight'
    | 'isFull'
    | 'hasRoom'
    | 'trackWrite'
    | 'record'
    | 'flushAccesses'
    | 'usageOf'
  >;
  readonly connections: ConnectionsDeps;
  readonly disk: DiskDeps;
  readonly metrics: MetricsDeps;
  readonly server: ServerDeps;
  /** Undefined on a node that cannot connect to other servers. */
  readonly imports?: ImportDeps | undefined;
}
