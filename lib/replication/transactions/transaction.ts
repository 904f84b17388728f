/**
 * A transaction runs several commands atomically (EXEC, a script, RENAME, ...). No reader sees a
 * partial result, and a crash preserves all of it or none.
 *
 * A transaction executes in a single tick, so everything that it reads must be in memory. Otherwise
 * the attempt aborts with `notLoaded`, its effects are discarded, the missing data is loaded and
 * the body runs again. The body must therefore have no side effects except through the
 * `Transaction` passed to it.
 */

import { mapKey } from '../../base/bytes.ts';
import { toHashableString } from '../../base/hashable.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { PlainValue } from '../../base/plain-value.ts';
import type { Dot } from '../../model/causal/version-vector.ts';
import type { Fold } from '../../model/counters/folding.ts';
import type {
  SegmentedString,
  SegmentLimits,
  SegmentReader,
} from '../../model/strings/segments.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { PointLookupMode } from '../../storage/replica/point-lookup.ts';
import type { Coordinator, KeysCoordinator, QuorumOverrides } from '../operations/coordinator.ts';
import type { QuorumPolicy } from '../operations/quorum-policy.ts';
import type { RequestIdentity } from '../operations/request-identity.ts';
import type { KeyElements } from './key-elements.ts';

export interface SegmentsToEdit {
  readonly segments: SegmentedString;
  /** True if the key did not exist. */
  readonly isCreation: boolean;
}

export interface Transaction {
  /** A synchronous coordinator. Writes made through it are staged until the transaction commits. */
  readonly coordinator: Coordinator;
  /**
   * Opens a collection for reading and staged writing. Throws WRONGTYPE if the key holds another
   * type.
   */
  elements(db: number, key: Buffer, kind: ElementKind): KeyElements;
  /** Opens a collection of any type. Returns undefined if the key is missing or holds a string. */
  anyElements(db: number, key: Buffer): KeyElements | undefined;
  /** Returns undefined if the key is remote, or holds anything but a string in segments. */
  segments(db: number, key: Buffer): SegmentReader | undefined;
  /**
   * Opens a string for writing `count` bytes at `offset`, or at its end, and splits it into segments
   * if that is worthwhile. Returns undefined if the edit must be applied as an `Update`.
   */
  segmentsToEdit(
    db: number,
    key: Buffer,
    offset: number | undefined,
    count: number,
    limits: SegmentLimits,
  ): SegmentsToEdit | undefined;
  /** False if this node owns every key that the transaction could use. */
  readonly mayHaveRemoteKeys: boolean;
  /** True if results pass between nodes, so that every run must make the same random choices. */
  readonly mustBeRepeatable: boolean;
  /**
   * True if this node does not own the key. `coordinator` still reaches it, but its elements can only
   * be used through `runRemote`.
   */
  isRemote(key: Buffer): boolean;
  /** Runs an operation on the coordinator of a remote key, and returns its result or throws its error. */
  runRemote(key: DatabaseKey, operation: RemoteOperation): PlainValue;
  /** True if the transaction has read or written the key. */
  hasOpened(db: number, key: Buffer): boolean;
  /**
   * Stores snapshot chunks for a key (storage/records/base-snapshots.ts), numbered from `first`. They take
   * effect when `KeyElements.installSnapshot` is called, in this transaction or a later one.
   */
  storeChunks(db: number, key: Buffer, chunks: SnapshotChunks): void;
  /** Declares keys that the transaction will read, so that any missing ones are loaded together. */
  preload(db: number, keys: readonly Buffer[]): void;
  /** Reconciles a key with its elements after concurrent changes (reconcile.ts). */
  reconcile(db: number, key: Buffer): void;
  /** Folds the retired shares of a string or element (rule: counter folding). */
  foldCounter(recordKey: RecordKey, fold: Fold): void;
  /** The time against which expiry is checked, which is constant throughout the transaction. */
  readonly nowMs: number;
  /**
   * Returns the result of an operation that may be asynchronous. Such an operation is started only
   * once across all attempts, and its effects may be visible before the commit. Every attempt must
   * make the same calls in the same order.
   */
  once<T>(start: () => MaybePromise<T>): T;
  /**
   * Caches a result that a rerun could not reproduce, such as a random number, a clock reading or
   * external state that the transaction changes. The nth call of each `kind` returns the result of
   * an earlier attempt as long as `isValid` accepts it.
   */
  memoize<T>(kind: string, start: () => MaybePromise<T>, isValid?: (cached: T) => boolean): T;
  /** The same object in all attempts. */
  readonly identity: object;
  /** The number of the next step, which is the same in all attempts that make the same calls. */
  readonly stepNumber: number;
  /**
   * Marks the start of the next command. Each command numbers its steps separately, because earlier
   * commands may take more steps than in the previous attempt.
   */
  nextCommand(): void;
  /**
   * Attributes subsequent steps to this script command, since the previous attempt may have taken
   * another branch. The transaction retains the arguments.
   */
  setScriptCommand(request: readonly Buffer[]): void;
  /**
   * Must be called on each iteration of a long loop, so that peers do not consider this node dead.
   * `steps` is the number of iterations that the call represents.
   */
  heartbeat(steps?: number): void;
  /** True if this run will be discarded, and continues only to discover the keys that it needs. */
  readonly isSpeculative: boolean;
  /** True if this run will be repeated, because other nodes have yet to execute its operations. */
  readonly awaitsFirstResults: boolean;
  /**
   * True if the transaction runs without a read quorum. It may then see only part of a key's data,
   * or none of it.
   */
  readonly isSloppy: boolean;
  /** True if an earlier attempt already ran and counted the current step. */
  readonly isRepeating: boolean;
  /** True if an attempt issued a different command than the previous attempt. */
  readonly hasDiverged: boolean;
  /**
   * Defers `report` to the end of this run, even a failed one, unless the run is speculative. Used
   * for MONITOR and logging.
   */
  unlessSpeculative(report: () => void): void;
  /**
   * Returns a savepoint. `revert` discards the writes made since, so that a failed command has no
   * effect.
   */
  mark(): number;
  revert(mark: number): void;
  /**
   * Calls `run`, and discards its writes and commit callbacks if it throws. If it had flushed a
   * database, the whole transaction fails.
   */
  attempt<T>(run: () => T): T;
  /** Registers a callback to run after the commit. */
  onCommit(run: () => void): void;
}

