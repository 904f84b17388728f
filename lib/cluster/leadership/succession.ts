/**
 * Transfers write coordination between members (Dynamo, section 4.5). A startup, clean shutdown or
 * process pause delays writes briefly, but never lets two nodes coordinate a key at once.
 *
 * Acquiring: a node that has started asks every member for leadership. Each member routes writes to
 * it from then on, and replies once its earlier writes have finished. The node queues incoming
 * writes until all members have replied. That includes members that only its peers can reach so
 * far, because they still route to another owner.
 *
 * Stepping down: a stopping node finishes the writes it has started and queues new ones. It then
 * notifies all members, which switch to the next owner, and rejects the queued writes so that their
 * senders reroute them. It exits only after all members have received its replies, because a lost
 * reply would make a write repeat or end as UNCERTAIN.
 *
 * After a process pause long enough for it to be marked down, a node steps down and reacquires
 * leadership, since another node may have coordinated in its place. A node also steps down while
 * its storage is unwritable, its clock is wrong or it is slower than its peers (`fitness.ts`). It
 * then still serves keys that no other owner can.
 *
 * Release 5394cea lacks this protocol: its nodes route writes to a peer, and coordinate their own
 * keys, as soon as they see the peer as up. So a node acquires leadership once those members see
 * it, and answers the pings of a newly started one only after it has stopped coordinating that
 * member's keys.
 *
 * Each transition increments the node's term (`terms.ts`), which pings carry to members that were
 * unreachable. Every node detects failures independently (`ring-view.ts`), so nodes may briefly
 * disagree about an unresponsive member.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { NotCoordinator } from '../../base/errors.ts';
import { Deferred, type MaybePromise, noop } from '../../base/later.ts';
import { sleepFor, type Timer, waitAtMost } from '../../base/runtime/ports.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import type { PeerId } from '../transport/transport.ts';
import { Fitness, type FitnessPorts } from './fitness.ts';
import { finishMs, GivingWay } from './giving-way.ts';
import { successionKinds } from './peer-kinds.ts';
import { encodeWay, tellAll, termIn } from './succession-messages.ts';
import { strayMs, TakeOver, type TakeOverPorts } from './take-over.ts';
import { coordinatesIn, firstTerm, type Term } from './terms.ts';
import type { UnderWay } from './under-way.ts';

/**
 * Maximum number of times an unstarted request is rerouted to a new coordinator. If all nodes are
 * short of CPU, leadership may move between them several times.
 */
export const timesAnew = 5;

/** A process pause longer than this fraction of `silenceMs` forces the node to step down. */
const standstillShare = 0.75;
const tickMs = 50;
/** Interval between heartbeats during a long event-loop tick. */
const lifeSignMs = 100;
/**
 * Heartbeats start after this many steps of work. A tick that is slow with fewer steps indicates
 * CPU starvation.
 */
const longTurnSteps = 500;
/** These timeouts and `drainTimeoutMs` count toward the 9 s allowed for a clean shutdown. */
const handOverMsMax = 1000;
const farewellMsMax = 500;
/** Maximum time that a node stepping down waits for the requests it has forwarded. */
const sentMsMax = 500;

export interface SuccessionPorts
  extends TakeOverPorts,
    Pick<FitnessPorts, 'isRemote' | 'isBehind'> {
  /** How long a node may be unresponsive before its peers mark it down. */
  readonly silenceMs: number;
  /**
   * Transactions forwarded to other members. They lease their keys using the receiver's routing, so
   * a member that is acquiring leadership need not wait for them; they may be waiting for it.
   */
  readonly sentUnits: UnderWay;
  /** True if this node's storage is writable and its clock is correct. */
  takesWrites(): boolean;
  /**
   * True if this node's keys have other owners, and all members can reroute to them when it steps
   * down.
   */
  sharesKeys(): boolean;
  /**
   * Becomes permanently false if another process uses this node's ID or the node is removed from
   * the ring.
   */
  mayServe(): boolean;
  /** The highest HLC timestamp that this node has seen. */
  newest(): Timestamp;
}

