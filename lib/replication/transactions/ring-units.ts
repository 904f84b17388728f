/**
 * Transactions on a multi-node ring. A transaction runs on a node that owns all its keys
 * (`unit-routes.ts`). It acquires leases from the keys' coordinators, reads a quorum, executes in a
 * single tick and releases the leases.
 */
import { NotCoordinator, RedisError } from '../../base/errors.ts';
import { Deferred, type MaybePromise } from '../../base/later.ts';
import { fastFlatMap } from '../../base/lists.ts';
import { sleepFor } from '../../base/runtime/ports.ts';
import type { RecordKey } from '../../storage/records/place.ts';
import { combineLookupModes } from '../../storage/replica/look-up.ts';
import type { Coordinator, KeysCoordinator } from '../coordinator/common/coordinator.ts';
import type { Owners } from './emptied-keys.ts';
import { Borrower, type Loan, type LoanPorts } from './loans.ts';
import type { Parcels } from './parcels.ts';
import { QuorumDrafts, type QuorumReads } from './quorum-drafts.ts';
import {
  type Basis,
  RingUnit,
  type UnitParts,
  type UnitSurroundings,
  type Waiting,
} from './ring-unit.ts';
import { type Claim, SlotTurns } from './slot-turns.ts';
import { answersFor } from './stand-ins.ts';
import type { Key, Unit, UnitNeeds, Units } from './unit.ts';
import { type Life, UnitCommits } from './unit-commits.ts';
import { late } from './unit-deadline.ts';
import { haveCommonOwner, nodeForUnit } from './unit-routes.ts';
import { VoidRuns } from './void-runs.ts';

const apart =
  'CROSSSLOT no node owns all keys of this transaction or script; use the same {hash ' +
  'tag} in their names';

/** A lease that counts as an operation in flight until it is released. */
interface Borrowed {
  readonly loan: Loan;
  giveBack(): void;
}

/** Delay before a rejected lease request is retried. */
const askAgainMs = 20;

/**
 * The time slice in which queued transactions run back to back. It grows with the time taken to
 * lease and read the keys, which would otherwise dominate on a busy machine.
 */
const turnMs = 10;
const turnMsMax = 100;
const turnShare = 0.25;
/**
 * Maximum number of transactions that share a quorum read. Any more would miss the time slice and
 * be prepared repeatedly.
 */
const sharersMax = 300;

export interface UnitPorts extends LoanPorts {
  readonly parcels: Pick<Parcels, 'pack'>;
}

export class RingUnits implements Units {
  readonly #parts: UnitParts;
  readonly #drafts: QuorumDrafts;
  readonly #borrower: Borrower;
  readonly #commits: UnitCommits;
  readonly #around: UnitSurroundings;
  readonly #turns = new SlotTurns<Waiting>((waiting, has) => this.#serveSome(waiting, has));

  constructor(parts: UnitParts, reads: QuorumReads, outside: Coordinator, ports: UnitPorts) {
    this.#parts = parts;
    this.#commits = new UnitCommits(parts, ports.parcels);
    this.#drafts = new QuorumDrafts(parts, reads);
    const join = (waiting: Waiting): void => this.#turns.join(waiting);
    this.#around = { parts, outside, owners: ownersIn(parts), commits: this.#commits, join };
    this.#borrower = new Borrower(parts, ports);
  }