/** A call of a function on another node. It may use only its own key. */
export interface RemoteOperation {
  readonly name: string;
  /** Operations of one kind have similar results, which serve as guesses for each other. */
  readonly kind: string;
  readonly args: readonly PlainValue[];
  /** Runs the operation here, where the key appears to be absent, while the result is unknown. */
  guess(): PlainValue;
}

/** Executes the `RemoteOperation`s that command handlers define. */
export type RunOperation = (
  txn: Transaction,
  key: DatabaseKey,
  name: string,
  args: readonly PlainValue[],
) => PlainValue;

/**
 * Popped elements that have not reached the client yet (replication/pops/unacked-pops.ts).
 * Exactly one of the two methods must be called, once.
 */
export interface UnackedPop {
  /** Identifies the pop to the node whose request arrived at this time on the monotonic clock. */
  receipt(arrivedAtMs: number): Buffer;
  /** Acknowledges the pop, because the reply was written to the client or is not wanted. */
  confirm(): void;
  /** Puts the elements back, because the client has stopped waiting. */
  requeue(): void;
}

/** The client that receives a transaction's popped elements. */
export interface PopRecipient {
  /** True if the request was forwarded by another node. */
  readonly isRemote?: boolean;
  /** True if a pop takes a further step before it reaches the client. A late pop is then discarded. */
  readonly defersDelivery?: boolean;
  /** True for a live import. Its source has delivered the elements, so they are never requeued. */
  readonly isReplaying?: boolean;
  addPop(pop: UnackedPop): void;
}

export interface SnapshotChunks {
  readonly snapshot: Dot;
  readonly first: number;
  readonly chunks: readonly Buffer[];
}

export interface DatabaseKey {
  readonly db: number;
  readonly key: Buffer;
}

/** Returns a string that identifies a database and key in a Map. */
export function databaseKeyId(db: number, key: Buffer): string {
  return toHashableString(`${db}:${mapKey(key)}`);
}

