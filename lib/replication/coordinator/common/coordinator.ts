/**
 * The interface for operations of clients, implemented by a single replica and by a ring. Command
 * handlers reach the data only through it.
 *
 * Keys are borrowed for the call. Values handed out are the caller's, unless `borrows` is given. A
 * failure is a RedisError (`CLUSTERDOWN`, `UNCERTAIN`, `MISCONF`, ...), thrown if the call answers
 * at once, else the failure of its Later.
 */
import type { Later } from '../../../base/later.ts';
import type { Record } from '../../../model/causal/record.ts';
import type { VersionVector } from '../../../model/causal/version-vector.ts';
import type { Update, Visible } from '../../../model/strings/update.ts';
import type { Element } from '../../../storage/engine/element-keys.ts';

export interface ReadOptions {
  /** Answers needed; default: the node's R. */
  readonly r?: number;
  /** Read only what this node holds. */
  readonly local?: boolean;
  /** The value is needed only in the turn in which it comes. */
  readonly borrows?: boolean;
}

export type PlainReadOptions = Pick<ReadOptions, 'r' | 'borrows'>;

export interface WriteOptions {
  /** Durable copies needed; default: the node's W. */
  readonly w?: number;
  /** Replaces all that the coordinating replica holds as the context of a plain write (TRACK). */
  readonly context?: VersionVector;
}

export interface UpdateResult {
  /** False: a condition did not hold, or there was nothing to change. */
  readonly applied: boolean;
  /**
   * The value before the update. undefined where no command needs it: for an unconditional `set`
   * that does not read the old value, `append`, `set-range` and the increments.
   */
  readonly before: Visible | undefined;
  /**
   * The value after the update, as far as a command needs it: undefined for `set-bit` and for an
   * unconditional `set`, without its bytes if only its expiry has changed.
   */
  readonly after: Visible | undefined;
  /** The context for the caller: what it had seen, and the write itself. */
  readonly vv: VersionVector;
}

export interface PutRequest {
  readonly context: VersionVector;
  /** undefined: a delete, which removes exactly what the context has seen. */
  readonly value: Buffer | undefined;
  readonly expireAtMs: number;
  readonly w?: number;
}

/**
 * The most keys to ask `scan` for at once. Every member has to answer within the time of a request,
 * and reads the elements that lie between the keys: a busy one would not be through with many more.
 */
export const pageKeysMax = 1000;

/** One page of SCAN. cursor 0 ends it. */
export interface Page {
  readonly cursor: bigint;
  readonly keys: readonly Buffer[];
}

export interface Explanation {
  readonly slot: number;
  readonly partition: number;
  readonly layout: number;
  readonly owners: readonly {
    readonly node: string;
    readonly state: 'up' | 'suspect' | 'down' | 'joining' | 'leaving';
    /** Hex digest of vv and dots; undefined = holds nothing. */
    readonly version: string | undefined;
    readonly siblings: number;
  }[];
  readonly hints: readonly {
    readonly holder: string;
    readonly target: string;
    readonly kind: 'load-bearing' | 'courtesy';
  }[];
}

/**
 * Of a database, a node that shows itself as a Redis Cluster shows the slots that it is master of,
 * if nothing else is said.
 */
export type Extent = 'own slots' | 'whole ring';

export interface DatabaseCounts {
  readonly keys: number;
  readonly expires: number;
  /** Over a ring they are estimates: even a database of 0 keys has to be searched to be sure. */
  readonly mayBeMore?: boolean;
}

/** Another node, which is the first healthy owner. */
export interface PeerRef {
  readonly peer: string;
}

/** The node that coordinates all of some keys: this one, another one, or none ('several'). */
export type KeysCoordinator = 'here' | 'several' | PeerRef;

export interface Coordinator {
  /** N, capped by the members, and this node's default R and W for the db. */
  quorum(db: number): { readonly n: number; readonly r: number; readonly w: number };

  /** What a plain GET shows. */
  read(db: number, key: Buffer, options?: PlainReadOptions): Later<Visible | undefined>;
  /**
   * The merged record without flushed siblings; expired ones and tombstones are still in it.
   * undefined for LOCAL on a node that is no owner.
   */
  readRecord(db: number, key: Buffer, options?: ReadOptions): Later<Record | undefined>;
  /** Runs one update of `updates/` at an owner. */
  update(db: number, key: Buffer, update: Update, options?: WriteOptions): Later<UpdateResult>;
  /**
   * DYN.PUT and DYN.DEL: writes with exactly the client's context. Returns that context and the
   * write itself.
   */
  put(db: number, key: Buffer, request: PutRequest): Later<VersionVector>;

  /**
   * Runs `body` while no other operation of clients touches these keys' slots (EXEC, MSETNX).
   * `body` speaks to the coordinator it is given. Others wait until what `body` returns has
   * settled, so it gives back what only waits for the disk inside an array or an object, which is
   * not waited for.
   */
  exclusive<T>(
    db: number,
    keys: readonly Buffer[],
    body: (inside: Coordinator) => Later<T>,
  ): Later<T>;

  /** Keys that a reader can see; all keys of one (slot, hash32) in one page. */
  scan(db: number, cursor: bigint, count: number, extent?: Extent): Later<Page>;
  randomKey(db: number): Later<Buffer | undefined>;
  counts(db: number, extent?: Extent): Later<DatabaseCounts>;
  /** Empties whole databases by stamp. */
  flush(dbs: readonly number[]): Later<void>;

  /** The first healthy owner of all these keys. */
  coordinatorOf(db: number, keys: readonly Buffer[]): KeysCoordinator;
  /** How many members hold everything a quorum knows of a key that was written with this W. */
  holders(db: number, key: Buffer, w: number): Later<number>;
  /** The same for all keys in each of these slots, which are in ascending order; 0: not known. */
  holdersOfSlots(slots: readonly number[], w: number): Later<readonly number[]>;
  owners(db: number, key: Buffer): readonly string[];
  /**
   * The place of this node among the owners of the key. The first one (0) coordinates its writes;
   * the others only while those before them are away, perhaps on another side of a split.
   */
  ownPlace(db: number, key: Buffer): number;
  /** `element`: of this element of the key, and not of the key itself. */
  explain(db: number, key: Buffer, element?: Element): Later<Explanation>;
}