  nodeFor(db: number, keys: readonly Buffer[], target?: Buffer): KeysCoordinator {
    return nodeForUnit(this.#parts, db, keys, target);
  }

  haveCommonOwner(keys: readonly Key[]): boolean {
    return haveCommonOwner(this.#parts, keys);
  }

  mayRunHere(db: number, keys: readonly Buffer[]): boolean {
    const { ring, locator } = this.#parts;
    return (
      ring.allSupport('units') && keys.every((key) => ring.isOwner(locator.locate(db, key).slot))
    );
  }

  run<T>(
    needs: UnitNeeds,
    body: (unit: Unit) => T,
    elsewhere?: () => MaybePromise<T>,
  ): MaybePromise<T> {
    const unit = new RingUnit(this.#around, needs, body, elsewhere);
    unit.begin();
    return unit.answer;
  }

  /**
   * Runs the next batch: up to `maxBatchSize` transactions that can share a read, or one that must
   * run alone.
   */
  #serveSome(all: readonly Waiting[], has: Claim): Promise<readonly Waiting[]> {
    const endAt = all.findIndex(({ isAlone }, at) => isAlone || at === sharersMax);
    if (endAt < 0) return this.#serve(all, has);
    const some = all.slice(0, Math.max(1, endAt));
    const failed = (error: unknown): readonly Waiting[] => {
      for (const one of some) one.fail(error);
      return [];
    };
    const left = this.#serve(some, has).catch(failed);
    return left.then((first) => [...first, ...all.slice(some.length)]);
  }

  /**
   * Runs a batch of transactions on one quorum read of all their keys. Returns the attempts that
   * did not run.
   */
  async #serve(all: readonly Waiting[], has: Claim): Promise<readonly Waiting[]> {
    const waiting = all.filter((one) => this.#ownsKeysOf(one));
    if (waiting.length === 0) return [];
    const { longWaits, system } = this.#parts;
    const { clock } = system;
    const life = lifeOfAll(waiting);
    const places = placesOf(waiting);
    const beganMs = clock.monotonicMs();
    const { loan, giveBack } = await this.#take(places, life);
    has(places.map(({ slot }) => slot));
    for (const one of waiting) longWaits.recordAll('queue', one.sinceMs, () => one.slots);
    try {
      // Check ownership again: rows that move to other owners are retained only while the lease is
      // held.
      if (!this.#owns(places)) return waiting;
      const looksUp = combineLookupModes(waiting, ({ needs }) => needs.looksUp);
      const usesSummaries = waiting.every((one) => one.usesSummaries);
      const terms = { rOf: answersFor(this.#parts, waiting), looksUp, usesSummaries, loan, life };
      const served = await this.#drafts.together(places, terms, (atMs, known, open) => {
        const voids = new VoidRuns(open, known);
        const nowMs = clock.monotonicMs();
        const usedMs = Math.max(turnMs, (nowMs - beganMs) * turnShare);
        const endAtMs = nowMs + Math.min(usedMs, turnMsMax);
        const basis = { atMs, voids, loan };
        const count = this.#commits.inTurn(() => this.#runUntil(endAtMs, waiting, basis));
        voids.revert();
        return count;
      });
      return waiting.slice(served?.answer ?? 0);
    } catch (error) {
      if (waiting.length === 1 || !(error instanceof RedisError)) throw error;
      // Nothing has run yet. The unreadable key may belong to just one transaction, so retry them
      // separately.
      for (const one of waiting) one.isAlone = true;
      return waiting;
    } finally {
      giveBack();
    }
  }

  /** Runs transactions until `endAtMs`, but at least one. Returns the number processed. */
  #runUntil(endAtMs: number, waiting: readonly Waiting[], basis: Basis): number {
    const { clock } = this.#parts.system;
    let count = 0;
    for (const one of waiting) {
      if (count > 0 && clock.monotonicMs() > endAtMs) break;
      count += 1;
      if (one.life.isOver.pending) one.run(basis);
      else one.fail(late());
    }
    return count;
  }

  /**
   * Fails a transaction that needs keys that this node does not own, without affecting the rest of
   * its batch. If its declared keys moved while it waited, it is rerouted to a new owner.
   */
  #ownsKeysOf(waiting: Waiting): boolean {
    if (this.#owns(waiting.places)) return true;
    waiting.fail(this.#owns(waiting.known) ? new RedisError(apart) : new NotCoordinator());
    return false;
  }

  #owns(places: readonly RecordKey[]): boolean {
    return places.every(({ slot }) => this.#parts.ring.isOwner(slot));
  }

  /**
   * Acquires a lease, retrying if a grantor fails or is not coordinating yet; nothing has executed
   * at this point. Each try counts as a separate in-flight operation, because a member acquiring
   * leadership waits for earlier operations and grants no leases meanwhile.
   */
  async #take(places: readonly RecordKey[], life: Life): Promise<Borrowed> {
    const { ring, system, underWay, decisions } = this.#parts;
    while (life.isOver.pending) {
      // Just after a layout is retired, two nodes may both consider themselves the coordinator.
      if (ring.isDisputed) {
        await Promise.race([ring.nextChange(), life.isOver]);
        continue;
      }
      const borrowing = underWay.begin();
      const { oldest } = ring;
      try {
        const loan = await this.#borrower.take(places);
        const decision = decisions.begin();
        const giveBack = (): void => {
          loan.giveBack();
          decision.end();
          borrowing.end();
        };
        // After a layout change, the keys may have different grantors.
        const isOfNow = ring.oldest === oldest && loan.isInForce();
        if (life.isOver.pending && isOfNow) return { loan, giveBack };
        giveBack();
      } catch (error) {
        borrowing.end();
        if (!(error instanceof RedisError)) throw error;
        await sleepFor(system.timers, askAgainMs);
      }
    }
    throw late();
  }
}

function ownersIn({ replica, ring, settings }: UnitParts): Owners {
  return {
    ownActor: () => replica.actors.epoch,
    areThere: ({ slot }) => !ring.ownersOf(slot).some((owner) => ring.isDown(owner)),
    doOverlap: ({ db, slot }) => {
      const { r, w } = settings().quorum(db);
      return r + w > ring.ownersOf(slot).length;
    },
    reconcile: (place) => replica.elements.markInconsistent(place),
  };
}

/** Returns the distinct keys of these transactions. */
function placesOf(waiting: readonly Waiting[]): readonly RecordKey[] {
  const only = waiting.length === 1 ? waiting[0] : undefined;
  if (only !== undefined && only.places.length < 2) return only.places;
  const places = fastFlatMap(waiting, (one) => one.places);
  return [...new Map(places.map((place) => [place.id, place])).values()];
}

/**
 * Returns the combined request state of a batch, which times out when all its transactions have.
 */
function lifeOfAll(waiting: readonly Waiting[]): Life {
  const only = waiting.length === 1 ? waiting[0] : undefined;
  if (only !== undefined) return only.life;
  const isOver = new Deferred<void>();
  let left = waiting.length;
  const end = (): void => {
    left -= 1;
    if (left === 0) isOver.resolve();
  };
  const listener = { onValue: end, onError: end };
  for (const { life } of waiting) life.isOver.addListener(listener);
  const sinceMs = Math.min(...waiting.map(({ life }) => life.sinceMs));
  return { sinceMs, isOver, delivery: undefined, recipient: undefined };
}