/** Properties of a transaction that let the pipeline do less work or be more available. */
export interface TransactionTraits {
  /** It only replaces the values of its keys, so it needs no read and may be repeated. */
  readonly overwrites?: boolean;
  /** It uses no keys except the declared ones. */
  readonly declaresAllKeys?: boolean;
  /** It is one command that modifies part of a string. Consecutive edits are stored as one write. */
  readonly editsString?: boolean;
  /** Set by the forwarding node if it reaches no owner and has chosen a fallback. */
  readonly skipsLease?: boolean;
  /** Set if the forwarding node has chosen ordered commit. */
  readonly identity?: RequestIdentity;
}

/** The form in which a transaction is sent to another node. */
export interface RemoteTransaction<T> {
  /** Called for each attempt. `result` settles when the transaction ends. */
  encode(result: PromiseLike<unknown>): Buffer;
  /** May retain `reply`. `sinceMs` is a monotonic time no later than the sending. */
  decode(reply: Buffer, sinceMs: number): T;
}

/** Options declared before a transaction runs. */
export interface TransactionOptions<T = unknown> {
  /** Keys to preload. The transaction may also use others. */
  readonly keys: readonly DatabaseKey[];
  /** The read and write quorums. They default to the node's R and W. */
  readonly r?: number | undefined;
  readonly w?: number | undefined;
  /**
   * Set if the transaction accesses elements only by name, so that whole collections need not be
   * loaded.
   */
  readonly looksUp?: PointLookupMode | undefined;
  /** Returns true if the transaction does not depend on the key's current value (sloppy-quorum.ts). */
  readonly ignoresValue?: ((recordKey: RecordKey) => boolean) | undefined;
  /** The client. Without one, the transaction runs on this node and is not throttled or counted. */
  readonly recipient?: PopRecipient | undefined;
  readonly isReadOnly?: boolean | undefined;
  readonly traits?: TransactionTraits | undefined;
  /** Omitted if the transaction depends on this node or connection, and can only run here. */
  readonly remote?: RemoteTransaction<T> | undefined;
  /** The destination key of a transaction whose other keys are only sources. */
  readonly target?: Buffer | undefined;
  /** The ID of a member whose memory the transaction needs. It is bypassed only once it is down. */
  readonly executor?: string | undefined;
  /** For a forwarded transaction, the monotonic time at which its sender stops waiting. */
  readonly deadlineMs?: number | undefined;
  /** For a forwarded transaction, encodes the reply that its receipt keeps. */
  readonly encodeResult?: ((value: unknown, pop: UnackedPop | undefined) => Buffer) | undefined;
  /**
   * Set if the body does nothing but a plain SET of each key and returns `result`. The pipeline may
   * then store the values without running it.
   */
  readonly plainSets?: { readonly result: T; valueAt(index: number): Buffer } | undefined;
  /** Produces the result without atomicity, if the transaction is refused and its keys may not be. */
  readonly keyByKey?: (() => MaybePromise<T>) | undefined;
  /** Produces the result if no reachable node can run the transaction. */
  readonly otherwise?: (() => MaybePromise<T>) | undefined;
}

export interface TransactionManager {
  /** Returns the node that would update these keys atomically, or `cross-shard` if none can now. */
  nodeFor(db: number, keys: readonly Buffer[], policy?: QuorumPolicy): KeysCoordinator;
  /** True if enough owners of each key are up to read and write it. */
  haveQuorums(db: number, keys: readonly Buffer[], quorums: QuorumOverrides): boolean;
  /** True if some node, up or down, owns all the keys. */
  haveCommonOwner(keys: readonly DatabaseKey[]): boolean;
  /** True if this node can also run the transaction, at the cost of an extra message. */
  mayRunHere(db: number, keys: readonly Buffer[]): boolean;
  /**
   * Runs `body` as a transaction, or its remote form on another node, and returns the result once
   * all writes are committed. If the result is pending and not yet expected (see `Deferred`), the
   * body and options may be used later, so the caller must then copy the buffers that they borrow.
   */
  run<T>(
    options: TransactionOptions<T>,
    body: (txn: Transaction) => T,
    policy?: QuorumPolicy,
  ): MaybePromise<T>;
}
