/**
 * The state of the whole ring, as gathered by one member. DYN.RING REPORT returns it as JSON, so the
 * field names are a public interface. Browser code uses these types, so this file has no imports.
 */

/** The state that a member reports about itself. */
export interface NodeVitals {
  readonly version: string;
  /** Empty if the node is ready for clients. */
  readonly notReadyReason: string;
  /** As `storage_state` in INFO. */
  readonly storageState: string;
  readonly ringVersion: number;
  readonly unreachableMembers: number;
  readonly storageBytes: number;
  readonly records: number;
  readonly hints: number;
  /** As `leadership_term`, `slot_elections` and `incomplete_loads` in INFO. */
  readonly term: number;
  readonly elections: number;
  readonly incompleteLoads: number;
  /** Partitions that the node has yet to receive. */
  readonly pendingPartitions: number;
  readonly isChanging: boolean;
  readonly hasLayoutConflict: boolean;
  readonly isDiskFull: boolean;
  /** False if the node cannot take part in quorums, such as while it rebuilds its data. */
  readonly servesReplicas: boolean;
  /** The node's background tasks, by name. Empty if it runs 0.3.0. */
  readonly workers: readonly WorkerReport[];
  /** The most frequent key prefixes of its cross-group transactions in the last 5 to 10 minutes. */
  readonly crossGroupPrefixes: readonly SharedPrefix[];
}

export interface SharedPrefix {
  readonly prefix: string;
  readonly transactions: number;
}

/** The public form of `WorkerStatus` (base/runtime/interfaces.ts). */
export interface WorkerReport {
  readonly name: string;
  readonly state: 'running' | 'scheduled' | 'idle';
  readonly rounds: number;
  readonly lastRoundAgeMs: number | null;
  readonly lastError: string;
}

export interface NodeReport {
  readonly id: string;
  readonly name: string;
  readonly host: string;
  readonly port: number;
  readonly peerPort: number;
  readonly zone: string;
  readonly weight: number;
  /** A member is `unreachable` if it does not respond but gossip has not yet declared it down. */
  readonly state: 'up' | 'joining' | 'leaving' | 'unreachable' | 'down';
  /** True for a removed or replaced member, which is listed until that change is complete. */
  readonly isRemoved: boolean;
  /** Partitions that the node replicates in the newest layout. */
  readonly partitions: number;
  /** The node's fraction of all partition replicas. The shares add up to 1. */
  readonly share: number;
  /** Partitions that the node receives in the current layout change or rebuild. */
  readonly transfer: { readonly done: number; readonly total: number };
  /** Null if the node does not respond. */
  readonly vitals: NodeVitals | null;
}

export interface PartitionHealth {
  readonly total: number;
  /** Partitions with fewer than N working owners, including the unavailable ones. */
  readonly underReplicated: number;
  /** Partitions with fewer working owners than R or W. */
  readonly unavailable: number;
}

export interface ImportReport {
  /** The host and port of the server that the ring follows. */
  readonly source: string;
  /** As `import_status`, `import_last_error` and `import_full_syncs` in INFO. */
  readonly status: string;
  readonly error: string;
  readonly fullSyncs: number;
}

/** Another region, as one member of this ring sees it. */
export interface RegionReport {
  readonly name: string;
  readonly state: 'joining' | 'streaming' | 'repairing' | 'unreachable' | 'refused';
  /** Why the region is unreachable or refused. */
  readonly detail: string;
  /** The age of its oldest acknowledged write that this region may lack. */
  readonly lagMs: number;
  /** The same in the other direction. */
  readonly deliveryLagMs: number;
  /** These three concern only the reporting member. */
  readonly backlogBytes: number;
  readonly gaps: number;
  readonly repairSlots: number;
  readonly roundTripMs: number;
  /** How far its clock is at least ahead, or behind if negative. */
  readonly clockOffsetMs: number;
}

export interface RegionsReport {
  /** This ring's region. */
  readonly name: string;
  readonly state: 'active' | 'joining' | 'removed' | 'outdated';
  /** Why the region has not been admitted yet. */
  readonly detail: string;
  /** The reason why tombstone reaping is blocked in all regions, or empty if it is not blocked. */
  readonly reapingBlocker: string;
  readonly reapingBlockedMs: number;
  /** Published messages that the reporting member could not pass on, since it started. */
  readonly messagesDropped: number;
  readonly others: readonly RegionReport[];
}

export interface RingReport {
  readonly clusterName: string;
  readonly reporterId: string;
  /** Why the reporting node no longer belongs to the ring, or empty if it does. */
  readonly detachedReason: string;
  readonly ringVersion: number;
  readonly isChanging: boolean;
  /** The effective quorum of database 0. */
  readonly quorum: { readonly n: number; readonly r: number; readonly w: number };
  readonly partitions: PartitionHealth;
  /** Null unless REPLICAOF has made the ring read-only. */
  readonly liveImport: ImportReport | null;
  /** Absent unless the reporting node has a `region`. */
  readonly regions?: RegionsReport;
  /** Sorted by name. */
  readonly nodes: readonly NodeReport[];
}

export interface HealthVerdict {
  readonly status: 'healthy' | 'degraded' | 'unavailable';
  /** One line, which does not repeat the status. */
  readonly summary: string;
  /** The reasons why the ring is not healthy, most serious first. */
  readonly problems: readonly string[];
  /** The reasons not to stop a member now. Empty if it is safe. */
  readonly restartBlockers: readonly string[];
}
