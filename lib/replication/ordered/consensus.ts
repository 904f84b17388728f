/** Connects this node's acceptor and proposer to its peers, and completes abandoned proposals. */

import { pooledCopy } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import {
  andThen,
  type Deferred,
  isPromise,
  noop,
  runWithCallbacks,
  toDeferred,
} from '../../base/maybe-promise.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { Timer } from '../../base/runtime/interfaces.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import { TransientMap } from '../../base/transient-map.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { Store } from '../../storage/engine/store.ts';
import { hasSpaceFor } from '../../storage/replica/growth.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { timeoutForSize, transferMs } from '../messaging/deadlines.ts';
import { callMember } from '../messaging/outbox.ts';
import type { DamageTracker } from '../quorum/damage-tracker.ts';
import type { LeadershipView, PeerCallDeps, SlotHashes, TermsView } from '../quorum/deps.ts';
import type { PendingCommits } from '../quorum/pending-commits.ts';
import type { SpareCopies } from '../quorum/spare-copies.ts';
import type { UnfencedWrites } from '../quorum/unfenced-writes.ts';
import type { UnreplicatedTransactions } from '../quorum/unreplicated-transactions.ts';
import type { AcceptorDeps } from './acceptor.ts';
import { Acceptor, claimOf } from './acceptor.ts';
import type { AcceptorStore } from './acceptor-store.ts';
import { isQuorum } from './election-core.ts';
import type { Failover } from './failover.ts';
import type { OrderedRequest } from './ordered-messages.ts';
import {
  decodeOrderedMessage,
  decodeOrderedResponse,
  encodeOrderedMessage,
  encodeOrderedResponse,
  type OrderedMessage,
  type OrderedResponse,
} from './ordered-messages.ts';
import { Proposer } from './proposer.ts';
import type { CallResult } from './round.ts';
import { type SlotFetcher, SlotHoldings } from './slot-holdings.ts';
import { Voters } from './voters.ts';

/**
 * Settled proposal IDs wait for between one and two times this long, so that they can piggyback on
 * another message.
 */
const settleDelayMs = 50;
const sweepPeriodMs = 100;
/** A proposal that is held for this long has probably lost its proposer. */
const abandonedMs = 1000;
const noIds: readonly number[] = [];

export interface ConsensusDeps extends PeerCallDeps {
  readonly acceptorStore: AcceptorStore;
  readonly background: AdmissionController;
  readonly catchUp: (member: number) => MaybePromise<void>;
  readonly damage: DamageTracker;
  readonly failover: Pick<Failover, 'isResponsive' | 'onSilent'>;
  readonly leadership: Pick<LeadershipView, 'changes'>;
  readonly pendingCommits: Pick<PendingCommits, 'failures'>;
  readonly replica: Pick<Replica, 'actors'>;
  readonly spareCopies: SpareCopies;
  readonly terms: TermsView;
  readonly unfenced: UnfencedWrites;
  readonly store: Pick<Store, 'space' | 'syncWaitMs'>;
  readonly trees: SlotHashes;
  readonly unreplicated: UnreplicatedTransactions;
}

export class Consensus {
  readonly acceptor: Acceptor;
  readonly proposer: Proposer;
  readonly holdings: SlotHoldings;
  readonly voters: Voters;
  /**
   * Callbacks that apply this node's in-flight proposals from their staged rows, by proposal ID.
   */
  readonly ownWrites: TransientMap<number, () => MaybePromise<unknown>> = new TransientMap();
  readonly #deps: ConsensusDeps;
  /** The ids that have yet to be sent to each member. */
  readonly #settled: (number[] | undefined)[] = [];
  /** The members whose ids were waiting already when the timer last fired. */
  readonly #overdue: boolean[] = [];
  /** When each member last answered. */
  readonly #heardAtMs: number[] = [];
  #settleTimer: Timer | undefined;
  #sweepTimer: Timer | undefined;
  #isSweeping = false;
  /** Undefined unless the node is running. */
  #topology: Topology | undefined;

