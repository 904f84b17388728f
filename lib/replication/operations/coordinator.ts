/**
 * The interface for client operations, with a single-node and a ring implementation. Command
 * handlers access data only through it.
 *
 * Keys are borrowed for the duration of the call. Returned values belong to the caller unless
 * `borrows` is set. Operations fail with a RedisError (`CLUSTERDOWN`, `UNCERTAIN`, `MISCONF`, ...),
 * which is thrown if the call completes synchronously and rejects the promise otherwise.
 */

import type { Deferred, MaybePromise } from '../../base/maybe-promise.ts';
import type { Timers } from '../../base/runtime/interfaces.ts';
import type { Record } from '../../model/causal/record.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import type { Element } from '../../storage/engine/element-keys.ts';
import type { HintKind } from '../../storage/records/record-state.ts';
import type { Quorum, QuorumPolicy } from './quorum-policy.ts';

export interface ReadOptions {
  /** The read quorum. Defaults to the node's R. */
  readonly r?: number | undefined;
  /** Overrides `quorum-strict`. */
  readonly strict?: boolean | undefined;
  /** Read the remaining owners if fewer than R are reachable. */
  readonly sloppy?: boolean;
  /** Read only the local replica. */
  readonly local?: boolean;
  /**
   * The caller uses the value only during the tick in which it arrives, so it need not be copied.
   */
  readonly borrows?: boolean;
}

export type PlainReadOptions = Pick<ReadOptions, 'r' | 'strict' | 'sloppy' | 'borrows'>;

export interface WriteOptions {
  /** The write quorum. Defaults to the node's W. */
  readonly w?: number | undefined;
  readonly policy?: QuorumPolicy;
  /**
   * The causal context of the write (TRACK). By default, a write supersedes everything that the
   * coordinator holds.
   */
  readonly context?: VersionVector | undefined;
  /** Set if the caller uses `UpdateResult.vv`, which a remote coordinator otherwise omits. */
  readonly returnsContext?: boolean;
  /** Set if the caller uses `UpdateResult.isCreation`. */
  readonly detectsCreation?: boolean;
}

export interface UpdateResult {
  /** False if a condition was not met or there was nothing to change. */
  readonly applied: boolean;
  /**
   * The value before the update. Undefined where no command needs it: for `append`, `set-range`,
   * the increments, and a `set` that does not return the old value. The bytes are omitted for an
   * update that accepts any type.
   */
  readonly before: VisibleValue | undefined;
  /**
   * The value after the update. Undefined for `set-bit` and an unconditional `set`. The bytes are
   * omitted if they have not changed, except for `set-range`.
   */
  readonly after: VisibleValue | undefined;
  /** The caller's new causal context: its previous context plus this write. */
  readonly vv: VersionVector;
  /** True if the key did not exist before the update. */
  readonly isCreation?: boolean;
}

export interface PutRequest {
  readonly context: VersionVector;
  /** Undefined for a delete, which removes exactly the siblings that the context covers. */
  readonly value: Buffer | undefined;
  readonly expireAtMs: number;
  readonly w?: number | undefined;
  readonly policy?: QuorumPolicy;
}

/**
 * Maximum number of keys to request from one `scan` call. Each member also reads the collection
 * elements stored between the keys, so a busy member could not finish a much larger page within the
 * request timeout.
 */
export const maxScanPageKeys = 1000;

export interface ScanOptions {
  readonly scope?: KeyspaceScope | undefined;
  /** Keys that do not start with these bytes may be left out. */
  readonly prefix?: Buffer | undefined;
}

/** One page of SCAN results. The cursor is 0 on the last page. */
export interface KeyScanPage {
  readonly cursor: bigint;
  readonly keys: readonly Buffer[];
}

export interface KeyExplanation {
  readonly slot: number;
  readonly partition: number;
  readonly layout: number;
  readonly owners: readonly {
    readonly node: string;
    readonly state: 'up' | 'suspect' | 'down' | 'joining' | 'leaving';
    /** Hex digest of the version vector and dots, or undefined if the owner has no record. */
    readonly version: string | undefined;
    readonly siblings: number;
  }[];
  readonly hints: readonly {
    readonly holder: string;
    readonly target: string;
    readonly kind: HintKind;
  }[];
}

/**
 * Which keys a scan or count covers. In Redis Cluster mode, the default is the slots for which this
 * node is the master.
 */
export type KeyspaceScope = 'own slots' | 'whole ring';

export interface DatabaseCounts {
  readonly keys: number;
  readonly expires: number;
  /**
   * True if the counts may be too low. In a ring they are estimates, so even a count of 0 may need
   * a scan to confirm.
   */
  readonly mayBeMore?: boolean;
}

/** Identifies a remote coordinator, which is the first healthy owner. */
export interface PeerRef {
  readonly peer: string;
}

/** The coordinator of a set of keys: this node, a peer, or 'cross-shard' if they do not share one. */
export type KeysCoordinator = 'here' | 'cross-shard' | PeerRef;

/** The values of several keys, in order. */
export type KeyValues = readonly (VisibleValue | undefined)[];

/** `contended` means that writes kept changing the keys while they were read. */
export type AtomicReadResult = KeyValues | 'contended' | 'too-large';