export class Succession {
  readonly #ports: SuccessionPorts;
  #term: Term = 0;
  /**
   * The latest term announced to peers. It is ahead of `#term` while leadership is being acquired.
   */
  #told: Term = 0;
  /**
   * Queued writes wait on this. It resolves when the node acquires leadership and rejects when it
   * steps down. Undefined while the node is serving.
   */
  #turn: Deferred<void> | undefined = new Deferred();
  /** ID of the leadership transition in progress, or 0 if there is none. */
  #change = 0;
  /** Incremented whenever a leadership transition may have changed write routing. */
  changes = 0;
  /** True while the node is stepping down after a process pause. */
  isWaking = false;
  #ranAtMs = 0;
  #shownAtMs = 0;
  readonly #longTurnListeners = new Set<() => void>();
  /** Steps of work reported through `heartbeat` since the periodic timer last ran. */
  #steps = 0;
  /** When this process last resumed from a pause. */
  #wentOnAtMs = Number.NEGATIVE_INFINITY;
  /** Requests that started before this time must no longer be executed on this node. */
  #ceasedAtMs = Number.NEGATIVE_INFINITY;
  readonly #fitness: Fitness;
  readonly #givingWay: GivingWay;
  #timer: Timer | undefined;
  #isStopping = false;
  /** True while the node finishes its in-flight writes before stepping down. */
  #isFinishing = false;
  /** The current attempt to acquire leadership, if any. */
  #attempt: TakeOver | undefined;
  /** True while transactions that this node forwarded may still need to lease its keys. */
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
   * True if this node is coordinating. It stays true while in-flight writes drain before a
   * step-down: peers still rely on this node, and the next owner would otherwise lease out the same
   * keys.
   */
  get isActing(): boolean {
    this.#look();
    return this.#isFinishing || (this.#turn === undefined && this.#isInTerm());
  }

  /**
   * True if incoming requests run immediately. A node that has stepped down, for example with a
   * full disk, still runs requests that no other owner can.
   */
  get isServing(): boolean {
    this.#look();
    return this.#turn === undefined;
  }

  /**
   * True if the node is serving or is about to, so that even a write with a short deadline can wait
   * for it.
   */
  get isServingSoon(): boolean {
    return this.#attempt?.isAlmostOver === true || this.isServing;
  }

  /** True if the node is in a leadership transition and will serve requests again afterwards. */
  get isReturning(): boolean {
    return !this.#isStopping && !this.isServing;
  }

  /** True if the node grants key leases to transactions, including its own. */
  get isLending(): boolean {
    return this.isServing || this.#isNeeded;
  }

  #isInTerm(): boolean {
    return coordinatesIn(this.#term);
  }

  /**
   * True if this node has stalled or stepped down since the given monotonic time. A request that
   * was still unexecuted then may have been retried on another node and followed by newer writes.
   */
  hasCeasedSince(sinceMs: number): boolean {
    this.#look();
    return this.#ceasedAtMs > sinceMs;
  }

  /**
   * True if this process has stalled since the given monotonic time. A client may have retried an
   * earlier request on another node and followed it with newer writes.
   */
  stoodStillSince(sinceMs: number): boolean {
    this.#look();
    return this.#wentOnAtMs > sinceMs;
  }

  /**
   * Call for each step of a long synchronous task, so that peers receive heartbeats and do not mark
   * this node down. A node that is merely slow sends none, because its peers should take over.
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

  /**
   * Calls `listener` on every heartbeat sent during a long tick. Returns a function that
   * unsubscribes it.
   */
  onLongTurn(listener: () => void): () => void {
    this.#longTurnListeners.add(listener);
    return () => void this.#longTurnListeners.delete(listener);
  }

  /** True if a request delayed by `delayMs` may already have been retried on another node. */
  isElsewhere(heldMs = 0): boolean {
    return heldMs > standstillShare * this.#ports.silenceMs;
  }

  /**
   * True while the node is acquiring leadership or stepping down. Client writes wait and then use
   * the new routing.
   */
  get isChanging(): boolean {
    return this.#change !== 0;
  }

  /**
   * Runs an operation that a peer forwarded, now or once this node is coordinating. Pass `slot` for
   * a forwarded write, so that a deadlock with another node acquiring leadership can be detected.
   */
  run<T>(operation: () => MaybePromise<T>, slot?: number): MaybePromise<T> {
    if (slot !== undefined) this.#attempt?.keeps(slot);
    return this.#turn === undefined ? operation() : this.#turn.then(operation);
  }

  /**
   * Registers the leadership message handlers. Call it before answering pings: peers would
   * otherwise mistake this node for release 5394cea and not notify it.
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

  /** See `LeadershipYield.yieldToLegacy`. */
  welcome(id: PeerId): MaybePromise<void> {
    return this.#givingWay.welcome(id);
  }