  constructor(deps: ConsensusDeps, apply: AcceptorDeps['apply'], fetchSlot: SlotFetcher) {
    const {
      acceptorStore,
      damage,
      pendingCommits,
      replica,
      ring,
      store,
      system,
      terms,
      trees,
      unreplicated,
    } = deps;
    const layout = (): number => ring.version;
    this.#deps = deps;
    this.voters = new Voters(ring);
    const acceptorDeps: AcceptorDeps = {
      clock: system.clock,
      log: acceptorStore,
      trees,
      layout,
      mayHaveLost: () => damage.isPossible,
      hide: (slots, shown) => unreplicated.trackSlots(slots, shown),
      apply: (section, executor) => {
        const write = this.ownWrites.get(section.id);
        return write === undefined ? apply(section, executor) : write();
      },
    };
    this.acceptor = new Acceptor(acceptorDeps, acceptorStore.saved);
    this.proposer = new Proposer({
      self: ring.self,
      system,
      acceptor: this.acceptor,
      layout,
      votersOf: this.voters.of,
      canRecoverSeparately: () => ring.allSupport('version-0.4'),
      hasQuorum: (slots) => this.hasQuorum(slots),
      isSyncSlow: (members) => store.syncWaitMs > 0 && store.syncWaitMs > ring.roundTripMs(members),
      nearest: (members, asked) => ring.nearest(members, asked),
      spareCopies: deps.spareCopies,
      call: (member, request, isLazy) =>
        member === ring.self ? this.#callSelf(request) : this.#call(member, request, isLazy),
      settle: (member, id) => this.#settle(member, id),
    });
    this.holdings = new SlotHoldings({
      clock: system.clock,
      proposer: this.proposer,
      votersOf: this.voters.of,
      fetchSlot,
      generation: () =>
        ring.changes +
        deps.leadership.changes +
        terms.changes +
        damage.count +
        pendingCommits.failures +
        replica.actors.renewals,
    });
  }

