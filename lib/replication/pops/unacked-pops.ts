/**
 * At-least-once delivery of popped elements (BRPOP, ZPOPMIN, ...). A removal is committed before
 * the client gets its reply, and any node may die in between. All owners therefore hold the popped
 * elements until the client's node acknowledges that it has written the reply. Elements that are
 * not acknowledged in time are requeued at their original position, and may be delivered twice. The
 * coordinator persists the pop immediately, because it may die before another owner receives it.
 * The other owners persist it once the acknowledgement is overdue.
 *
 *   coordinator --removal and pop-----> other owners
 *               --reply and receipt---> client's node --acknowledgement--> all owners
 *
 * The client's node discards a reply if the pop is older than the request timeout, and the owners wait
 * twice that long, so healthy nodes never requeue an element that is still in transit. An owner that
 * was down, stalled or partitioned waits one more period, since it may have missed the acknowledgement.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { hasCode, RedisError } from '../../base/errors.ts';
import { type MaybePromise, noop, runWithCallbacks } from '../../base/maybe-promise.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { noExpireCondition } from '../../model/strings/update.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { type TimeoutEntry, TimeoutQueue } from '../messaging/timeout-queue.ts';
import type { OperationCounts } from '../operations/operation-counts.ts';
import type { LeadershipView, PeerCallDeps } from '../quorum/deps.ts';
import type { PoppedElements } from '../transactions/key-elements.ts';
import type { Transaction, TransactionManager, UnackedPop } from '../transactions/transaction.ts';
import { PopAckSender } from './pop-ack-sender.ts';
import {
  decodePopReceipt,
  encodePop,
  encodePopReceipt,
  type PopEntry,
  type RelayedPopAcks,
} from './pop-messages.ts';
import { PopStore } from './pop-store.ts';

/**
 * Maximum number of tracked pops. Beyond it, popped elements are lost if the reply is lost, as in
 * Redis.
 */
const maxTrackedPops = 100_000;
/**
 * Staggers the owners' attempts to requeue a pop, so that later owners learn of the first and skip
 * theirs.
 */
const staggerMs = 1000;
/** Delay before a replica persists a pop. Most pops are acknowledged much sooner. */
const overdueMs = 200;

interface UnackedPopDeps extends PeerCallDeps {
  readonly counts: OperationCounts;
  readonly newestTimestamp: () => Timestamp;
  readonly replica: Replica;
  readonly store: Store;
  readonly leadership: LeadershipView;
}

interface Contents {
  readonly popped: readonly PoppedElements[];
  /** An upper bound on the elements' timestamps. A later flush or DEL would have deleted them. */
  readonly timestamp: Timestamp;
}

interface TrackedPop extends Contents {
  /** True if the pop was recovered from a previous process of this node. */
  readonly isLeftOver: boolean;
  /** When tracking started, on the monotonic clock. */
  readonly sinceMs: number;
  readonly wait: TimeoutEntry;
}

/** Callbacks for an attempt to requeue popped elements. */
interface RequeueCallbacks {
  /** True if the pop has been acknowledged after all, or its database was flushed. */
  isCancelled(): boolean;
  done(): void;
  failed(): void;
}

const fromHere: RequeueCallbacks = { isCancelled: () => false, done: noop, failed: noop };

/** Acknowledges or requeues a pop that the owners are holding. */
interface PopResolver {
  end(number: number, recordKey: RecordKey): void;
  requeue(number: number): void;
}

class ReplicatedPop implements UnackedPop {
  readonly #keeper: PopResolver;
  readonly #number: number;
  readonly #recordKey: RecordKey;
  readonly #sinceMs: number;

  /** `recordKey` determines which owners hold the pop. None has held it before `sinceMs`. */
  constructor(keeper: PopResolver, number: number, recordKey: RecordKey, sinceMs: number) {
    this.#sinceMs = sinceMs;
    this.#keeper = keeper;
    this.#number = number;
    this.#recordKey = recordKey;
  }