  /**
   * Resolves once this node coordinates, or has left coordination to its peers while it catches up.
   */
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

  /** Steps down for shutdown. Resolves once no member depends on this node. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#timer?.cancel();
    this.#attempt?.withdraw();
    await this.#handOver(false);
  }

  #isFit(): boolean {
    return !this.#fitness.isRelieved && this.#ports.takesWrites();
  }

  /** True if all other members are coordinating and can take over this node's keys. */
  #isSpare(): boolean {
    const { isThere, numberOf, others, sharesKeys, terms } = this.#ports;
    const acts = (id: PeerId): boolean => isThere(id) && terms.acts(numberOf(id) ?? -1);
    return sharesKeys() && others().every(acts);
  }

  /**
   * Steps down after a process pause or when the node is unfit. Called on every state query, so
   * that a pause is detected before any write executes.
   */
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

  /**
   * Rejects the queued writes if this node can never serve again, since they would wait forever.
   */
  #refuseKept(): void {
    const turn = this.#turn;
    if (turn === undefined || this.#ports.mayServe()) return;
    this.#turn = new Deferred();
    turn.reject(new NotCoordinator());
  }

  async #beginAgain(stoodStill: boolean): Promise<void> {
    await this.#handOver(stoodStill);
    await this.#pause(strayMs);
    await this.#return();
  }

  /** Acquires leadership again as soon as this node is fit to coordinate. */
  async #return(): Promise<void> {
    if (!this.#isFit()) await this.#untilFit();
    if (this.#isStopping) return;
    this.#turn = new Deferred();
    await this.#takeOver();
  }

  /**
   * Keeps serving while it waits, because peers send reads here when no owner of a key is
   * coordinating.
   */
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
    // After a process pause, members that had already yielded may have switched to another
    // coordinator.
    const isInVain = this.hasCeasedSince(beganAtMs) || !isComplete;
    if (!this.#isStopping && !isInVain) {
      this.#term = this.#told;
      const turn = this.#turn;
      this.#turn = undefined;
      turn?.resolve();
    }
    this.#endChange(change);
    if (!this.#isStopping && isInVain) await this.#beginAgain(true);
  }

  async #handOver(stoodStill: boolean): Promise<void> {
    // Do not finish in-flight writes after a process pause: another node may have coordinated these
    // keys meanwhile.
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
    // Requests started so far must not execute here any more, because they may be retried
    // elsewhere.
    this.#ceasedAtMs = this.#ports.system.clock.monotonicMs();
    this.#told += this.#told % 2;
    this.#term = this.#told;
    const told = tellAll(this.#ports, successionKinds.handOver, this.#term, handOverMsMax, noop);
    // Peers must learn of the step-down before they receive the rejections or rerouted writes.
    // Otherwise they would send those writes back here, and later writes would overtake them at the
    // next owner.
    await waitAtMost(this.#ports.system.timers, strayMs, told);
    turn.reject(new NotCoordinator());
    this.isWaking = false;
    this.#endChange(change);
    await told;
    await tellAll(this.#ports, successionKinds.farewell, this.#term, farewellMsMax, noop);
  }

  /**
   * Waits for this node's in-flight operations, and then for the transactions that leased its keys.
   */
  async #finished(): Promise<void> {
    const { sentUnits, underWay, system } = this.#ports;
    const onlySent = Promise.all([this.#decided(underWay), this.#decided(sentUnits)]);
    await waitAtMost(system.timers, sentMsMax, this.#allAnswered());
    await onlySent;
    this.#isNeeded = false;
    await this.#decided(underWay);
  }

  /**
   * Waits for the given operations, except forwarded ones. Their receivers may be stepping down
   * too, and may queue them until this node has replied to theirs.
   */
  #decided(begun: UnderWay): Promise<void> {
    return begun.settledBut(() => true, this.#ports.system.timers);
  }

  /** Waits for all in-flight operations, including forwarded ones. */
  async #allAnswered(): Promise<void> {
    const { underWay, sentUnits } = this.#ports;
    await Promise.all([underWay.settled(), sentUnits.settled()]);
  }

  #inTime(finished: Promise<void>): Promise<void> {
    return waitAtMost(this.#ports.system.timers, finishMs, finished);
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
    return sleepFor(this.#ports.system.timers, ms);
  }
}