  /** `requireService` throws if this node must not provide the service to its peers. */
  start(topology: Topology, requireService: (service: 'read' | 'keep') => void): void {
    const { failover, ring, store, transport } = this.#deps;
    transport.handle(peerKinds.consensus, ({ from, body, ageMs }) => {
      const message = decodeOrderedMessage(pooledCopy(body));
      const { op } = message.request;
      requireService(op === 'prepare' || op === 'confirm' ? 'read' : 'keep');
      const isLogged = op === 'accept' || op === 'recover';
      if (isLogged && (store.space.isFull || !hasSpaceFor(store.space, 2 * body.length)))
        throw new StoreError('full');
      return andThen(
        this.#handle(message, ring.numberOf(from) ?? -1, ageMs),
        encodeOrderedResponse,
      );
    });
    failover.onSilent(() => this.#topology && this.#sweep(topology));
    topology.oldestOpenLayout = () => this.#oldestOpenLayout();
    this.#topology = topology;
    if (this.acceptor.held.size > 0) this.#scheduleSweep();
  }

  stop(): void {
    this.#topology = undefined;
    this.#sweepTimer?.cancel();
    this.flushSettled();
    this.#deps.acceptorStore.deleteObsolete();
  }

  /** True if enough owners of each slot are up for an ordered commit. */
  hasQuorum(slots: readonly number[], w = 0): boolean {
    return slots.length === 0 || isQuorum(this.proposer.votersOf(slots), this.#acceptsWrites, w);
  }

  hasMajority(slot: number): boolean {
    return isQuorum(this.voters.of(slot), this.#acceptsWrites);
  }

  /** True if a majority of each slot's owners has answered within this time. */
  hasHeardMajority(slots: readonly number[], withinMs: number): boolean {
    const { ring, system } = this.#deps;
    const sinceMs = system.clock.monotonicMs() - withinMs;
    const isHeard = (member: number): boolean =>
      member === ring.self || (this.#heardAtMs[member] ?? 0) > sinceMs;
    return isQuorum(this.proposer.votersOf(slots), isHeard);
  }

  /** Prepares for another node's election on these slots. */
  yieldSlots(slots: readonly number[]): void {
    if (slots.some((slot) => this.holdings.ballotOf(slot) !== 0)) this.flushSettled();
  }

  readonly #acceptsWrites = (member: number): boolean => this.#deps.ring.acceptsWrites(member);

  /**
   * Sends the pending settle notifications, so that the next election need not recover those
   * proposals.
   */
  readonly flushSettled = (): void => {
    this.#settleTimer?.cancel();
    this.#settleTimer = undefined;
    for (const [member, ids] of this.#settled.entries())
      if (ids !== undefined) this.#call(member, { op: 'settle' });
  };

  #settle(member: number, id: number): void {
    const { ring, system } = this.#deps;
    if (member === ring.self) {
      this.acceptor.settle(id);
      return;
    }
    const ids = this.#settled[member];
    if (ids === undefined) this.#settled[member] = [id];
    else ids.push(id);
    this.#settleTimer ??= system.timers.every(settleDelayMs, this.#flushOverdue);
  }

  readonly #flushOverdue = (): void => {
    for (let member = 0; member < this.#settled.length; member += 1) {
      if (this.#settled[member] === undefined) continue;
      if (this.#overdue[member]) this.#call(member, { op: 'settle' });
      else this.#overdue[member] = true;
    }
    if (!this.#overdue.includes(true)) this.flushSettled();
  };

  /** Also reports the direct commits that the sender may lack (rule: complete coordinator). */
  #handle(message: OrderedMessage, from: number, ageMs: number): MaybePromise<OrderedResponse> {
    const { ring, unfenced } = this.#deps;
    const { request } = message;
    this.#scheduleSweep();
    const response = this.acceptor.handle(message, from, ageMs);
    if (request.op === 'prepare' && (isPromise(response) || response.status === 'vote'))
      unfenced.clear(request.claim.slots);
    if (from === ring.self || (request.op !== 'accept' && request.op !== 'confirm'))
      return response;
    const unfencedSlots = unfenced.unknownTo(from, claimOf(request).slots);
    if (unfencedSlots.length === 0) return response;
    return andThen(
      response,
      (plain): OrderedResponse => (plain.status === 'ok' ? { status: 'ok', unfencedSlots } : plain),
    );
  }

  #callSelf(request: OrderedRequest): Deferred<CallResult> {
    return toDeferred<CallResult>(() =>
      this.#handle({ settled: noIds, request }, this.#deps.ring.self, 0),
    );
  }

  #call(member: number, request: OrderedRequest, isLazy = false): Deferred<CallResult> {
    const deps = this.#deps;
    const body = encodeOrderedMessage({ settled: this.#settled[member] ?? noIds, request });
    this.#settled[member] = undefined;
    this.#overdue[member] = false;
    const sentAtMs = deps.system.clock.monotonicMs();
    const timeoutMs = timeoutForSize(deps, 10 * body.length);
    return callMember(deps, member, { kind: peerKinds.consensus, body, isLazy }, timeoutMs).then(
      (bytes) => {
        const response = decodeOrderedResponse(bytes.length > 1 ? pooledCopy(bytes) : bytes);
        const nowMs = deps.system.clock.monotonicMs();
        this.#heardAtMs[member] = nowMs;
        if (!isLazy) deps.background.observe(nowMs - sentAtMs);
        if (response.status === 'ok' && response.unfencedSlots !== undefined)
          this.holdings.markIncomplete(response.unfencedSlots);
        if (response.status === 'other-layout')
          runWithCallbacks(() => deps.catchUp(member), noop, noop);
        return response;
      },
    );
  }

  #oldestOpenLayout(): number {
    let oldest = Number.POSITIVE_INFINITY;
    for (const { proposal } of this.acceptor.held.values())
      oldest = Math.min(oldest, proposal.layout);
    return oldest;
  }

  #scheduleSweep(): void {
    const topology = this.#topology;
    if (topology === undefined) return;
    this.#sweepTimer ??= this.#deps.system.timers.every(sweepPeriodMs, () => {
      if (this.acceptor.held.size === 0) {
        this.#sweepTimer?.cancel();
        this.#sweepTimer = undefined;
      }
      this.#sweep(topology);
      this.#deps.acceptorStore.deleteObsolete();
    });
  }

  #sweep(topology: Topology): void {
    const { ring, system, transport } = this.#deps;
    if (topology.isChanging) topology.recheck();
    const cutoffMs = transport.busy.cutoffMs(system.clock.monotonicMs());
    const nowMs = system.clock.monotonicMs();
    const abandoned = this.acceptor.held.values().filter((held) => {
      const { proposal, sender, sinceMs } = held;
      const isObsolete =
        proposal.layout < ring.oldest ||
        (sender === undefined && topology.isRebuilding) ||
        !proposal.slots.some((slot) => ring.isOwner(slot));
      if (isObsolete) this.acceptor.drop(held);
      if (isObsolete || this.ownWrites.has(proposal.id)) return false;
      const isOrphan =
        sender === undefined || sender === ring.self || !this.#deps.failover.isResponsive(sender);
      const isOverdue = isOrphan
        ? nowMs - sinceMs > sweepPeriodMs
        : cutoffMs - sinceMs > abandonedMs + transferMs(10 * proposal.payload.length);
      return isOverdue && this.hasQuorum(proposal.slots);
    });
    if (abandoned.length === 0 || this.#isSweeping) return;
    this.#isSweeping = true;
    void this.proposer
      .complete(abandoned)
      // The other owners are trying too, so wait for a random time.
      .catch(() => sleepFor(system.timers, system.random.below(3 * sweepPeriodMs)))
      .finally(() => {
        this.#isSweeping = false;
      });
  }
}