  receipt(arrivedAtMs: number): Buffer {
    const delayMs = Math.max(0, Math.floor(this.#sinceMs - arrivedAtMs));
    return encodePopReceipt({ number: this.#number, recordKey: this.#recordKey, delayMs });
  }

  confirm(): void {
    this.#keeper.end(this.#number, this.#recordKey);
  }

  requeue(): void {
    this.#keeper.requeue(this.#number);
  }
}

export class UnackedPops {
  readonly #deps: UnackedPopDeps;
  readonly #transactions: () => Pick<TransactionManager, 'run'>;
  readonly #due: TimeoutQueue;
  readonly #kept = new Map<number, TrackedPop>();
  /** The number of pops in `#kept`, by the id of each key that they have popped from. */
  readonly #popsByKey = new Map<string, number>();
  /** Ids of recently replicated pops that have not been persisted. */
  readonly #unstored: number[] = [];
  /** Recently acknowledged ids. A pop may arrive after its acknowledgement, or arrive twice. */
  #delivered = new Set<number>();
  #deliveredBefore = new Set<number>();
  #turnAtMs = 0;
  readonly #ackSender: PopAckSender;
  readonly #stored: PopStore;
  readonly #keeper: PopResolver = {
    end: (number, recordKey) => this.#end(number, recordKey),
    requeue: (number) => this.#return(number),
  };

  /** `transactions` returns the current transaction manager. */
  constructor(deps: UnackedPopDeps, transactions: () => Pick<TransactionManager, 'run'>) {
    this.#deps = deps;
    this.#transactions = transactions;
    const keptMs = (): number => 2 * deps.settings().timeoutMs;
    this.#due = new TimeoutQueue(deps.system, keptMs, deps.transport.busy);
    this.#ackSender = new PopAckSender(deps, keptMs);
    this.#stored = new PopStore(deps, () => deps.replica.rows.heartbeat());
  }

  /** Resumes tracking the pops that the previous process persisted. */
  async restore(): Promise<void> {
    for (const pop of await this.#stored.read()) this.#track(pop.number, pop, true);
  }

  /**
   * True if an owner may still hold a delivered pop because this node's acknowledgement has not
   * reached it.
   */
  get hasPendingAcks(): boolean {
    return this.#ackSender.isPending;
  }

  holdsPopOf(recordKey: RecordKey): boolean {
    return this.#popsByKey.size > 0 && this.#popsByKey.has(recordKey.id);
  }

  #countPop(popped: readonly PoppedElements[], change: number): void {
    for (const { recordKey } of popped) {
      const count = (this.#popsByKey.get(recordKey.id) ?? 0) + change;
      if (count === 0) this.#popsByKey.delete(recordKey.id);
      else this.#popsByKey.set(recordKey.id, count);
    }
  }

  /**
   * Tracks a pop whose reply passes through no other node. It is requeued only if its client stops
   * waiting.
   */
  trackLocal(popped: readonly PoppedElements[]): UnackedPop {
    const timestamp = this.#timestampOf(popped);
    return {
      receipt: () => emptyBytes,
      confirm: noop,
      requeue: () => this.#requeueElements({ popped, timestamp }, fromHere),
    };
  }

  /**
   * Tracks and persists a pop executed on this node. Must be called before the removal is
   * committed.
   */
  trackCoordinated(
    popped: readonly PoppedElements[],
  ): PopEntry & { readonly sent: UnackedPop | undefined } {
    const pop = this.create(popped);
    this.trackCreated(pop);
    return pop;
  }

  trackCreated({ number, popped }: PopEntry): void {
    const pop = { number, popped, timestamp: this.#timestampOf(popped) };
    if (this.#track(number, pop)) this.#stored.add(pop);
  }

  /** Assigns an id to a pop that may never be committed. Pass it to `trackCreated` if it is. */
  create(popped: readonly PoppedElements[]): ReturnType<UnackedPops['trackCoordinated']> {
    const { clock, random } = this.#deps.system;
    const number = random.u48();
    const [first] = popped;
    return {
      number,
      popped,
      sent: first && new ReplicatedPop(this.#keeper, number, first.recordKey, clock.monotonicMs()),
    };
  }

  /**
   * Holds a pop replicated by another node until it is acknowledged. `poppedAt` is needed if the pop is
   * not recent.
   */
  trackReplicated(number: number, popped: readonly PoppedElements[], poppedAt?: Timestamp): void {
    if (!this.#track(number, { popped, timestamp: poppedAt ?? this.#timestampOf(popped) })) return;
    if (this.#unstored.length === 0) this.#deps.system.timers.after(overdueMs, this.#storeOverdue);
    this.#unstored.push(number);
  }

  /**
   * Persists pops that are still unacknowledged, after a second delay so that the newest is overdue
   * too.
   */
  readonly #storeOverdue = (): void => {
    const numbers = this.#unstored.splice(0).filter((number) => this.#kept.has(number));
    if (numbers.length === 0) return;
    this.#deps.system.timers.after(overdueMs, () => {
      for (const number of numbers) {
        const kept = this.#kept.get(number);
        if (kept !== undefined)
          this.#stored.add({ number, popped: kept.popped, timestamp: kept.timestamp });
      }
    });
  };

  /** Returns false if the pop is already known or the limit is reached. */
  #track(number: number, { popped, timestamp }: Contents, isLeftOver = false): boolean {
    const isKnown = this.#isDelivered(number) || this.#kept.has(number);
    if (isKnown || this.#kept.size >= maxTrackedPops) return false;
    this.#countPop(popped, 1);
    this.#kept.set(number, {
      popped,
      timestamp,
      isLeftOver,
      sinceMs: this.#deps.system.clock.monotonicMs(),
      wait: this.#due.add({ onTimeout: () => this.#putBackLate(number) }),
    });
    return true;
  }

  #timestampOf([first]: readonly PoppedElements[]): Timestamp {
    const { newestTimestamp, replica } = this.#deps;
    return Math.max(newestTimestamp(), replica.flushed.of(first?.recordKey.db ?? 0));
  }

  /**
   * Decodes the receipt in the reply to a request forwarded at `requestedAtMs`. Throws if the reply
   * is too late. The work before the pop, such as loading a large collection, does not count.
   */
  fromReceipt(label: Buffer, requestedAtMs: number): UnackedPop {
    const { settings, system, transport } = this.#deps;
    const { number, recordKey, delayMs } = decodePopReceipt(label);
    const sinceMs = requestedAtMs + delayMs;
    if (transport.busy.cutoffMs(system.clock.monotonicMs()) - sinceMs > settings().timeoutMs) {
      throw new RedisError('UNCERTAIN the pop timed out; any removed elements will be requeued');
    }
    return new ReplicatedPop(this.#keeper, number, recordKey, sinceMs);
  }

  /**
   * Handles acknowledgements from a peer. Resolves once the pops are deleted from storage. A crash
   * before that would restore them, so the peer must keep resending until then.
   */
  handleAcks(numbers: readonly number[]): MaybePromise<void> {
    return this.#forgetDelivered(numbers) ? this.#deps.store.readable() : undefined;
  }

  /** Passes on acknowledgements whose sender cannot reach the owner. */
  relayAcks({ owner, numbers }: RelayedPopAcks): void {
    const member = this.#deps.ring.numberOf(owner.toString('hex'));
    if (member === undefined || member === this.#deps.ring.self) return;
    for (const number of numbers) this.#ackSender.add(member, number, []);
  }

  /** Marks pops as acknowledged. Returns true if any of them was persisted here. */
  #forgetDelivered(numbers: readonly number[]): boolean {
    const { settings, system } = this.#deps;
    const nowMs = system.clock.monotonicMs();
    if (nowMs > this.#turnAtMs) {
      this.#deliveredBefore = this.#delivered;
      this.#delivered = new Set();
      this.#turnAtMs = nowMs + 2 * settings().timeoutMs;
    }
    let wasStored = false;
    for (const number of numbers) {
      this.#forget(number);
      if (this.#stored.remove(number)) wasStored = true;
      this.#delivered.add(number);
    }
    return wasStored;
  }

  #isDelivered(number: number): boolean {
    return this.#delivered.has(number) || this.#deliveredBefore.has(number);
  }

  #forget(number: number): TrackedPop | undefined {
    const kept = this.#kept.get(number);
    if (kept === undefined) return undefined;
    kept.wait.cancel();
    this.#kept.delete(number);
    this.#countPop(kept.popped, -1);
    return kept;
  }

  /**
   * Stops tracking a pop and notifies the other owners. `keptSinceMs` is set if the pop was
   * requeued.
   */
  #end(number: number, { slot }: RecordKey, keptSinceMs?: number): void {
    const { ring } = this.#deps;
    this.#forgetDelivered([number]);
    // During a layout change, the pop may be held by a former owner.
    const owners = new Set(ring.ownerSets(slot).flat());
    for (const owner of owners)
      if (owner !== ring.self) this.#ackSender.add(owner, number, owners, keptSinceMs);
  }

  #putBackLate(number: number): void {
    const { ring, system } = this.#deps;
    const kept = this.#kept.get(number);
    const [first] = kept?.popped ?? [];
    if (kept === undefined || first === undefined) return;
    if (!ring.isOwner(first.recordKey.slot)) {
      this.#forget(number);
      this.#handOn(number, kept, first.recordKey);
      return;
    }
    if (this.#wasAway(kept, first.recordKey)) {
      this.#forget(number);
      this.#track(number, kept);
      return;
    }
    const rank = Math.max(0, ring.ownersOf(first.recordKey.slot).indexOf(ring.self));
    // Even the first owner waits: a network partition may have just healed, with the
    // acknowledgement in flight.
    system.timers.after((rank + 1) * staggerMs, () => this.#return(number));
  }

  /**
   * Transfers a pop to the key's new owners. Only they can requeue it or know that it was
   * acknowledged.
   */
  #handOn(number: number, kept: Contents, { slot }: RecordKey): void {
    const { ring, settings, transport } = this.#deps;
    const body = encodePop({ number, popped: kept.popped });
    const send = (owner: number): PromiseLike<Buffer> =>
      transport.call(ring.idOf(owner), peerKinds.handOffPop, body, settings().timeoutMs);
    Promise.any(ring.ownersOf(slot).map(send)).then(
      () => this.#stored.remove(number),
      () => this.#track(number, kept),
    );
  }

  /** True if this node may have missed the acknowledgement. */
  #wasAway({ isLeftOver, sinceMs }: TrackedPop, { db, slot }: RecordKey): boolean {
    const { ring, settings, leadership } = this.#deps;
    const owners = ring.ownersOf(slot);
    const needed = Math.min(settings().quorum(db).configuredW, owners.length);
    return isLeftOver || leadership.stalledSince(sinceMs) || ring.countWritable(owners) < needed;
  }

