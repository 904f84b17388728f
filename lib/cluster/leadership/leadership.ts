/**
 * Transfers write coordination between members (Dynamo, section 4.5). A startup, clean shutdown or
 * process pause delays writes briefly, but never lets two nodes coordinate a key at once.
 * `leadership-core.ts` defines the states and transitions; this file performs their I/O.
 *
 * Probing: a node that has started first waits until the members can route to it. Other owners
 * coordinate its keys meanwhile, so no client waits (rule: probe before acquiring).
 *
 * Acquiring: the node then asks every member for leadership. Each member routes writes to it from
 * then on, and replies once its earlier writes have finished. The node queues incoming writes until
 * all members have replied. That includes members that only its peers can reach so far, because
 * they still route to another owner.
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
 * Each transition increments the node's term (`terms.ts`), which pings carry to members that were
 * unreachable. Every node detects failures independently (`ring-view.ts`), so nodes may briefly
 * disagree about an unresponsive member.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { NotCoordinator } from '../../base/errors.ts';
import { Deferred, type MaybePromise, noop } from '../../base/maybe-promise.ts';
import { sleepFor, type Timer, waitAtMost } from '../../base/runtime/interfaces.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { maxBusyMs, minBusyMs } from '../transport/busy-periods.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import type { PeerId } from '../transport/transport.ts';
import { CoordinatorFitness, type CoordinatorFitnessDeps, fitnessCheckMs } from './fitness.ts';
import type { InFlight } from './in-flight.ts';
import {
  LeadershipAttempt,
  type LeadershipAttemptDeps,
  probeMembers,
} from './leadership-attempt.ts';
import {
  initialState,
  type LeadershipEvent,
  type LeadershipTask,
  phaseRules,
  step,
} from './leadership-core.ts';
import { broadcastTerm, decodeTerm, encodeYieldAck } from './leadership-messages.ts';
import { drainTimeoutMs, LeadershipYield } from './leadership-yield.ts';
import type { Term } from './terms.ts';

/**
 * Maximum number of times an unstarted request is rerouted to a new coordinator. If all nodes are
 * short of CPU, leadership may move between them several times.
 */
export const maxReroutes = 5;

/** A process pause longer than this fraction of `silenceMs` forces the node to step down. */
const stallFraction = 0.75;
/** Time allowed for requests sent before a leadership change to arrive. */
const strayRequestMs = 100;
/** Interval between heartbeats during a long event-loop tick. */
const heartbeatIntervalMs = 100;
/**
 * Heartbeats start after this many steps of work. A tick that is slow with fewer steps indicates
 * CPU starvation.
 */
const longTickSteps = 500;
/** The clock is read only periodically, because a read costs as much as a short step of work. */
const stepsPerClockReading = 10;
/** These timeouts and `drainTimeoutMs` count toward the 9 s allowed for a clean shutdown. */
const stepDownTimeoutMs = 1000;
const shutdownTimeoutMs = 500;
/** Maximum time that a node stepping down waits for the requests it has forwarded. */
const forwardedTimeoutMs = 500;

export interface LeadershipDeps
  extends LeadershipAttemptDeps,
    Pick<CoordinatorFitnessDeps, 'isRemote' | 'isBehind' | 'awaitsHints'> {
  /** How long a node may be unresponsive before its peers mark it down. */
  readonly silenceMs: number;
  /**
   * Transactions forwarded to other members. They lease their keys using the receiver's routing, so
   * a member that is acquiring leadership need not wait for them; they may be waiting for it.
   */
  readonly forwardedTransactions: InFlight;
  /** True if this node's storage is writable and its clock is correct. */
  acceptsWrites(): boolean;
  /** True if this node's keys have other owners. */
  sharesKeys(): boolean;
  /**
   * Becomes permanently false if another process uses this node's ID or the node is removed from
   * the ring.
   */
  mayServe(): boolean;
  /** The highest HLC timestamp that this node has seen. */
  newest(): Timestamp;
}

type TaskResult = 'done' | 'failed';
/** Performs a task and returns its result. `isCurrent` is false once another task has replaced it. */
type TaskRunner = (isCurrent: () => boolean) => Promise<TaskResult>;