/** A connection's quorums, where they differ from the defaults. */
export interface QuorumOverrides {
  readonly r: number | undefined;
  readonly w: number | undefined;
}

/** Reads in a ring from a group, which is all partitions with the same owners. */
export interface GroupReader {
  /** True if the keys are in one group, and R and W are majorities that its owners can provide. */
  isAvailableGroup(db: number, keys: readonly Buffer[], quorums: QuorumOverrides): boolean;
  /** True if a transaction on the keys would be fenced now, whichever nodes own them. */
  areFenced(db: number, keys: readonly Buffer[], quorums: QuorumOverrides): boolean;
  /** Reads keys of one group, or fenced keys, atomically, without locks. */
  readGroup(
    db: number,
    keys: readonly Buffer[],
    r: number | undefined,
    strict?: boolean,
  ): MaybePromise<AtomicReadResult>;
  /**
   * Repeats `readGroup` while `locked`, a read under locks, is pending, because those locks may depend
   * on a hung node. The first conclusive result resolves `locked`, which is returned.
   */
  raceGroupRead<T>(
    db: number,
    keys: readonly Buffer[],
    r: number | undefined,
    strict: boolean | undefined,
    locked: Deferred<AtomicReadResult | T>,
  ): Deferred<AtomicReadResult | T>;
}

/** The values that a list of keys had at one time. */
export interface KeySnapshot {
  /** Indexes must be read in ascending order. */
  read(index: number): MaybePromise<VisibleValue | undefined>;
  close(): void;
}

/** What multi-key commands need to be atomic. The methods declared here are for a single node. */
export interface MultiKeyAccess extends GroupReader {
  /** Retains `keys` until the snapshot is closed. */
  openSnapshot(db: number, keys: readonly Buffer[], timers: Timers): MaybePromise<KeySnapshot>;
  /** Queues for the key's lock, and returns a function that releases it. */
  lock(key: Buffer): MaybePromise<() => void>;
}

export interface Coordinator {
  /** Absent inside a transaction, which is atomic already. */
  readonly multiKey?: MultiKeyAccess;

  /** Returns N, capped at the number of members, and this node's default R and W for `db`. */
  quorum(db: number): Quorum;

  /** Returns the value that GET would return. */
  read(db: number, key: Buffer, options?: PlainReadOptions): MaybePromise<VisibleValue | undefined>;
  /**
   * Like `read`, for a caller that submits a transaction if it finds a string in segments. Any key is
   * reported as one if waiting for the truth could let a later write overtake that transaction.
   */
  readString(
    db: number,
    key: Buffer,
    options?: PlainReadOptions,
  ): MaybePromise<VisibleValue | undefined>;
  /**
   * Returns the merged record, including expired siblings and tombstones but not flushed siblings.
   * Returns undefined for a LOCAL read on a node that does not own the key.
   */
  readRecord(db: number, key: Buffer, options?: ReadOptions): MaybePromise<Record | undefined>;
  /** Applies a string update on the key's coordinator. */
  update(
    db: number,
    key: Buffer,
    update: Update,
    options?: WriteOptions,
  ): MaybePromise<UpdateResult>;
  /**
   * Implements DYN.PUT and DYN.DEL, which write with exactly the client's context. Returns that
   * context plus the new write.
   */
  put(db: number, key: Buffer, request: PutRequest): MaybePromise<VersionVector>;

  /**
   * Returns a page of live keys. Keys with the same (slot, hash32) are never split across pages.
   */
  scan(db: number, cursor: bigint, count: number, options?: ScanOptions): MaybePromise<KeyScanPage>;
  randomKey(db: number): MaybePromise<Buffer | undefined>;
  counts(db: number, scope?: KeyspaceScope): MaybePromise<DatabaseCounts>;
  /** Empties the databases by recording a flush timestamp that hides all earlier writes. */
  flush(dbs: readonly number[]): MaybePromise<void>;

  /** Returns the common coordinator (first healthy owner) of `keys`, if there is one. */
  coordinatorOf(db: number, keys: readonly Buffer[]): KeysCoordinator;
  /** For WAIT: counts the replicas that are up to date for a key written with quorum `w`. */
  countReplicas(db: number, key: Buffer, w: number): MaybePromise<number>;
  /**
   * Like `countReplicas`, for all keys in each slot. `slots` must be ascending. A count of 0 means
   * unknown.
   */
  countSlotReplicas(slots: readonly number[], w: number): MaybePromise<readonly number[]>;
  owners(db: number, key: Buffer): readonly string[];
  /**
   * Returns a number that distinguishes this node from the key's other possible writers. The owners
   * come first, with 0 for the preferred coordinator, followed by the other members.
   */
  preferenceIndex(db: number, key: Buffer): number;
  /** Implements DYN.EXPLAIN for the key, or for one of its elements if `element` is given. */
  explain(db: number, key: Buffer, element?: Element): MaybePromise<KeyExplanation>;
}

/** The operations that do not pass through the write pipeline. */
export type KeyspaceReader = Omit<Coordinator, 'update' | 'put' | 'multiKey' | 'readString'>;
