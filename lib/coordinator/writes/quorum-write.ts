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
import { assert } from '../../base/assert.ts';
import { RedisError, StoreError } from '../../base/errors.ts';
import { Deferred, type Later, outcomeOf } from '../../base/later.ts';
import { merge, type Record, type Sibling, type VersionVector } from '../../causal/record.ts';
import { encodeRecord, recordBytes } from '../../causal/record-codec.ts';
import { ticksIn } from '../../causal/stamp-clock.ts';
import { covered } from '../../causal/version-vector.ts';
import { holdsCollection, showsSame } from '../../causal/visible.ts';
import type { Current } from '../../records/current.ts';
import type { Place } from '../../records/place.ts';
import type { Decision } from '../../replica/replica.ts';
import type { UpdateResult } from '../common/coordinator.ts';
import { atDeadline } from '../common/deadlines.ts';
import type { Gates } from '../common/gates.ts';
import type { Parts } from '../common/parts.ts';
import type { RingWaits, WaitLimit } from '../common/ring-waits.ts';
import type { Undecided } from '../common/undecided.ts';
import { decideCovering } from '../common/update-core.ts';
import type { BatchedReads } from '../reads/batched-reads.ts';
import type { Known } from '../reads/digest-reads.ts';
import type { ElementReads } from '../reads/element-reads.ts';
import { QuorumRead, type ReadParts } from '../reads/quorum-read.ts';
import { ceased } from '../succession/succession.ts';
import type { Cohort } from '../succession/under-way.ts';
import { type BundledWrites, recordBytesMax } from './bundled-writes.ts';
import { type Delivery, Replication, type ReplicationParts } from './replication.ts';

export type WriteParts = ReadParts &
  ReplicationParts &
  Pick<Parts, 'damage' | 'decisions' | 'expiries' | 'lastMessages' | 'succession' | 'terms'>;

/** What all writes of a node share. */
export interface WriteTools {
  readonly parts: WriteParts;
  /** Read-modify-writes that wait for the same key share a read. */
  readonly reads: BatchedReads;
  readonly waits: RingWaits;
  readonly elements: ElementReads;
  readonly undecided: Undecided;
  /** Slots that units of work have for themselves: all writes wait. */
  readonly lent: Gates;
  readonly bundledWrites: BundledWrites;
}

export interface WritePlan {
  /** Durable copies needed. */
  readonly w: number;
  /** The length of the value: a long one has more time. */
  readonly valueBytes: number;
  /** When its time began, by the monotonic clock; left out: now. */
  readonly sinceMs?: number | undefined;
  /** What becomes of the record. Runs at most once for each time that it is written. */
  readonly decide: (current: Current) => Decision<UpdateResult>;
  /** Replicas that a read-modify-write reads first; left out: it reads none. */
  readonly r?: number;
  /** What its client has seen, if it replaces exactly that. */
  readonly context?: VersionVector | undefined;
  /** A plain write: it replaces a damaged record, and covers winners that it has not seen. */
  readonly isPlain?: boolean;
  /** W nodes must hold the record even if this write changes nothing. */
  readonly sendsAlways?: boolean;
  /** Records of other owners that are known already. */
  readonly elsewhere?: readonly Record[];
}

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

