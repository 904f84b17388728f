/**
 * Which members coordinate writes (Dynamo 4.5), so that a start, a clean stop and a standstill cost
 * a key nothing but a short wait: at no moment do two nodes decide on it.
 *
 *   taking over   A node that has started asks each member to let it coordinate. A member sends it
 *                 all its writes from then on, and answers once those are over that it began
 *                 before. The node keeps what it is sent until all have answered, those too that
 *                 only other members can reach yet: they still turn to another owner.
 *   handing over  A node that stops finishes the writes that it has begun and keeps new ones. Then
 *                 it tells all members, which turn to the next owner, and refuses what it has kept;
 *                 the senders of that turn to the next owner too. It goes once all members have its
 *                 answers: a write whose answer is lost would be repeated, or end in doubt.
 *
 * A node whose process stood still for so long that it may have been called down hands over, and
 * takes over again: another one may have decided in its stead. One that cannot store what it
 * decides, whose clock is wrong, or that is slower than the others would be (`fitness.ts`), hands
 * over until that has changed, and is still there for keys that no other owner can serve.
 *
 * Members of the first release know none of this. They send a node its writes once they see it, and
 * decide once they see the others. So a node takes over when they see it, and lets one that has
 * started see it when it decides on none of that one's keys.
 *
 * Each of these steps raises the node's term (`terms.ts`), which pings carry to members that could
 * not be asked. A member that falls silent is judged by each node for itself (`ring-view.ts`); they
 * may disagree on that for a moment.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { NotCoordinator } from '../../base/errors.ts';
import { Deferred, type Later, nothing } from '../../base/later.ts';
import { atMost, pause, type Timer } from '../../base/runtime/ports.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';
import type { PeerId } from '../transport/transport.ts';
import { Fitness, type FitnessPorts } from './fitness.ts';
import { finishMs, GivingWay } from './giving-way.ts';
import { successionKinds } from './peer-kinds.ts';
import { encodeWay, tellAll, termIn } from './succession-messages.ts';
import { strayMs, TakeOver, type TakeOverPorts } from './take-over.ts';
import { coordinatesIn, firstTerm, type Term } from './terms.ts';
import type { UnderWay } from './under-way.ts';

/**
 * How often what has not begun may go to the node that coordinates by then. Where all nodes lack
 * processor time, they hand over to one another for a while.
 */
export const timesAnew = 5;

/** The part of `silenceMs` for which a process may stand still and go on as before. */
const standstillShare = 0.75;
const tickMs = 50;
/** How often others hear of this node while it has a long turn. */
const lifeSignMs = 100;
/** A turn with so many steps is a long one. What is slow with fewer lacks processor time. */
const longTurnSteps = 500;
/** Together with `finishMs` a part of the 9 s that a clean stop may take. */
const handOverMsMax = 1000;
const farewellMsMax = 500;
/** How long a node that hands over waits for what it has sent to others. */
const sentMsMax = 500;

export interface SuccessionPorts
  extends TakeOverPorts,
    Pick<FitnessPorts, 'isRemote' | 'isBehind'> {
  /** The silence after which members take a node for down. */
  readonly silenceMs: number;
  /**
   * Units of work that it has sent to members. They borrow their keys by the routes of those, so a
   * member that takes over need not wait for them; they may wait for it.
   */
  readonly sentUnits: UnderWay;
  /** Whether this node can store anything, and its clock is right. */
  takesWrites(): boolean;
  /** Whether other members own its keys too, and all turn to those if this node asks for it. */
  sharesKeys(): boolean;
  /** False for good: another process runs as this node, or the ring has given it up. */
  mayServe(): boolean;
  /** The highest stamp that this node knows. */
  newest(): Stamp;
}

