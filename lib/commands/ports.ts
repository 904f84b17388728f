/**
 * What commands need from higher floors, as interfaces that those floors implement. `node.ts` and
 * `launch/` supply them.
 */

import type { Later } from '../base/later.ts';
import type { LongWaits } from '../base/runtime/long-waits.ts';
import type { ProcessFacts, System } from '../base/runtime/ports.ts';
import type { Member } from '../cluster/gossip/member.ts';
import type { FullDisks } from '../cluster/leadership/full-disks.ts';
import type { HoldBack } from '../cluster/leadership/hold-back.ts';
import type { RingView } from '../cluster/leadership/ring-view.ts';
import type { PlannedChange } from '../cluster/membership/ring-changes.ts';
import type { Refusal } from '../cluster/membership/standing.ts';
import type { PubSub } from '../cluster/pubsub/pubsub.ts';
import type { Subscriber } from '../cluster/pubsub/topics.ts';
import type { ContextCodec } from '../model/causal/context.ts';
import type { Stamp } from '../model/causal/record.ts';
import type { Plan } from '../model/ring/changes.ts';
import type { SlotMap } from '../model/ring/slot-map.ts';
import type { Reply } from '../redis/resp/reply.ts';
import type { Coordinator } from '../replication/coordinator/common/coordinator.ts';
import type { KeyWaits } from '../replication/transactions/key-waits.ts';
import type { Parcels } from '../replication/transactions/parcels.ts';
import type { ScriptExchange } from '../replication/transactions/script-exchange.ts';
import type { Units } from '../replication/transactions/unit.ts';
import type { SmallFiles } from '../storage/engine/storage.ts';
import type { AofSupport } from './aof-support.ts';
import type { EditLines } from './edit-lines.ts';
import type { KeptNames } from './function-cache.ts';
import type { Saves } from './saves.ts';
import type { Session } from './session.ts';
import type { Users } from './users.ts';

/** Buffer sizes of one connection, for CLIENT LIST. All in bytes, or counts where named so. */
export interface ClientUse {
  /** File descriptor, or -1 where there is none. */
  readonly fd: number;
  /** Unparsed input held. */
  readonly queryBytes: number;
  /** Replies not yet taken by the socket. */
  readonly outputBytes: number;
  /** Replies not yet ready. */
  readonly pendingReplies: number;
  /** Since something last came or went, to the second. */
  readonly idleMs: number;
}

export interface Client extends Subscriber {
  readonly session: Session;
  use(): ClientUse;
  /**
   * As `push`, but behind the replies to all requests that have begun. Only a reply for which the
   * client waits until a key has something comes later.
   */
  pushBehind(message: Reply): void;
  /** Closes the connection: at once, or after its pending replies. */
  kill(when: 'now' | 'after-replies'): void;
}

/** The connections of this node, oldest first. */
export interface Clients {
  /** Clients that connect from now on have ids above this one. */
  numberAbove(id: number): void;
  all(): readonly Client[];
  byId(id: number): Client | undefined;
  readonly count: number;
}

/** Counters of the client side since start (or CONFIG RESETSTAT). */
export interface Traffic {
  connectionsReceived: number;
  connectionsRejected: number;
  bytesRead: number;
  bytesWritten: number;
  /** Clients closed because their output or query buffer passed its limit. */
  outputLimitDisconnections: number;
  queryLimitDisconnections: number;
}

/** The directives in force; CONFIG GET and SET. */
export interface Settings {
  /** Current value as text, as CONFIG GET shows it; asserts that the name is known. */
  text(name: string): string;
  /** The value of a numeric, size or yes/no (1/0) directive. */
  number(name: string): number;
  /** Every (name, value); CONFIG GET picks by glob pattern. */
  all(): readonly (readonly [string, string])[];
  /** All or nothing; throws a RedisError with Redis' text. */
  set(pairs: readonly (readonly [string, string])[]): void;
  onChange(name: string, listener: () => void): void;
  /**
   * Makes the configuration file say what is in force, with a `user` line for each of these; throws
   * a RedisError.
   */
  rewrite(users: readonly string[], defaultUser: string): void;
}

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

