/**
 * Replicates transactions to the owners of their keys. Each owner gets one message and stores it
 * atomically, so W counts nodes that hold the whole transaction. Hints are stored for an owner that
 * is down or rejects the message.
 *
 * Transactions executed in the same tick share a message, in which a record written by several of
 * them appears once.
 *
 * If the layout changes, or if too few owners are up and fallbacks are allowed (sloppy quorum),
 * each record falls back to its own `Replication`, keeping the acknowledgements received so far.
 * Fallbacks get their hints only after this node has committed the whole transaction.
 */
import type { RedisError } from '../../base/errors.ts';
import { Deferred, type MaybePromise, noop, runWithCallbacks } from '../../base/maybe-promise.ts';
import { mergeRecords } from '../../model/causal/record.ts';
import { decodeRecord, encodeRecord } from '../../model/causal/record-codec.ts';
import { isSameSet } from '../../model/ring/preference-list.ts';
import type { CommitWaiter } from '../../storage/engine/write-batch.ts';
import { atDeadline, timeoutForSize } from '../coordinator/common/deadlines.ts';
import { isStaleLayoutError } from '../coordinator/common/message-header.ts';
import { uncertainWriteError } from '../coordinator/common/quorum-errors.ts';
import type { TimeoutQueue } from '../coordinator/common/timeout-queue.ts';
import {
  deferLocalWrite,
  Replication,
  type ReplicationDeps,
} from '../coordinator/writes/replication.ts';
import { encodeCommitWithPops, type PopEntry } from './pop-messages.ts';
import { encodeCommit, type TransactionRecord } from './transaction-messages.ts';

interface TransactionReplicationDeps extends ReplicationDeps {
  readonly deadline: TimeoutQueue;
}

export interface ReplicationPlan {
  readonly leaseId: number;
  /** All owners, including this node. */
  readonly owners: readonly number[];
  /** The write quorum. If there are fewer owners, all must acknowledge. */
  readonly w: number;
}

/** One transaction's contribution to a replication batch. */
export interface TransactionWrites {
  readonly records: readonly TransactionRecord[];
  /** The popped elements, if the transaction did nothing but pop. */
  readonly pop: PopEntry | undefined;
  /** True if hints for this transaction may count toward W. */
  allowsHints(): boolean;
}

/** Maximum total size of the keys, records and pops of transactions that share a message. */
const maxSharedBytes = 64 * 1024;

/**
 * Replicates one batch. This node counts toward W once every transaction in it has committed
 * locally.
 */
export class TransactionReplication implements CommitWaiter {
  /**
   * Resolves once W nodes hold the batch. Rejects with `-UNCERTAIN`, because the writes have been
   * sent.
   */
  readonly outcome = new Deferred<void>();
  readonly #deps: TransactionReplicationDeps;
  readonly #plan: ReplicationPlan;
  /** The layout version that determined the owners. */
  readonly #version: number;
  readonly #startedAtMs: number;
  /** Owners that have acknowledged the whole batch. */
  readonly #holders: number[] = [];
  /** Records by id, ordered by their last write. */
  readonly #records = new Map<string, TransactionRecord>();
  readonly #pops: PopEntry[] = [];
  #bytes = 0;
  readonly #shares: TransactionWrites[] = [];
  /** Number of pending local commits, plus one until `start` is called. */
  #ownLeft = 1;
  #hasOwnFailed = false;
  /** Number of owners that may still respond. */
  #open = 1;
  /** The per-record replications, after falling back to them. */
  #apart: readonly Replication[] | undefined;

  constructor(deps: TransactionReplicationDeps, plan: ReplicationPlan) {
    this.#deps = deps;
    this.#plan = plan;
    this.#version = deps.ring.version;
    this.#startedAtMs = deps.system.clock.monotonicMs();
  }