export class Succession {
  readonly #ports: SuccessionPorts;
  #term: Term = 0;
  /** The latest one that members have heard of, as soon as this node begins to take over. */
  #told: Term = 0;
  /** Settles when this node coordinates, fails when it has handed over; undefined: it does. */
  #turn: Deferred<void> | undefined = new Deferred();
  /** The number of the take-over or hand-over that is under way; 0: none. */
  #change = 0;
  /** Grows whenever a take-over or hand-over may have changed the routes of writes. */
  changes = 0;
  /** The change is a hand-over after a standstill. */
  isWaking = false;
  #ranAtMs = 0;
  #shownAtMs = 0;
  readonly #longTurnListeners = new Set<() => void>();
  /** Of the turn that this process is in, or of the latest ones. */
  #steps = 0;
  /** When this process last went on after a standstill. */
  #wentOnAtMs = Number.NEGATIVE_INFINITY;
  /** What was begun before this is decided here no more. */
  #ceasedAtMs = Number.NEGATIVE_INFINITY;
  readonly #fitness: Fitness;
  readonly #givingWay: GivingWay;
  #timer: Timer | undefined;
  #isStopping = false;
  /** It is about to hand over, and finishes what it has begun before. */
  #isFinishing = false;
  /** While it takes over. */
  #attempt: TakeOver | undefined;
  /** What it has sent to others may still need its keys there. */
  #isNeeded = false;