/** Thrown by a decision on a collection before this node knows all of its elements. */
const lacksElements = new Error('the elements of a key have to be read first');
/** Thrown by a decision with a context, where this node may be wrong about a collection. */
const lacksKey = new Error('the key has to be read first');
/** Thrown by a decision before that of an earlier write of its key (`undecided.ts`). */
const comesLater = new Error('an earlier write of the key has to decide first');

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
  /** undefined: it is in no line of its key. */
  #inLine: { readonly behind: Deferred<void> | undefined } | undefined;
  #knowsKey = false;
  /** The epoch in which it has asked for the elements: a new one may have found rows corrupt. */
  #knowsElementsIn: number | undefined;
  #isMended = false;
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
    try {
      return await this.#decide((current) => this.#decideOnAll(current, known));
    } catch (error) {
      await this.#supply(error, known);
      return this.#decideOn(known);
    }
  }

  /**
   * Gets what a decision has lacked, once: what a quorum knows of the key or of its elements, or
   * a sound record in the place of a damaged one; or waits for its turn.
   */
  async #supply(error: unknown, known: Known | undefined): Promise<void> {
    const { parts } = this.#tools;
    const r = this.#plan.r ?? parts.settings().quorum(this.#place.db).r;
    if (error === comesLater) await this.#inLine?.behind;
    else if (error === lacksKey) await this.#catchUp(r);
    else if (error === lacksElements) {
      // Elements count as seen only under a key that shows them.
      for (const record of this.#elsewhere(known)) await parts.replica.absorb(this.#place, record);
      const { epoch } = parts.replica.actors;
      await this.#confirmElements(r);
      this.#knowsElementsIn = epoch;
    } else if (error instanceof StoreError && error.code === 'corrupt' && !this.#isMended) {
      this.#isMended = true;
      await new QuorumRead(parts, this.#place, r).start();
    } else throw error;
  }

  /** As far as others answer: such a write needs no read. */
  async #catchUp(r: number): Promise<void> {
    const { parts } = this.#tools;
    this.#knowsKey = true;
    try {
      await parts.replica.absorb(this.#place, await new QuorumRead(parts, this.#place, r).start());
    } catch (error) {
      if (!(error instanceof RedisError)) throw error;
    }
  }

  /**
   * A context may cover a collection that this replica has missed, whose elements would outlast it;
   * and one that has expired here may have got more time.
   */
  #lacksKey({ record }: Current): boolean {
    const { context } = this.#plan;
    if (context === undefined || this.#knowsKey) return false;
    return holdsCollection(record) || !context.every((dot) => covered(record.vv, dot));
  }

  /**
   * Elements that a write has not seen would outlast it. So where R owners may miss an acknowledged
   * one, more are asked if they are there. A plain write goes on even if fewer than R answer: else
   * a fallback would take it, which knows none of the elements.
   */
  async #confirmElements(r: number): Promise<void> {
    const { elements, parts } = this.#tools;
    const { n, w } = parts.settings().quorum(this.#place.db);
    for (let count = Math.max(r, n - w + 1); count > 0; count -= 1) {
      try {
        await elements.confirm(this.#place, count, parts.ring.self, Math.min(count, r));
        return;
      } catch (error) {
        const areTooFew = error instanceof RedisError && error.message !== ceased;
        if (!areTooFew || (count <= r && this.#plan.isPlain !== true)) throw error;
      }
    }
  }

  /** A write over a collection takes over all that is known of its elements. */
  #decideOnAll(current: Current, known: Known | undefined): Decision<UpdateResult> {
    const isOwner = this.#share === this.#tools.parts.ring.self;
    const records = [current.record, ...this.#elsewhere(known)];
    const isBehind = isOwner && this.#lacksKey(current);
    const knowsElements = this.#knowsElementsIn === this.#tools.parts.replica.actors.epoch;
    const lacks = isBehind || (isOwner && !knowsElements && records.some(holdsCollection));
    const { undecided } = this.#tools;
    if (lacks || undecided.hasLine(this.#place)) {
      this.#inLine ??= { behind: undecided.joinLine(this.#place, this.#undecided) };
    }
    if (lacks) throw isBehind ? lacksKey : lacksElements;
    if (this.#inLine?.behind?.pending === true) throw comesLater;
    return known === undefined ? this.#plan.decide(current) : this.#decideOnKnown(current, known);
  }

  #elsewhere(known: Known | undefined): readonly Record[] {
    return known === undefined ? (this.#plan.elsewhere ?? []) : [known.record];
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
      if (this.#isVoid()) throw new RedisError(ceased);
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