export class Leadership {
  readonly #deps: LeadershipDeps;
  #state = initialState;
  /** The rules of the current phase, cached because every request reads them. */
  #rules = phaseRules[initialState.phase];
  /** The number of tasks started so far, which identifies the current one. */
  #taskId = 0;
  /** Queued operations wait on this. It settles when the node next runs or rejects requests. */
  #queue = new Deferred<void>();
  readonly #started = new Deferred<void>();
  readonly #stopped = new Deferred<void>();
  /** Incremented whenever a leadership transition may have changed write routing. */
  changes = 0;
  #ranAtMs = 0;
  #heartbeatAtMs = Number.NEGATIVE_INFINITY;
  readonly #heartbeatListeners = new Set<(workedMs: number) => void>();
  /** Steps of work reported through `heartbeat` since the periodic timer last ran. */
  #steps = 0;
  /** When this process last resumed from a pause. */
  #resumedAtMs = Number.NEGATIVE_INFINITY;
  /** Requests that started before this time must no longer be executed on this node. */
  #interruptedAtMs = Number.NEGATIVE_INFINITY;
  readonly #fitness: CoordinatorFitness;
  readonly #yielder: LeadershipYield;
  #timer: Timer | undefined;
  /** The current attempt to acquire leadership, if any. */
  #attempt: LeadershipAttempt | undefined;
  /** Members that the probe gave up on. The attempt that follows does not wait for them again. */
  #unreachable: readonly PeerId[] = [];
  /** Resolves once the members have acknowledged the latest step-down. */
  #announced: Promise<void> | undefined;
  readonly #tasks: Readonly<Record<LeadershipTask, TaskRunner>> = {
    probe: (isCurrent) => this.#probeAtStartup(isCurrent),
    acquire: () => this.#acquire(),
    drain: (isCurrent) => this.#withDrainTimeout(this.#drain(isCurrent)),
    drainLocal: () => this.#withDrainTimeout(this.#drainLocal(this.#deps.inFlight)),
    announce: () => this.#announce(),
    flush: () => this.#flush(),
    rest: () => this.#rest(),
    recover: (isCurrent) => this.#recover(isCurrent),
  };

  constructor(deps: LeadershipDeps) {
    this.#deps = deps;
    this.#yielder = new LeadershipYield(deps);
    this.#fitness = new CoordinatorFitness({
      system: deps.system,
      isRemote: () => deps.isRemote(),
      isBehind: () => deps.isBehind(),
      awaitsHints: () => deps.awaitsHints(),
      isInUse: () => deps.others().some((id) => deps.transport.traffic(id).foregroundCount > 0),
      isReplaceable: () => this.#isReplaceable(),
      countOthers: () => deps.others().length,
    });
  }

  get term(): Term {
    this.#checkHealth();
    return this.#state.term;
  }

  /**
   * True if this node is coordinating. It stays true while in-flight writes drain before a
   * step-down: peers still rely on this node, and the next owner would otherwise lease out the same
   * keys.
   */
  get isCoordinating(): boolean {
    this.#checkHealth();
    return this.#rules.coordinates;
  }

  /**
   * True if incoming requests run immediately. A node that has stepped down, for example with a
   * full disk, still runs requests that no other owner can.
   */
  get isServing(): boolean {
    this.#checkHealth();
    return this.#rules.requests === 'run';
  }

  /** True if the node is in a leadership transition and will serve requests again afterwards. */
  get willServeAgain(): boolean {
    return this.#state.reason !== 'shutdown' && !this.isServing;
  }

  /** True if the node grants key leases to transactions, including its own. */
  get grantsLeases(): boolean {
    this.#checkHealth();
    return this.#rules.grantsLeases;
  }

  /** True while the node is stepping down after a process pause or a failed attempt. */
  get isResuming(): boolean {
    return this.#rules.isChanging && this.#state.reason === 'interrupted';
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
    this.#steps = longTickSteps - stepsPerClockReading;
    const { system, transport } = this.#deps;
    const nowMs = system.clock.monotonicMs();
    if (nowMs - this.#heartbeatAtMs < heartbeatIntervalMs) return;
    this.#heartbeatAtMs = nowMs;
    this.#checkHealth();
    // Garbage collection and the later steps of long work can take as long as the work so far.
    const workedMs = this.#fitness.workedSinceCheckMs;
    if (workedMs >= minBusyMs) transport.announceBusy(Math.min(workedMs, maxBusyMs));
    transport.sendHeartbeat();
    for (const listener of this.#heartbeatListeners) listener(workedMs);
  }

  /**
   * Calls `listener` on every heartbeat sent during a long tick. Returns a function that
   * unsubscribes it.
   */
  onHeartbeat(listener: (workedMs: number) => void): () => void {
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
    return this.#rules.isChanging;
  }

  /** Runs an operation that a peer forwarded, now or once this node is coordinating. */
  run<T>(operation: () => MaybePromise<T>): MaybePromise<T> {
    return this.#rules.requests === 'run' ? operation() : this.#queue.then(operation);
  }

  /** Registers the leadership message handlers. Call it before answering pings. */
  registerHandlers(): void {
    const { transport, newest, others, isUp } = this.#deps;
    transport.handle(peerKinds.acquireLeadership, async ({ from, body }) => {
      await this.#yielder.yieldTo(from, decodeTerm(body));
      const reachable = others().filter((id) => id !== from && isUp(id));
      return encodeYieldAck({ newest: newest(), term: this.#state.term, reachable });
    });
    transport.handle(peerKinds.stepDown, ({ from, body }) => {
      this.#yielder.recordTerm(from, decodeTerm(body));
      return emptyBytes;
    });
    transport.handle(peerKinds.shutdown, async () => {
      await this.#drainAll();
      return emptyBytes;
    });
  }

  /**
   * Resolves once this node coordinates, has left coordination to its peers while it catches up, or
   * has found that it can never serve again.
   */
  async start(): Promise<void> {
    const { system } = this.#deps;
    this.#ranAtMs = system.clock.monotonicMs();
    this.#timer = system.timers.every(fitnessCheckMs, () => {
      this.#steps = 0;
      this.#fitness.check();
      this.#checkHealth();
      if (!this.#deps.mayServe()) this.#releaseWaiters();
    });
    this.#dispatch(this.#fitness.checkOnReturn() ? 'startUnfit' : 'start');
    await Promise.race([this.#started, this.#stopped]);
  }

  /** Steps down for shutdown. Resolves once no member depends on this node. */
  async stop(): Promise<void> {
    this.#timer?.cancel();
    this.#dispatch('stop');
    await this.#stopped;
  }

  /** Applies an event to the state machine. Nothing else changes the state. */
  #dispatch(event: LeadershipEvent): void {
    const next = step(this.#state, event);
    if (next === undefined) return;
    const { phase } = next.state;
    this.#state = next.state;
    this.#rules = phaseRules[phase];
    this.changes += 1;
    const { requests } = this.#rules;
    if (requests === 'queue' && !this.#queue.pending) this.#queue = new Deferred();
    if (phase === 'abandoning') this.#attempt?.withdraw();
    if (next.task !== undefined) void this.#runTask(next.task);
    if (phase === 'stopped') this.#stopped.resolve();
    // The queue is settled last, because its operations run synchronously and may cause events.
    if (requests === 'reject') this.#queue.reject(new NotCoordinator());
    if (requests === 'run') {
      this.#started.resolve();
      this.#queue.resolve();
    }
  }

  async #runTask(task: LeadershipTask): Promise<void> {
    this.#taskId += 1;
    const id = this.#taskId;
    const isCurrent = (): boolean => this.#taskId === id;
    const result = await this.#tasks[task](isCurrent);
    if (isCurrent()) this.#dispatch(result);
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
    const { silenceMs, system, transport } = this.#deps;
    const nowMs = system.clock.monotonicMs();
    const stalled = transport.busy.unannouncedMs(this.#ranAtMs, nowMs) > stallFraction * silenceMs;
    this.#ranAtMs = nowMs;
    if (stalled) {
      this.#resumedAtMs = nowMs;
      this.#interruptedAtMs = nowMs;
      this.#dispatch('paused');
    } else if (!this.#isFit()) this.#dispatch('unfit');
  }

  /**
   * Completes startup and rejects the queued writes of a node that can never serve again. Its former
   * peers no longer yield to it, so there is nothing to wait for.
   */
  #releaseWaiters(): void {
    this.#started.resolve();
    const queue = this.#queue;
    if (!queue.pending) return;
    this.#queue = new Deferred();
    queue.reject(new NotCoordinator());
  }

  async #probeAtStartup(isCurrent: () => boolean): Promise<TaskResult> {
    await this.#probe(isCurrent);
    return this.#fitness.checkOnReturn() ? 'failed' : 'done';
  }

  async #probe(isCurrent: () => boolean): Promise<void> {
    const startedAtMs = this.#deps.system.clock.monotonicMs();
    const unreachable = await probeMembers(this.#deps, this.#state.term, isCurrent);
    // A process pause may have used up the time that the members had to reply.
    this.#unreachable = this.stalledSince(startedAtMs) ? [] : unreachable;
  }

  async #acquire(): Promise<'done'> {
    this.#attempt = new LeadershipAttempt(this.#deps, this.#yielder, this.#unreachable);
    this.#unreachable = [];
    await this.#attempt.run(this.#state.term + 1);
    this.#attempt = undefined;
    this.#checkHealth();
    return 'done';
  }

  async #announce(): Promise<'done'> {
    const { clock, timers } = this.#deps.system;
    // Requests started so far must not execute here any more, because they may be retried
    // elsewhere.
    this.#interruptedAtMs = clock.monotonicMs();
    this.#announced = this.#broadcast(peerKinds.stepDown, stepDownTimeoutMs);
    // Peers must learn of the step-down before they receive the rejections or rerouted writes.
    // Otherwise they would send those writes back here, and later writes would overtake them at the
    // next owner.
    await waitAtMost(timers, strayRequestMs, this.#announced);
    return 'done';
  }

  async #flush(): Promise<'done'> {
    await this.#announced;
    await this.#broadcast(peerKinds.shutdown, shutdownTimeoutMs);
    return 'done';
  }

  async #rest(): Promise<TaskResult> {
    await this.#sleep(strayRequestMs);
    if (this.#fitness.checkOnReturn()) return 'failed';
    // If only the link to a member is down, an attempt would queue writes until it timed out. The
    // node probes from standby instead (rule: probe before acquiring).
    const { isUp, others } = this.#deps;
    return this.#isFit() && others().every(isUp) ? 'done' : 'failed';
  }

  /** Waits until this node is fit to coordinate and the members can route to it. */
  async #recover(isCurrent: () => boolean): Promise<TaskResult> {
    while (isCurrent() && !this.#isFit()) await this.#sleep(strayRequestMs);
    await this.#probe(isCurrent);
    return this.#isFit() ? 'done' : 'failed';
  }

  #broadcast(kind: number, withinMs: number): Promise<void> {
    return broadcastTerm(this.#deps, kind, this.#state.term, withinMs, noop);
  }

  /**
   * Waits for this node's in-flight operations, and then for the transactions that leased its keys.
   */
  async #drain(isCurrent: () => boolean): Promise<void> {
    const { forwardedTransactions, inFlight, system } = this.#deps;
    const localDrained = Promise.all([
      this.#drainLocal(inFlight),
      this.#drainLocal(forwardedTransactions),
    ]);
    await waitAtMost(system.timers, forwardedTimeoutMs, this.#drainAll());
    await localDrained;
    if (isCurrent()) this.#dispatch('drained');
    await this.#drainLocal(inFlight);
  }

  /**
   * Waits for the given operations, except forwarded ones. Their receivers may be stepping down
   * too, and may queue them until this node has replied to theirs.
   */
  #drainLocal(operations: InFlight): Promise<void> {
    return operations.settledLocally(this.#deps.system.timers);
  }

  /** Waits for all in-flight operations, including forwarded ones. */
  async #drainAll(): Promise<void> {
    const { inFlight, forwardedTransactions } = this.#deps;
    await Promise.all([inFlight.settled(), forwardedTransactions.settled()]);
  }

  async #withDrainTimeout(finished: Promise<void>): Promise<'done'> {
    await waitAtMost(this.#deps.system.timers, drainTimeoutMs, finished);
    return 'done';
  }

  #sleep(ms: number): Promise<void> {
    return sleepFor(this.#deps.system.timers, ms);
  }
}