  constructor(ports: SuccessionPorts) {
    this.#ports = ports;
    this.#givingWay = new GivingWay(ports);
    this.#fitness = new Fitness({
      system: ports.system,
      isRemote: () => ports.isRemote(),
      isBehind: () => ports.isBehind(),
      isSpare: () => this.#isSpare(),
      countOthers: () => ports.others().length,
    });
  }

  get term(): Term {
    this.#look();
    return this.#term;
  }

  /**
   * Whether this node coordinates. One that hands over does so for what it has begun, until then:
   * the others count on it, and the next owner would lend the same keys.
   */
  get isActing(): boolean {
    this.#look();
    return this.#isFinishing || (this.#turn === undefined && this.#isInTerm());
  }

  /** Whether it runs what comes: without room on its disk, what no other owner can run. */
  get isServing(): boolean {
    this.#look();
    return this.#turn === undefined;
  }

  /** Whether a write that cannot wait for long may wait until this node runs it. */
  get isServingSoon(): boolean {
    return this.#attempt?.isAlmostOver === true || this.isServing;
  }

  /** Whether it hands over or takes over, and is going to run what comes after that. */
  get isReturning(): boolean {
    return !this.#isStopping && !this.isServing;
  }

  /** Whether it lends its keys to units of work, those of this node included. */
  get isLending(): boolean {
    return this.isServing || this.#isNeeded;
  }

  #isInTerm(): boolean {
    return coordinatesIn(this.#term);
  }

  /**
   * Whether this node has stood still or handed over since then, by the monotonic clock. What it
   * had begun and not decided by then may have been begun anew at another node, and later writes
   * may have come.
   */
  hasCeasedSince(sinceMs: number): boolean {
    this.#look();
    return this.#ceasedAtMs > sinceMs;
  }

  /**
   * Whether this process has stood still since then. The client of a request that had come by then
   * may have sent it to another node, and later writes may have come.
   */
  stoodStillSince(sinceMs: number): boolean {
    this.#look();
    return this.#wentOnAtMs > sinceMs;
  }

  /**
   * To be called with each step of a turn that may take long, so that no member takes this node for
   * down. One that is only slow gives no such signs: others are to take over.
   */
  goesOn(steps = 1): void {
    this.#steps += steps;
    if (this.#steps < longTurnSteps) return;
    const { system, transport } = this.#ports;
    const nowMs = system.clock.monotonicMs();
    if (nowMs - this.#shownAtMs < lifeSignMs) return;
    this.#shownAtMs = nowMs;
    this.#look();
    transport.showLife();
    for (const listener of this.#longTurnListeners) listener();
  }

  /** `listener` is called with each of those signs, until the answer is called. */
  onLongTurn(listener: () => void): () => void {
    this.#longTurnListeners.add(listener);
    return () => void this.#longTurnListeners.delete(listener);
  }

  /** Whether a request that was held up for so long may have been begun anew at another node. */
  isElsewhere(heldMs = 0): boolean {
    return heldMs > standstillShare * this.#ports.silenceMs;
  }

  /** Whether it takes over or hands over. Writes of its clients begin by the routes after that. */
  get isChanging(): boolean {
    return this.#change !== 0;
  }

  /**
   * Begins what a peer wants to be coordinated here, now or once this node coordinates. `slot`: of
   * a forwarded write, which another node that takes over may wait for.
   */
  run<T>(operation: () => Later<T>, slot?: number): Later<T> {
    if (slot !== undefined) this.#attempt?.keeps(slot);
    return this.#turn === undefined ? operation() : this.#turn.then(operation);
  }

  /**
   * Answers members that take over or hand over. Call it before this node answers pings: one that
   * knows no answer counts as a node of the first release, and would not be told.
   */
  serve(): void {
    const { transport, newest, others, isThere } = this.#ports;
    transport.handle(successionKinds.takeOver, async ({ from, body }) => {
      await this.#givingWay.to(from, termIn(body));
      const there = others().filter((id) => id !== from && isThere(id));
      return encodeWay({ newest: newest(), term: this.#term, there });
    });
    transport.handle(successionKinds.handOver, ({ from, body }) => {
      this.#givingWay.enter(from, termIn(body));
      return emptyBytes;
    });
    transport.handle(successionKinds.farewell, async () => {
      await this.#allAnswered();
      return emptyBytes;
    });
  }

  /** See `GivingWay`. */
  welcome(id: PeerId): Later<void> {
    return this.#givingWay.welcome(id);
  }

  /** Settles once this node coordinates, or the others do so until it has caught up. */
  async start(): Promise<void> {
    const { system } = this.#ports;
    this.#ranAtMs = system.clock.monotonicMs();
    this.#timer = system.timers.every(tickMs, () => {
      this.#steps = 0;
      this.#fitness.look();
      this.#look();
      this.#refuseKept();
      this.#attempt?.look();
    });
    if (!this.#fitness.begin()) {
      await this.#takeOver();
      return;
    }
    this.#told = firstTerm;
    await this.#handOver(true);
    void this.#return();
  }

  /** Settles once no member counts on this node any more. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#timer?.cancel();
    this.#attempt?.withdraw();
    await this.#handOver(false);
  }

  #isFit(): boolean {
    return !this.#fitness.isRelieved && this.#ports.takesWrites();
  }

  /** Whether all others coordinate, and can do so in its stead. */
  #isSpare(): boolean {
    const { isThere, numberOf, others, sharesKeys, terms } = this.#ports;
    const acts = (id: PeerId): boolean => isThere(id) && terms.acts(numberOf(id) ?? -1);
    return sharesKeys() && others().every(acts);
  }

  /** Notices a standstill before anything is decided after it. */
  #look(): void {
    const { silenceMs, system } = this.#ports;
    const nowMs = system.clock.monotonicMs();
    const stoodStill = nowMs - this.#ranAtMs > standstillShare * silenceMs;
    this.#ranAtMs = nowMs;
    if (stoodStill) {
      this.#wentOnAtMs = nowMs;
      this.#ceasedAtMs = nowMs;
      this.#isFinishing = false;
      this.#isNeeded = false;
    } else if (this.#isFit()) return;
    const isActing = this.#turn === undefined && this.#isInTerm();
    if (isActing && !this.#isStopping) void this.#beginAgain(stoodStill);
  }

  /** A node that may not serve would never coordinate what it has kept until it does. */
  #refuseKept(): void {
    const turn = this.#turn;
    if (turn === undefined || this.#ports.mayServe()) return;
    this.#turn = new Deferred();
    turn.fail(new NotCoordinator());
  }

  async #beginAgain(stoodStill: boolean): Promise<void> {
    await this.#handOver(stoodStill);
    await this.#pause(strayMs);
    await this.#return();
  }

  /** Takes over again once it is fit for that. */
  async #return(): Promise<void> {
    if (!this.#isFit()) await this.#untilFit();
    if (this.#isStopping) return;
    this.#turn = new Deferred();
    await this.#takeOver();
  }

  /** Reads go on: members ask this node where no owner of a key coordinates. */
  async #untilFit(): Promise<void> {
    this.#turn = undefined;
    while (!this.#isStopping && !this.#isFit()) await this.#pause(strayMs);
  }

  async #takeOver(): Promise<void> {
    const change = this.#beginChange();
    const beganAtMs = this.#ports.system.clock.monotonicMs();
    this.#attempt = new TakeOver(this.#ports, this.#givingWay);
    if (this.#isStopping) this.#attempt.withdraw();
    const isComplete = await this.#attempt.run(() => {
      this.#told = this.#term + 1;
      return this.#told;
    });
    this.#attempt = undefined;
    // After a standstill, members that had given way may have turned to another one.
    const isInVain = this.hasCeasedSince(beganAtMs) || !isComplete;
    if (!this.#isStopping && !isInVain) {
      this.#term = this.#told;
      const turn = this.#turn;
      this.#turn = undefined;
      turn?.settle();
    }
    this.#endChange(change);
    if (!this.#isStopping && isInVain) await this.#beginAgain(true);
  }

  async #handOver(stoodStill: boolean): Promise<void> {
    // After a standstill others may have decided on its keys.
    if (this.#turn === undefined && this.#isInTerm() && !stoodStill) {
      this.#isFinishing = true;
      this.#isNeeded = true;
    }
    const turn = this.#turn ?? new Deferred<void>();
    this.#turn = turn;
    const change = this.#beginChange();
    this.isWaking = stoodStill;
    await this.#inTime(stoodStill ? this.#decided(this.#ports.underWay) : this.#finished());
    this.#isFinishing = false;
    this.#isNeeded = false;
    this.changes += 1;
    // Nothing of what it had begun is decided any more: others may begin it anew.
    this.#ceasedAtMs = this.#ports.system.clock.monotonicMs();
    this.#told += this.#told % 2;
    this.#term = this.#told;
    const told = tellAll(this.#ports, successionKinds.handOver, this.#term, handOverMsMax, nothing);
    // A member has heard of it before it gets what is refused now, or what this node sends it
    // instead: else it would send that here again, and later writes to the next owner before them.
    await atMost(this.#ports.system.timers, strayMs, told);
    turn.fail(new NotCoordinator());
    this.isWaking = false;
    this.#endChange(change);
    await told;
    await tellAll(this.#ports, successionKinds.farewell, this.#term, farewellMsMax, nothing);
  }

  /** Settles once all is over that this node has begun, and then what it has lent keys for. */
  async #finished(): Promise<void> {
    const { sentUnits, underWay, system } = this.#ports;
    const onlySent = Promise.all([this.#decided(underWay), this.#decided(sentUnits)]);
    await atMost(system.timers, sentMsMax, this.#allAnswered());
    await onlySent;
    this.#isNeeded = false;
    await this.#decided(underWay);
  }

  /**
   * Settles once these are over, apart from what was sent to others: they may hand over too, and
   * keep it until this node has answered theirs.
   */
  #decided(begun: UnderWay): Promise<void> {
    return begun.settledBut(() => true, this.#ports.system.timers);
  }

  /** Settles once everything is over that this node has begun. */
  async #allAnswered(): Promise<void> {
    const { underWay, sentUnits } = this.#ports;
    await Promise.all([underWay.settled(), sentUnits.settled()]);
  }

  #inTime(finished: Promise<void>): Promise<void> {
    return atMost(this.#ports.system.timers, finishMs, finished);
  }

  #beginChange(): number {
    this.changes += 1;
    this.#change = this.changes;
    return this.#change;
  }

  #endChange(change: number): void {
    if (this.#change === change) this.#change = 0;
    this.changes += 1;
  }

  #pause(ms: number): Promise<void> {
    return pause(this.#ports.system.timers, ms);
  }
}
