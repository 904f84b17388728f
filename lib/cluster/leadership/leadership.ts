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
import { Deferred, type MaybePromise, noop } from '../../base/maybe-promise.ts';
import { sleepFor, type Timer, waitAtMost } from '../../base/runtime/interfaces.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { PeerId } from '../transport/transport.ts';
import { CoordinatorFitness, type CoordinatorFitnessDeps } from './fitness.ts';
import type { InFlight } from './in-flight.ts';
import {
  LeadershipAttempt,
  type LeadershipAttemptDeps,
  strayRequestMs,
} from './leadership-attempt.ts';
import { broadcastTerm, decodeTerm, encodeYieldAck } from './leadership-messages.ts';
import { drainTimeoutMs, LeadershipYield } from './leadership-yield.ts';
import { leadershipKinds } from './peer-kinds.ts';
import { firstTerm, isCoordinatingTerm, type Term } from './terms.ts';

/**
 * Maximum number of times an unstarted request is rerouted to a new coordinator. If all nodes are
 * short of CPU, leadership may move between them several times.
 */
export const maxReroutes = 5;

/** A process pause longer than this fraction of `silenceMs` forces the node to step down. */
const stallFraction = 0.75;
const tickMs = 50;
/** Interval between heartbeats during a long event-loop tick. */
const heartbeatIntervalMs = 100;
/**
 * Heartbeats start after this many steps of work. A tick that is slow with fewer steps indicates
 * CPU starvation.
 */
const longTickSteps = 500;
/** These timeouts and `drainTimeoutMs` count toward the 9 s allowed for a clean shutdown. */
const stepDownTimeoutMs = 1000;
const shutdownTimeoutMs = 500;
/** Maximum time that a node stepping down waits for the requests it has forwarded. */
const forwardedTimeoutMs = 500;

