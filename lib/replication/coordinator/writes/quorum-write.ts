/**
 * One write from its arrival to its answer (Dynamo 4.5). Its stages in their order:
 *
 *   reachable   W nodes can hold the write; else it waits for newcomers, or is refused
 *   known       a read-modify-write asks a quorum what there is, and decides on that
 *   decided     this replica decides on the record, draws the dot and commits, all in one turn; in
 *               the same turn the record leaves for the other owners
 *   delivered   W nodes hold it
 *   covered     owners turned out to hold a winner that a plain write has not seen: the value is
 *               written once more, over that too, so that the later of two SETs wins whatever the
 *               clocks say
 *
 * The client is answered by the deadline. What has not been sent by then never will be.
 */
import { assert } from '../../../base/assert.ts';
import { NotCoordinator, RedisError, StoreError } from '../../../base/errors.ts';
import { Deferred, type Later, outcomeOf } from '../../../base/later.ts';
import type { Cohort } from '../../../cluster/leadership/under-way.ts';
import { merge, type Record, type Sibling } from '../../../model/causal/record.ts';
import { encodeRecord, recordBytes } from '../../../model/causal/record-codec.ts';
import { ticksIn } from '../../../model/causal/stamp-clock.ts';
import { showsSame } from '../../../model/causal/visible.ts';
import type { Current } from '../../../storage/records/current.ts';
import type { Place } from '../../../storage/records/place.ts';
import type { Decision } from '../../../storage/replica/replica.ts';
import type { UpdateResult } from '../common/coordinator.ts';
import { atDeadline } from '../common/deadlines.ts';
import type { WaitLimit } from '../common/ring-waits.ts';
import { decideCovering } from '../common/update-core.ts';
import type { Known } from '../reads/digest-reads.ts';
import { recordBytesMax } from './bundled-writes.ts';
import { Prerequisites } from './prerequisites.ts';
import { type Delivery, Replication } from './replication.ts';
import type { WriteParts, WritePlan, WriteTools } from './write-plan.ts';

/** What a plain write has done so far, whose value is to be written once more. */
export interface FirstRound {
  readonly delivery: Delivery;
  /** By the monotonic clock. */
  readonly startedAtMs: number;
}

interface Decided {
  readonly result: UpdateResult;
  /** undefined: nothing was written. */
  readonly delivery: Delivery | undefined;
}

export class QuorumWrite implements WaitLimit {
  isOver = false;
  over: Deferred<void> | undefined;
  readonly #tools: WriteTools;
  readonly #place: Place;
  readonly #plan: WritePlan;
  readonly #isFirstRound: boolean;
  /** When its time began. */
  readonly #startedAtMs: number;
  /** It may have waited for this node to coordinate. */
  readonly #begunHereAtMs: number;
  /** What was sent last. */
  #delivery: Delivery | undefined;
  /** What the answer is based on, if nothing is written over it. */
  #untouched: readonly Sibling[] = [];
  readonly #decision: Cohort;
  /** The layout by which it has come to this node. */
  readonly #layout: number;
  /** Whose share this node keeps, by that layout: its earlier writes of the key lie there. */
  readonly #share: number;
  /** Settles once it has decided. */
  readonly #undecided = new Deferred<void>();
  readonly #prerequisites: Prerequisites;
  /** The answer, if it is an error. */
  #refusal: RedisError | undefined;

  constructor(tools: WriteTools, place: Place, plan: WritePlan, first?: FirstRound) {
    this.#tools = tools;
    this.#place = place;
    this.#plan = plan;
    this.#isFirstRound = first === undefined;
    this.#begunHereAtMs = tools.parts.system.clock.monotonicMs();
    this.#startedAtMs = first?.startedAtMs ?? plan.sinceMs ?? this.#begunHereAtMs;
    this.#delivery = first?.delivery;
    this.#decision = tools.parts.decisions.begin();
    this.#layout = tools.parts.ring.oldest;
    this.#share = shareOf(tools.parts, place);
    this.#prerequisites = new Prerequisites(tools, place, plan, this.#undecided);
  }