  /** Requeues a pop if this node holds it. Otherwise an owner does so after the timeout. */
  #return(number: number): void {
    const kept = this.#forget(number);
    const [first] = kept?.popped ?? [];
    if (kept === undefined || first === undefined) return;
    const isFlushed = (): boolean =>
      this.#deps.replica.flushed.of(first.recordKey.db) > kept.timestamp;
    this.#requeueElements(kept, {
      isCancelled: () => this.#isDelivered(number) || isFlushed(),
      done: () => this.#end(number, first.recordKey, kept.sinceMs),
      failed: () => this.#track(number, kept),
    });
  }

  #requeueElements(pop: Contents, { isCancelled, done, failed }: RequeueCallbacks): void {
    const { counts, system } = this.#deps;
    const keys = pop.popped.map(({ recordKey }) => ({ db: recordKey.db, key: recordKey.key }));
    runWithCallbacks(
      () =>
        this.#transactions().run({ keys }, (txn) =>
          isCancelled() ? 0 : requeueElements(txn, pop),
        ),
      (count) => {
        counts.elementsReturned += count;
        if (count > 0)
          system.log.verbose('requeued popped elements whose delivery was not acknowledged', {
            count,
          });
        done();
      },
      // Discard the elements if the key now holds another type.
      (error) => (hasCode(error, 'wrong-type') ? done() : failed()),
    );
  }
}

/**
 * Reinserts the missing elements and returns their number. A recreated key gets its former expiry.
 */
function requeueElements(txn: Transaction, { popped, timestamp }: Contents): number {
  let count = 0;
  for (const { recordKey, kind, elements, expireAtMs = 0 } of popped) {
    const there = txn.elements(recordKey.db, recordKey.key, kind);
    const expires = expireAtMs !== 0 && !there.exists;
    if (expires && expireAtMs <= txn.nowMs) continue;
    for (const { name, value } of elements) if (there.requeue(name, value, timestamp)) count += 1;
    if (!(expires && there.exists)) continue;
    const expiry = { kind: 'expire', expireAtMs, condition: noExpireCondition } as const;
    txn.once(() => txn.coordinator.update(recordKey.db, recordKey.key, expiry));
  }
  return count;
}