export interface Ports {
  readonly system: System;
  /** Wall clock, microseconds; each call gets another time. */
  timeUs(): number;
  /**
   * The error that every request, or every write, gets now; undefined: clients are served. For PING
   * and for health checks.
   */
  outage(): string | undefined;
  /** Changes when another member is let in, or the last other one has left. */
  readonly units: Units;
  /** Clients that wait until a key has something for them. */
  readonly waits: Pick<KeyWaits, 'begin' | 'count'>;
  /** What other nodes have taken out for clients of this one. */
  readonly parcels: Pick<Parcels, 'received'>;
  /** The scripts that other members know. */
  readonly otherScripts: Pick<ScriptExchange, 'share' | 'find' | 'flush' | 'functionsChanged'>;
  readonly libraryNames: KeptNames;
  /** For what a unit of work asks that is no part of it. */
  readonly coordinator: Coordinator;
  readonly settings: Settings;
  readonly users: Users;
  /** In the data directory, for dumps of all data. */
  readonly files: Pick<SmallFiles, 'names' | 'pieces' | 'create' | 'rename' | 'remove'>;
  readonly saves: Saves;
  readonly editLines: EditLines;
  /** Absent on nodes that cannot start a scratch node. */
  readonly aof?: AofSupport;
  /** What requests have waited for of late. */
  readonly longWaits: LongWaits;
  readonly clients: Clients;
  readonly traffic: Traffic;
  readonly pubsub: PubSub;
  readonly contexts: ContextCodec;
  /** The current state of the ring. */
  ring(): Ring;
  /** Whether all members can do something new: see `cluster/leadership/capabilities.ts`. */
  readonly members: Pick<RingView, 'allCan' | 'requireAll'>;
  /** The slot map for cluster clients; the same object until it changes. */
  slotMap(): SlotMap;
  /** The number of keys of a slot of database 0 at this node. */
  keysInSlot(slot: number): Later<number>;
  /** The last stamp of a key that is gone without a trace, where that happens at once; else 0. */
  lastLife(db: number, key: Buffer): Stamp;
  /** Changes of the ring, as DYN.RING asks for them. */
  readonly changes: RingChanges;
  /** Reads ahead for requests that are about to run. The keys are borrowed. */
  prefetch(keys: readonly Buffer[]): void;
  /** To be called with each step of a long loop: the other members hear that this node is there. */
  readonly goesOn: () => void;
  /** Why this node must not serve its clients, or some of what they ask; undefined: it may. */
  refusal(): Refusal | undefined;
  /** The error for a write that is refused for lack of disk space. */
  readonly diskRefusal: FullDisks['refusal'];
  /** Changes when another member is let in, or the last other one has left. */
  readonly severalMembers: boolean;
  /**
   * Grows whenever commands may go to other nodes than those before them: they would overtake what
   * is sent there again.
   */
  wayChanges(): number;
  /** Keeps the order of the batches that are sent to peers. */
  readonly holdBack: Pick<HoldBack, 'admits' | 'ticket' | 'turnOf' | 'watch'>;
  /**
   * Whether this node has stood still since then, by the monotonic clock. What was waiting here by
   * then must change nothing any more: its client may have sent it to another node.
   */
  stoodStillSince(sinceMs: number): boolean;
  /**
   * Sends a batch to a peer, which runs it with `Dispatcher.runDelegated`. The answer is borrowed
   * for the turn. Fails with a RedisError: `CLUSTERDOWN ...` if nothing was sent, else `UNCERTAIN
   * ...`.
   */
  delegate(peer: string, body: Buffer): Later<Buffer>;
  /** Where clients connect. */
  readonly clientPort: number;
  /** Product version, `0.1.0`. */
  readonly version: string;
  /** 40 hex digits, new at every start. */
  readonly runId: string;
  process(): ProcessView;
  /** `# Persistence`-like facts of the storage and the `dynamo` section. */
  persistence(): InfoFields;
  dynamo(): InfoFields;
  /** Found corrupt or lost since the start. */
  damagedRecords(): number;
  /** Keys removed because their time had come, since start. */
  expiredKeys(): number;
  /** Resets what CONFIG RESETSTAT resets below the commands. */
  resetStatistics(): void;
  /** Begins the clean stop; the process ends soon after. */
  shutdown(): void;
}

/** Whether the node shows itself as a Redis Cluster. */
export function isCluster({ settings }: Pick<Ports, 'settings'>): boolean {
  return settings.number('cluster-enabled') === 1;
}