  start(): Deferred<UpdateResult> {
    const answer = new Deferred<UpdateResult>();
    const expire = (): void => {
      this.isOver = true;
      this.over?.settle();
      answer.fail(this.#lateness());
    };
    const deadline = atDeadline(
      this.#tools.parts,
      this.#plan.valueBytes,
      expire,
      this.#startedAtMs,
    );
    outcomeOf(
      () => this.#run(),
      (result) => {
        this.#decision.end();
        deadline.cancel();
        answer.settle(result);
      },
      (error) => {
        this.#decision.end();
        deadline.cancel();
        // What has been sent once may be there, whatever has become of the second round.
        const isSent = !this.#isFirstRound && isRefusal(error);
        answer.fail(isSent ? this.#lateness() : error);
      },
    );
    return answer;
  }

  async #run(): Promise<UpdateResult> {
    const { result, delivery } = await this.#decided();
    const unseen = (await delivery?.outcome) ?? [];
    if (this.#untouched.length > 0) await this.#tools.parts.expiries.settled(this.#untouched);
    if (this.#refusal !== undefined) throw this.#refusal;
    if (delivery === undefined || unseen.length === 0 || this.isOver) return result;
    const first = { delivery, startedAtMs: this.#startedAtMs };
    return coverUnseen(this.#tools, this.#place, this.#plan, first, unseen);
  }

  #decided(): Later<Decided> {
    const { lent } = this.#tools;
    if (lent.areOpen) return this.#decideInTurn();
    return lent.pass(this.#place.slot, () => this.#decideInTurn());
  }

  /** Until it has decided, a unit of work that wants the key for itself waits. */
  async #decideInTurn(): Promise<Decided> {
    const { undecided } = this.#tools;
    undecided.begin(this.#place, this.#undecided);
    try {
      await this.#reachable();
      return await this.#decideOn(await this.#known());
    } finally {
      undecided.end(this.#place, this.#undecided);
    }
  }

  #reachable(): Later<void> {
    // What has been written once cannot be refused any more.
    if (!this.#isFirstRound) return undefined;
    return this.#tools.waits.untilReady(this.#place, this.#plan.w, this.#layout, this);
  }

  /** undefined: it does not matter. */
  async #known(): Promise<Known | undefined> {
    const { r } = this.#plan;
    if (r === undefined) return undefined;
    const { reads, parts } = this.#tools;
    const { flushed } = parts.replica;
    const known = await reads.join(this.#place, r);
    // A flush came in between: what was read is gone.
    return parts.replica.flushed === flushed ? known : this.#known();
  }

  async #decideOn(known: Known | undefined): Promise<Decided> {
    const elsewhere = known === undefined ? (this.#plan.elsewhere ?? []) : [known.record];
    const decide: WritePlan['decide'] = (current) => {
      this.#prerequisites.check(current, elsewhere, this.#share === this.#tools.parts.ring.self);
      return known === undefined ? this.#plan.decide(current) : this.#decideOnKnown(current, known);
    };
    try {
      return await this.#decide(decide);
    } catch (error) {
      await this.#prerequisites.supply(error, elsewhere);
      return this.#decideOn(known);
    }
  }

  /**
   * Decides on what this replica and a quorum hold together. A write that changes nothing still
   * tells its client what is there, be it by an error; so if that is on its way, it is written as
   * it is, and waited for.
   */
  #decideOnKnown(current: Current, known: Known): Decision<UpdateResult> {
    const { replica } = this.#tools.parts;
    const all = mergedWith(current, replica.forgotten.takeOut(this.#place, known.record));
    const decision = this.#answered(all);
    if (decision.record !== undefined) return decision;
    this.#untouched = all.record.siblings;
    const isHeld = known.isHeld && showsSame(all.record, known.record);
    return isHeld ? decision : { record: all.record, result: decision.result };
  }

  #answered(all: Current): Decision<UpdateResult> {
    try {
      return this.#plan.decide(all);
    } catch (error) {
      if (!(error instanceof RedisError)) throw error;
      this.#refusal = error;
      return { result: { applied: false, before: undefined, after: undefined, vv: all.vv } };
    }
  }

  /** Another node may decide it by now, or may have decided later writes. */
  #isVoid(): boolean {
    const { succession } = this.#tools.parts;
    const hasCeased = succession.hasCeasedSince(this.#begunHereAtMs);
    return hasCeased || succession.stoodStillSince(this.#startedAtMs);
  }

  /** Settles in the turn of the decision; if nothing is sent, once what it is based on is kept. */
  #decide(decide: WritePlan['decide']): Deferred<Decided> {
    const decided = new Deferred<Decided>();
    let delivery: Delivery | undefined;
    const decideAndSend = (current: Current): Decision<UpdateResult> => {
      if (this.isOver) throw new RedisError('CLUSTERDOWN the time is over');
      if (this.#isVoid()) throw new NotCoordinator();
      const { record, result } = decide(current);
      const sent = record ?? (this.#plan.sendsAlways ? current.record : undefined);
      if (sent !== undefined) {
        delivery = this.#send(sent);
        decided.settle({ result, delivery });
      }
      return record === undefined || record === current.record ? { result } : { record, result };
    };
    outcomeOf(
      () => this.#commit(decideAndSend),
      (result) => {
        delivery?.settle();
        decided.settle({ result, delivery });
      },
      (error) => {
        delivery?.fail(error);
        decided.fail(error);
      },
    );
    return decided;
  }

  /** Changes the record of this node, or its hint for an owner that is away. */
  #commit(decide: WritePlan['decide']): Later<UpdateResult> {
    const { replica, hints, ring } = this.#tools.parts;
    const { isPlain, r } = this.#plan;
    const share = this.#share;
    if (share !== ring.self) return hints.coordinate(ring.idBytesOf(share), this.#place, decide);
    const replacesDamaged = isPlain === true || r !== undefined;
    return replica.mutate(this.#place, decide, replacesDamaged ? 'overwrite' : 'change');
  }

  #send(record: Record): Delivery {
    const { parts, bundledWrites } = this.#tools;
    const { w, isPlain = false } = this.#plan;
    const needs = { w, examine: isPlain, ownShare: this.#share };
    const bundled =
      recordBytes(record) <= recordBytesMax
        ? bundledWrites.start(this.#place, encodeRecord(record), needs)
        : undefined;
    this.#delivery = bundled ?? Replication.start(parts, this.#place, record, needs);
    return this.#delivery;
  }

  /** What the client is told when the time is over. */
  #lateness(): RedisError {
    if (this.#delivery !== undefined) {
      this.#delivery.expire();
      return this.#delivery.uncertainty;
    }
    this.#tools.parts.counts.writeFailures += 1;
    return new RedisError(`CLUSTERDOWN need ${this.#plan.w} replicas, 0 reachable in time`);
  }
}

/**
 * Owners hold winners that a plain write has not seen: its value is written once more, over those.
 * `unseen`: their records.
 */
export function coverUnseen(
  tools: WriteTools,
  place: Place,
  { w, valueBytes }: Pick<WritePlan, 'w' | 'valueBytes'>,
  first: FirstRound,
  unseen: readonly Record[],
): Deferred<UpdateResult> {
  const [sibling] = first.delivery.record.siblings;
  assert(sibling !== undefined, 'a plain write has a value');
  tools.parts.counts.secondRounds += 1;
  const apart = ticksIn(tools.parts.expiries.spreadMs());
  const decide = (current: Current) => {
    const held = unseen.map((record) => tools.parts.replica.forgotten.takeOut(place, record));
    return decideCovering(current, sibling, held, apart);
  };
  const plan = { w, valueBytes, decide, sendsAlways: true, elsewhere: unseen };
  return new QuorumWrite(tools, place, plan, first).start();
}

function isRefusal(error: unknown): boolean {
  return error instanceof RedisError || error instanceof StoreError;
}

/** Whose share of a write this node keeps: its own, or that of the first owner that is away. */
function shareOf({ ring }: WriteParts, { slot }: Place): number {
  if (ring.isOwner(slot)) return ring.self;
  const owners = ring.ownersOf(slot);
  const share = owners.find((owner) => ring.isDown(owner)) ?? owners[0];
  assert(share !== undefined, 'every partition has an owner');
  return share;
}

/** What the replica holds, together with what a quorum held. */
function mergedWith(current: Current, known: Record): Current {
  const record = merge(current.record, known);
  return {
    nowMs: current.nowMs,
    vv: record.vv,
    record,
    elements: current.elements,
    issue: (context) => current.issue(context),
  };
}