export interface LeadershipDeps
  extends LeadershipAttemptDeps,
    Pick<CoordinatorFitnessDeps, 'isRemote' | 'isBehind'> {
  /** How long a node may be unresponsive before its peers mark it down. */
  readonly silenceMs: number;
  /**
   * Transactions forwarded to other members. They lease their keys using the receiver's routing, so
   * a member that is acquiring leadership need not wait for them; they may be waiting for it.
   */
  readonly forwardedTransactions: InFlight;
  /** True if this node's storage is writable and its clock is correct. */
  acceptsWrites(): boolean;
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

export class Leadership {
  readonly #deps: LeadershipDeps;
  #term: Term = 0;
  /**
   * The latest term announced to peers. It is ahead of `#term` while leadership is being acquired.
   */
  #announcedTerm: Term = 0;
  /**
   * Queued writes wait on this. It resolves when the node acquires leadership and rejects when it
   * steps down. Undefined while the node is serving.
   */
  #ready: Deferred<void> | undefined = new Deferred();
  /** ID of the leadership transition in progress, or 0 if there is none. */
  #change = 0;
  /** Incremented whenever a leadership transition may have changed write routing. */
  changes = 0;
  /** True while the node is stepping down after a process pause. */
  isResuming = false;
  #ranAtMs = 0;
  #heartbeatAtMs = 0;
  readonly #heartbeatListeners = new Set<() => void>();
  /** Steps of work reported through `heartbeat` since the periodic timer last ran. */
  #steps = 0;
  /** When this process last resumed from a pause. */
  #resumedAtMs = Number.NEGATIVE_INFINITY;
  /** Requests that started before this time must no longer be executed on this node. */
  #interruptedAtMs = Number.NEGATIVE_INFINITY;
  readonly #fitness: CoordinatorFitness;
  readonly #yielder: LeadershipYield;
  #timer: Timer | undefined;
  #isStopping = false;
  /** True while the node finishes its in-flight writes before stepping down. */
  #isDraining = false;
  /** The current attempt to acquire leadership, if any. */
  #attempt: LeadershipAttempt | undefined;
  /** True while transactions that this node forwarded may still need to lease its keys. */
  #mustGrantLeases = false;

  constructor(deps: LeadershipDeps) {
    this.#deps = deps;
    this.#yielder = new LeadershipYield(deps);
    this.#fitness = new CoordinatorFitness({
      system: deps.system,
      isRemote: () => deps.isRemote(),
      isBehind: () => deps.isBehind(),
      isReplaceable: () => this.#isReplaceable(),
      countOthers: () => deps.others().length,
    });
  }

  get term(): Term {
    this.#checkHealth();
    return this.#term;
  }

  /**
   * True if this node is coordinating. It stays true while in-flight writes drain before a
   * step-down: peers still rely on this node, and the next owner would otherwise lease out the same
   * keys.
   */
  get isCoordinating(): boolean {
    this.#checkHealth();
    return this.#isDraining || (this.#ready === undefined && this.#isInTerm());
  }

  /**
   * True if incoming requests run immediately. A node that has stepped down, for example with a
   * full disk, still runs requests that no other owner can.
   */
  get isServing(): boolean {
    this.#checkHealth();
    return this.#ready === undefined;
  }

  /**
   * True if the node is serving or is about to, so that even a write with a short deadline can wait
   * for it.
   */
  get isServingSoon(): boolean {
    return this.#attempt?.isAlmostDone === true || this.isServing;
  }

  /** True if the node is in a leadership transition and will serve requests again afterwards. */
  get willServeAgain(): boolean {
    return !this.#isStopping && !this.isServing;
  }

  /** True if the node grants key leases to transactions, including its own. */
  get grantsLeases(): boolean {
    return this.isServing || this.#mustGrantLeases;
  }

  #isInTerm(): boolean {
    return isCoordinatingTerm(this.#term);
  }

  /**
   * True if this node has stalled or stepped down since the given monotonic time. A request that
   * was still unexecuted then may have been retried on another node and followed by newer writes.
   */
  lostLeadershipSince(sinceMs: number): boolean {
    this.#checkHealth();
    return this.#interruptedAtMs > sinceMs;
  }

  /**
   * True if this process has stalled since the given monotonic time. A client may have retried an
   * earlier request on another node and followed it with newer writes.
   */
  stalledSince(sinceMs: number): boolean {
    this.#checkHealth();
    return this.#resumedAtMs > sinceMs;
  }

  /**
   * Call for each step of a long synchronous task, so that peers receive heartbeats and do not mark
   * this node down. A node that is merely slow sends none, because its peers should take over.
   */
  heartbeat(steps = 1): void {
    this.#steps += steps;
    if (this.#steps < longTickSteps) return;
    const { system, transport } = this.#deps;
    const nowMs = system.clock.monotonicMs();
    if (nowMs - this.#heartbeatAtMs < heartbeatIntervalMs) return;
    this.#heartbeatAtMs = nowMs;
    this.#checkHealth();
    transport.sendHeartbeat();
    for (const listener of this.#heartbeatListeners) listener();
  }

  /**
   * Calls `listener` on every heartbeat sent during a long tick. Returns a function that
   * unsubscribes it.
   */
  onHeartbeat(listener: () => void): () => void {
    this.#heartbeatListeners.add(listener);
    return () => void this.#heartbeatListeners.delete(listener);
  }

  /** True if a request delayed by `delayMs` may already have been retried on another node. */
  mayHaveBeenRetried(delayMs = 0): boolean {
    return delayMs > stallFraction * this.#deps.silenceMs;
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
    if (slot !== undefined) this.#attempt?.recordQueued(slot);
    return this.#ready === undefined ? operation() : this.#ready.then(operation);
  }

  /**
   * Registers the leadership message handlers. Call it before answering pings: peers would
   * otherwise mistake this node for release 5394cea and not notify it.
   */
  registerHandlers(): void {
    const { transport, newest, others, isUp } = this.#deps;
    transport.handle(leadershipKinds.acquire, async ({ from, body }) => {
      await this.#yielder.yieldTo(from, decodeTerm(body));
      const reachable = others().filter((id) => id !== from && isUp(id));
      return encodeYieldAck({ newest: newest(), term: this.#term, reachable });
    });
    transport.handle(leadershipKinds.stepDown, ({ from, body }) => {
      this.#yielder.recordTerm(from, decodeTerm(body));
      return emptyBytes;
    });
    transport.handle(leadershipKinds.shutdown, async () => {
      await this.#drainAll();
      return emptyBytes;
    });
  }

  /** See `LeadershipYield.yieldToLegacy`. */
  yieldToLegacy(id: PeerId): MaybePromise<void> {
    return this.#yielder.yieldToLegacy(id);
  }

  /**
   * Resolves once this node coordinates, or has left coordination to its peers while it catches up.
   */
  async start(): Promise<void> {
    const { system } = this.#deps;
    this.#ranAtMs = system.clock.monotonicMs();
    this.#timer = system.timers.every(tickMs, () => {
      this.#steps = 0;
      this.#fitness.check();
      this.#checkHealth();
      this.#rejectQueued();
      this.#attempt?.checkDeadlock();
    });
    if (!this.#fitness.start()) {
      await this.#acquire();
      return;
    }
    this.#announcedTerm = firstTerm;
    await this.#stepDown(true);
    void this.#reacquire();
  }

  /** Steps down for shutdown. Resolves once no member depends on this node. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#timer?.cancel();
    this.#attempt?.withdraw();
    await this.#stepDown(false);
  }

  #isFit(): boolean {
    return !this.#fitness.shouldStepDown && this.#deps.acceptsWrites();
  }

  /** True if all other members are coordinating and can take over this node's keys. */
  #isReplaceable(): boolean {
    const { isUp, numberOf, others, sharesKeys, terms } = this.#deps;
    const coordinates = (id: PeerId): boolean =>
      isUp(id) && terms.isCoordinating(numberOf(id) ?? -1);
    return sharesKeys() && others().every(coordinates);
  }

  /**
   * Steps down after a process pause or when the node is unfit. Called on every state query, so
   * that a pause is detected before any write executes.
   */
  #checkHealth(): void {
    const { silenceMs, system } = this.#deps;
    const nowMs = system.clock.monotonicMs();
    const stalled = nowMs - this.#ranAtMs > stallFraction * silenceMs;
    this.#ranAtMs = nowMs;
    if (stalled) {
      this.#resumedAtMs = nowMs;
      this.#interruptedAtMs = nowMs;
      this.#isDraining = false;
      this.#mustGrantLeases = false;
    } else if (this.#isFit()) return;
    const isCoordinating = this.#ready === undefined && this.#isInTerm();
    if (isCoordinating && !this.#isStopping) void this.#stepDownAndReacquire(stalled);
  }

  /**
   * Rejects the queued writes if this node can never serve again, since they would wait forever.
   */
  #rejectQueued(): void {
    const ready = this.#ready;
    if (ready === undefined || this.#deps.mayServe()) return;
    this.#ready = new Deferred();
    ready.reject(new NotCoordinator());
  }

  async #stepDownAndReacquire(stalled: boolean): Promise<void> {
    await this.#stepDown(stalled);
    await this.#sleep(strayRequestMs);
    await this.#reacquire();
  }

  /** Acquires leadership again as soon as this node is fit to coordinate. */
  async #reacquire(): Promise<void> {
    if (!this.#isFit()) await this.#untilFit();
    if (this.#isStopping) return;
    this.#ready = new Deferred();
    await this.#acquire();
  }

  /**
   * Keeps serving while it waits, because peers send reads here when no owner of a key is
   * coordinating.
   */
  async #untilFit(): Promise<void> {
    this.#ready = undefined;
    while (!this.#isStopping && !this.#isFit()) await this.#sleep(strayRequestMs);
  }

  async #acquire(): Promise<void> {
    const change = this.#beginChange();
    const startedAtMs = this.#deps.system.clock.monotonicMs();
    this.#attempt = new LeadershipAttempt(this.#deps, this.#yielder);
    if (this.#isStopping) this.#attempt.withdraw();
    const isComplete = await this.#attempt.run(() => {
      this.#announcedTerm = this.#term + 1;
      return this.#announcedTerm;
    });
    this.#attempt = undefined;
    // After a process pause, members that had already yielded may have switched to another
    // coordinator.
    const hasFailed = this.lostLeadershipSince(startedAtMs) || !isComplete;
    if (!this.#isStopping && !hasFailed) {
      this.#term = this.#announcedTerm;
      const ready = this.#ready;
      this.#ready = undefined;
      ready?.resolve();
    }
    this.#endChange(change);
    if (!this.#isStopping && hasFailed) await this.#stepDownAndReacquire(true);
  }

  async #stepDown(stalled: boolean): Promise<void> {
    // Do not finish in-flight writes after a process pause: another node may have coordinated these
    // keys meanwhile.
    if (this.#ready === undefined && this.#isInTerm() && !stalled) {
      this.#isDraining = true;
      this.#mustGrantLeases = true;
    }
    const ready = this.#ready ?? new Deferred<void>();
    this.#ready = ready;
    const change = this.#beginChange();
    this.isResuming = stalled;
    await this.#withDrainTimeout(stalled ? this.#drainLocal(this.#deps.inFlight) : this.#drain());
    this.#isDraining = false;
    this.#mustGrantLeases = false;
    this.changes += 1;
    // Requests started so far must not execute here any more, because they may be retried
    // elsewhere.
    this.#interruptedAtMs = this.#deps.system.clock.monotonicMs();
    this.#announcedTerm += this.#announcedTerm % 2;
    this.#term = this.#announcedTerm;
    const announced = broadcastTerm(
      this.#deps,
      leadershipKinds.stepDown,
      this.#term,
      stepDownTimeoutMs,
      noop,
    );
    // Peers must learn of the step-down before they receive the rejections or rerouted writes.
    // Otherwise they would send those writes back here, and later writes would overtake them at the
    // next owner.
    await waitAtMost(this.#deps.system.timers, strayRequestMs, announced);
    ready.reject(new NotCoordinator());
    this.isResuming = false;
    this.#endChange(change);
    await announced;
    await broadcastTerm(this.#deps, leadershipKinds.shutdown, this.#term, shutdownTimeoutMs, noop);
  }

  /**
   * Waits for this node's in-flight operations, and then for the transactions that leased its keys.
   */
  async #drain(): Promise<void> {
    const { forwardedTransactions, inFlight, system } = this.#deps;
    const localDrained = Promise.all([
      this.#drainLocal(inFlight),
      this.#drainLocal(forwardedTransactions),
    ]);
    await waitAtMost(system.timers, forwardedTimeoutMs, this.#drainAll());
    await localDrained;
    this.#mustGrantLeases = false;
    await this.#drainLocal(inFlight);
  }

  /**
   * Waits for the given operations, except forwarded ones. Their receivers may be stepping down
   * too, and may queue them until this node has replied to theirs.
   */
  #drainLocal(operations: InFlight): Promise<void> {
    return operations.settledExcept(() => true, this.#deps.system.timers);
  }

  /** Waits for all in-flight operations, including forwarded ones. */
  async #drainAll(): Promise<void> {
    const { inFlight, forwardedTransactions } = this.#deps;
    await Promise.all([inFlight.settled(), forwardedTransactions.settled()]);
  }

  #withDrainTimeout(finished: Promise<void>): Promise<void> {
    return waitAtMost(this.#deps.system.timers, drainTimeoutMs, finished);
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

  #sleep(ms: number): Promise<void> {
    return sleepFor(this.#deps.system.timers, ms);
  }
}