  /** True if a transaction with this plan can join the batch. */
  canAdd({ leaseId, owners, w }: ReplicationPlan, writes: TransactionWrites): boolean {
    const own = this.#plan;
    const goesAlike = leaseId === own.leaseId && w === own.w && isSameSet(owners, own.owners);
    const isSecondPop = writes.pop !== undefined && this.#pops.length > 0;
    if (isSecondPop && !this.#deps.ring.allSupport('shared-unacked-pops')) return false;
    return goesAlike && this.#bytes + bytesOf(writes) <= maxSharedBytes;
  }

  /** Adds a transaction. Must be called before `start`. */
  add(writes: TransactionWrites): void {
    this.#shares.push(writes);
    this.#ownLeft += 1;
    this.#bytes += bytesOf(writes);
    if (writes.pop !== undefined) this.#pops.push(writes.pop);
    for (const record of writes.records) {
      const { id } = record.header.recordKey;
      const earlier = this.#records.get(id);
      if (earlier !== undefined) this.#records.delete(id);
      this.#records.set(id, earlier === undefined ? record : merged(earlier, record));
    }
  }

  start(): void {
    const { ring, transport } = this.#deps;
    const { leaseId, owners } = this.#plan;
    const { kind, body } = encodeCommitWithPops(
      this.#pops,
      encodeCommit(leaseId, this.#records.values()),
    );
    const deadline = atDeadline(this.#deps, body.length, () => this.#fail());
    const over = (): void => deadline.cancel();
    this.outcome.listen(over, over);
    const timeoutMs = timeoutForSize(this.#deps, body.length);
    for (const owner of owners) {
      if (owner === ring.self) continue;
      if (ring.isDown(owner)) {
        this.#hint(owner);
        continue;
      }
      this.#open += 1;
      transport.call(ring.idOf(owner), kind, body, timeoutMs).listen(
        () => this.#heldBy(owner),
        (error) => this.#refused(owner, error),
      );
    }
    this.#ownEnded();
  }

  resolve(): void {
    this.#ownEnded();
  }

  reject(): void {
    this.#hasOwnFailed = true;
    this.#ownEnded();
  }

  #ownEnded(): void {
    this.#ownLeft -= 1;
    if (this.#ownLeft > 0) return;
    if (this.#apart !== undefined) {
      for (const replication of this.#apart)
        replication[this.#hasOwnFailed ? 'reject' : 'resolve']();
    } else if (this.#hasOwnFailed) this.#missed();
    else this.#heldBy(this.#deps.ring.self);
  }

  /** An UNCERTAIN error that reports the acknowledgements received so far. */
  get uncertainError(): RedisError {
    return (
      this.#apart?.[0]?.uncertainError ?? uncertainWriteError(this.#holders.length, this.#needed())
    );
  }

  #needed(): number {
    return Math.min(this.#plan.w, this.#plan.owners.length);
  }

  #heldBy(owner: number): void {
    this.#open -= 1;
    this.#holders.push(owner);
    if (this.#apart !== undefined || !this.outcome.pending) return;
    if (this.#holders.length < this.#needed()) this.#judge();
    else if (this.#deps.ring.version === this.#version) this.outcome.resolve();
    else this.#goApart();
  }

  /**
   * Handles a failed request. If the owner has a newer layout, resends after adopting that layout.
   */
  #refused(owner: number, error: unknown): void {
    if (isStaleLayoutError(error) && this.outcome.pending) {
      const resume = (): void => this.#goApart();
      runWithCallbacks(() => this.#deps.catchUp(owner), resume, resume);
    } else {
      this.#hint(owner);
      this.#missed();
    }
  }

  #missed(): void {
    this.#open -= 1;
    this.#judge();
  }

  #judge(): void {
    if (this.#apart !== undefined || !this.outcome.pending) return;
    if (this.#open + this.#holders.length >= this.#needed()) return;
    if (this.#hasOwnFailed || !this.#shares.every(({ allowsHints }) => allowsHints())) this.#fail();
    else if (this.#open === 0) this.#goApart();
  }

  #goApart(): void {
    if (this.#apart !== undefined) return;
    const { self } = this.#deps.ring;
    const { w } = this.#plan;
    const needs = { w, reportUnseen: false, onBehalfOf: self };
    const sofar = { holders: [...this.#holders], startedAtMs: this.#startedAtMs };
    const deliveries = [...this.#records.values()].map(({ header: { recordKey }, record }) => {
      const kept = decodeRecord(record);
      return new Replication(this.#deps, recordKey, kept, needs, sofar);
    });
    this.#apart = deliveries;
    for (const delivery of deliveries) {
      delivery.start();
      if (sofar.holders.includes(self)) delivery.resolve();
    }
    Promise.all(deliveries.map(({ outcome }) => outcome)).then(
      () => this.outcome.resolve(),
      (error) => this.outcome.reject(error),
    );
  }

  #fail(): void {
    if (!this.outcome.pending) return;
    this.#deps.counts.writesUncertain += this.#shares.length;
    this.outcome.reject(this.uncertainError);
  }

  #hint(owner: number): void {
    const { hints, ring } = this.#deps;
    const target = ring.idBytesOf(owner);
    const keep = ({ header, record }: TransactionRecord): MaybePromise<unknown> =>
      hints.put(target, header.recordKey, decodeRecord(record), 'courtesy');
    void deferLocalWrite(() => {
      for (const record of this.#records.values()) runWithCallbacks(() => keep(record), noop, noop);
    });
  }
}

function bytesOf({ records, pop }: TransactionWrites): number {
  let bytes = 0;
  for (const { header, record } of records)
    bytes += header.recordKey.storageKey.length + record.length;
  for (const { elements } of pop?.popped ?? []) {
    for (const { name, value } of elements) bytes += name.length + value.length;
  }
  return bytes;
}

/** Merges two writes to the same record, as an owner would. */
function merged(
  earlier: TransactionRecord,
  { header, record }: TransactionRecord,
): TransactionRecord {
  return {
    header,
    record: encodeRecord(mergeRecords(decodeRecord(earlier.record), decodeRecord(record))),
  };
}
