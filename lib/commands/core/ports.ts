/**
 * What commands need from higher floors, as interfaces that those floors implement. `node.ts` and
 * `launch/` supply them.
 */

import type { Later } from '../../base/later.ts';
import type { LongWaits } from '../../base/runtime/long-waits.ts';
import type { ProcessFacts, System } from '../../base/runtime/ports.ts';
import type { Member } from '../../cluster/gossip/member.ts';
import type { FullDisks } from '../../cluster/leadership/full-disks.ts';
import type { HoldBack } from '../../cluster/leadership/hold-back.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { PlannedChange } from '../../cluster/membership/ring-changes.ts';
import type { Refusal } from '../../cluster/membership/standing.ts';
import type { PubSub } from '../../cluster/pubsub/pubsub.ts';
import type { ContextCodec } from '../../model/causal/context.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';
import type { Plan } from '../../model/ring/changes.ts';
import type { SlotMap } from '../../model/ring/slot-map.ts';
import type { Coordinator } from '../../replication/coordinator/common/coordinator.ts';
import type { KeyWaits } from '../../replication/transactions/key-waits.ts';
import type { Parcels } from '../../replication/transactions/parcels.ts';
import type { ScriptExchange } from '../../replication/transactions/script-exchange.ts';
import type { Units } from '../../replication/transactions/unit.ts';
import type { SmallFiles } from '../../storage/engine/storage.ts';
import type { Saves } from '../dump-files/saves.ts';
import type { KeptNames } from '../script-cache/function-cache.ts';
import type { Clients, Traffic } from '../session/clients.ts';
import type { Users } from '../session/users.ts';
import type { Settings } from '../settings/settings.ts';

/** The ring as DYN.RING STATUS and CLUSTER show it. */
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

/** Changes settle once they are agreed; all methods fail with a RedisError. */
export interface RingChanges {
  /** Joins the ring of the member at that address with this empty node. */
  join(host: string, peerPort: number): Later<void>;
  /** `node`: a name or an id. */
  leave(node: string): Later<void>;
  weight(node: string, weight: number): Later<void>;
  /** `force`: even without a majority. */
  remove(node: string, force: boolean): Later<void>;
  plan(change: PlannedChange): Plan;
}

/** A snapshot of the process for INFO. */
export interface ProcessView extends ProcessFacts {
  /** Absolute path, or empty. */
  readonly configFile: string;
}

/** Fields of one INFO section in their order. */
export type InfoFields = readonly (readonly [name: string, value: string | number])[];

/** Reads, writes and waits for keys. */
export interface KeyspacePort {
  /** Changes when another member is let in, or the last other one has left. */
  readonly units: Units;
  /** For what a unit of work asks that is no part of it. */
  readonly coordinator: Coordinator;
  /** Clients that wait until a key has something for them. */
  readonly waits: Pick<KeyWaits, 'begin' | 'count'>;
  /** What other nodes have taken out for clients of this one. */
  readonly parcels: Pick<Parcels, 'received'>;
  readonly contexts: ContextCodec;
  /** The number of keys of a slot of database 0 at this node. */
  keysInSlot(slot: number): Later<number>;
  /** The last stamp of a key that is gone without a trace, where that happens at once; else 0. */
  lastLife(db: number, key: Buffer): Stamp;
  /** The size of a key's record, or undefined if the record is not in memory. */
  storedBytes(db: number, key: Buffer): number | undefined;
  /** Reads ahead for requests that are about to run. The keys are borrowed. */
  prefetch(keys: readonly Buffer[]): void;
}

/** The ring, its members and the forwarding of requests to them. */
export interface ClusterPort {
  /** The current state of the ring. */
  ring(): Ring;
  /** Whether all members can do something new: see `cluster/leadership/capabilities.ts`. */
  readonly members: Pick<RingView, 'allCan' | 'requireAll'>;
  /** Changes when another member is let in, or the last other one has left. */
  readonly severalMembers: boolean;
  /** The slot map for cluster clients; the same object until it changes. */
  slotMap(): SlotMap;
  /** Changes of the ring, as DYN.RING asks for them. */
  readonly changes: RingChanges;
  /**
   * Grows whenever commands may go to other nodes than those before them: they would overtake what
   * is sent there again.
   */
  wayChanges(): number;
  /** Keeps the order of the batches that are sent to peers. */
  readonly holdBack: Pick<HoldBack, 'admits' | 'ticket' | 'turnOf' | 'watch'>;
  /**
   * Sends a batch to a peer, which runs it with `Dispatcher.runDelegated`. The answer is borrowed
   * for the turn. Fails with a RedisError: `CLUSTERDOWN ...` if nothing was sent, else `UNCERTAIN
   * ...`.
   */
  delegate(peer: string, body: Buffer): Later<Buffer>;
  /** The scripts that other members know. */
  readonly otherScripts: Pick<ScriptExchange, 'share' | 'find' | 'flush' | 'functionsChanged'>;
}

/** Whether this node is responsive and may serve requests. */
export interface HealthPort {
  /**
   * The error that every request, or every write, gets now; undefined: clients are served. For PING
   * and for health checks.
   */
  outage(): string | undefined;
  /** Why this node must not serve its clients, or some of what they ask; undefined: it may. */
  refusal(): Refusal | undefined;
  /** The error for a write that is refused for lack of disk space. */
  readonly diskRefusal: FullDisks['refusal'];
  /** To be called with each step of a long loop: the other members hear that this node is there. */
  readonly goesOn: () => void;
  /**
   * Whether this node has stood still since then, by the monotonic clock. What was waiting here by
   * then must change nothing any more: its client may have sent it to another node.
   */
  stoodStillSince(sinceMs: number): boolean;
}

/** Client connections, their users and their subscriptions. */
export interface ConnectionsPort {
  readonly clients: Clients;
  readonly traffic: Traffic;
  readonly users: Users;
  readonly pubsub: PubSub;
}

/** The files that commands keep in the data directory. */
export interface DiskPort {
  /** In the data directory, for dumps of all data. */
  readonly files: Pick<SmallFiles, 'names' | 'pieces' | 'create' | 'rename' | 'remove'>;
  readonly saves: Saves;
  readonly libraryNames: KeptNames;
}

/** Measurements that INFO and SLOWLOG report. */
export interface MetricsPort {
  /** What requests have waited for of late. */
  readonly longWaits: LongWaits;
  /** `# Persistence`-like facts of the storage and the `dynamo` section. */
  persistence(): InfoFields;
  dynamo(): InfoFields;
  /** Found corrupt or lost since the start. */
  damagedRecords(): number;
  /** Keys removed because their time had come, since start. */
  expiredKeys(): number;
  /** Resets what CONFIG RESETSTAT resets below the commands. */
  resetStatistics(): void;
}

/** The identity, clock and lifecycle of the server process. */
export interface ServerPort {
  /** Where clients connect. */
  readonly clientPort: number;
  /** Product version, `0.1.0`. */
  readonly version: string;
  /** 40 hex digits, new at every start. */
  readonly runId: string;
  /** Wall clock, microseconds; each call gets another time. */
  timeUs(): number;
  process(): ProcessView;
  /** Begins the clean stop; the process ends soon after. */
  shutdown(): void;
}

/** The services available to command handlers, grouped by subject. */
export interface Ports {
  readonly system: System;
  readonly settings: Settings;
  readonly keyspace: KeyspacePort;
  readonly cluster: ClusterPort;
  readonly health: HealthPort;
  readonly connections: ConnectionsPort;
  readonly disk: DiskPort;
  readonly metrics: MetricsPort;
  readonly server: ServerPort;
}
