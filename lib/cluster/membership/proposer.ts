/**
 * The Paxos proposer. It runs ballots (`paxos.ts`) until one succeeds, another node reaches a
 * decision or it gives up.
 *
 *   competing proposer          retry with a higher ballot after a random backoff
 *   a member lacks the layout   notify the member and retry
 *   no majority is reachable    fail immediately
 *   a change is in progress     fail immediately
 *
 * An ordinary error guarantees that the change did not happen. Once any member may have accepted
 * the proposal, another member can complete it, so failures are reported as UNCERTAIN
 * (rule: write outcomes).
 *
 * Invariant: this node persists its own promise before sending a ballot, so a ballot is never
 * reused after a crash.
 */

import { assert } from '../../base/assert.ts';
import { decodeErrorCode } from '../../base/error-codes.ts';
import { RedisError, StoreError } from '../../base/errors.ts';
import { Deferred, type MaybePromise, runWithCallbacks } from '../../base/maybe-promise.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import { PeerError, type PeerId, type Transport } from '../transport/transport.ts';
import {
  type BallotReply,
  type BallotRequest,
  decodeBallotReply,
  encodeBallotRequest,
  type Proposal,
} from './ballot-messages.ts';
import { majorityOf, ProposerCore } from './paxos.ts';

export const changeInProgressError = 'ERR another change is in progress';

export interface LayoutProposerOptions {
  readonly self: PeerId;
  /** All voting members, including this node. */
  readonly acceptors: readonly PeerId[];
  /** Returns the decision for this layout version, if this node knows it. */
  decision(): Proposal | 'another' | 'forgotten' | undefined;
  /** The highest round that this node has promised. */
  promisedRound(): number;
  /** Casts this node's own vote. Resolves once it is persisted. */
  vote(request: BallotRequest): MaybePromise<BallotReply>;
  onPeerAhead(peer: PeerId): void;
  onPeerBehind(peer: PeerId): void;
}

/** The replies received in one ballot. */
interface Tally {
  /** Acceptors that replied, whether or not they agreed. */
  readonly reachable: Set<PeerId>;
  /** Acceptors that returned an error, with its text. */
  readonly refused: Map<PeerId, string>;
  hasOutdatedAcceptor: boolean;
}

export const ballotTimeoutMs = 1000;
const giveUpMs = 10_000;
const minBackoffMs = 20;
const maxBackoffMs = 1000;

export class LayoutProposer {
  readonly #transport: Transport;
  readonly #system: System;
  readonly #proposal: Proposal;
  readonly #options: LayoutProposerOptions;
  #roundSeen = 0;
  /** True once any member may have accepted the proposal. */
  #mayBeAccepted = false;
  #isStopped = false;
  #backoff: { readonly elapsed: Deferred<void>; readonly timer: Timer } | undefined;

  constructor(
    transport: Transport,
    system: System,
    proposal: Proposal,
    options: LayoutProposerOptions,
  ) {
    this.#transport = transport;
    this.#system = system;
    this.#proposal = proposal;
    this.#options = options;
  }

  /**
   * Resolves with the proposal chosen for this version, which may be another member's. Rejects with
   * a `RedisError`.
   */
  async run(): Promise<Proposal> {
    const { clock } = this.#system;
    const untilMs = clock.monotonicMs() + giveUpMs;
    for (let ballots = 1; ; ballots += 1) {
      const decision = this.#options.decision();
      if (decision === 'another') throw new RedisError(changeInProgressError);
      if (decision === 'forgotten') throw this.#refusal(changeInProgressError);
      if (decision !== undefined) return decision;
      const tally: Tally = { reachable: new Set(), refused: new Map(), hasOutdatedAcceptor: false };
      const chosen = await this.#ballot(tally);
      if (chosen !== undefined) return chosen;
      const mayAgree = tally.reachable.size - tally.refused.size;
      const isHopeless = mayAgree < this.#majority || tally.refused.has(this.#options.self);
      const shouldGiveUp = clock.monotonicMs() >= untilMs || (isHopeless && !this.#mayBeAccepted);
      if (shouldGiveUp || this.#isStopped) throw this.#failure(tally);
      await this.#backOff(ballots);
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.#backoff?.timer.cancel();
    this.#backoff?.elapsed.resolve();
  }

  get #majority(): number {
    return majorityOf(this.#options.acceptors.length);
  }

  async #ballot(tally: Tally): Promise<Proposal | undefined> {
    const { self, acceptors } = this.#options;
    const { version } = this.#proposal.layout;
    const round = Math.max(this.#roundSeen, this.#options.promisedRound()) + 1;
    const core = new ProposerCore(acceptors.length, { round, node: self }, this.#proposal);
    const { ballot } = core;
    const others = acceptors.filter((id) => id !== self);
    const prepare = { kind: 'prepare', version, ballot } as const;
    if (!(await this.#runPhase([self], core, prepare, tally))) return undefined;
    await this.#runPhase(others, core, prepare, tally);
    if (!core.isAccepting) return undefined;
    this.#mayBeAccepted ||= core.value.id.equals(this.#proposal.id);
    const vote = { ballot, value: core.value };
    await this.#runPhase(acceptors, core, { kind: 'accept', version, vote }, tally);
    return core.isChosen ? core.value : undefined;
  }

  /**
   * Sends the request and resolves once a majority agrees or all have replied. The result is true
   * if every reply so far was yes.
   */
  #runPhase(
    acceptors: readonly PeerId[],
    core: ProposerCore<Proposal>,
    request: BallotRequest,
    tally: Tally,
  ): Deferred<boolean> {
    const { phase } = core;
    const done = new Deferred<boolean>();
    const body = encodeBallotRequest(request);
    let pending = acceptors.length;
    let isUnanimous = true;
    const onReply = (acceptor: PeerId, reply: BallotReply | undefined): void => {
      pending -= 1;
      if (core.phase === phase) {
        if (reply?.kind !== 'yes') core.refused(acceptor);
        else if (phase === 'preparing') core.promised(acceptor, reply.accepted);
        else core.accepted(acceptor);
      }
      isUnanimous &&= reply?.kind === 'yes';
      const hasMajority = core.phase !== phase && core.phase !== 'failed';
      if (hasMajority || pending === 0) done.resolve(isUnanimous);
    };
    for (const acceptor of acceptors) {
      runWithCallbacks(
        () => this.#request(acceptor, request, body),
        (reply) => onReply(acceptor, this.#recordReply(acceptor, reply, tally)),
        (error) => onReply(acceptor, this.#recordError(acceptor, error, tally)),
      );
    }
    if (pending === 0) done.resolve(isUnanimous);
    return done;
  }

  #request(acceptor: PeerId, request: BallotRequest, body: Buffer): MaybePromise<BallotReply> {
    if (acceptor === this.#options.self) return this.#options.vote(request);
    return this.#transport
      .call(acceptor, peerKinds.layoutBallot, body, ballotTimeoutMs)
      .then(decodeBallotReply);
  }

  #recordReply(acceptor: PeerId, reply: BallotReply, tally: Tally): BallotReply {
    tally.reachable.add(acceptor);
    if (reply.kind === 'no') this.#roundSeen = Math.max(this.#roundSeen, reply.round);
    else if (reply.kind === 'newer') this.#options.onPeerAhead(acceptor);
    else if (reply.kind === 'older') this.#recordOutdated(acceptor, tally);
    return reply;
  }

  #recordError(acceptor: PeerId, error: unknown, tally: Tally): undefined {
    if (error instanceof PeerError && error.code !== 'refused') return;
    tally.reachable.add(acceptor);
    const text = errorText(error);
    // The acceptor's layout may predate this node joining the ring.
    if (decodeErrorCode(text) === 'not-member') this.#recordOutdated(acceptor, tally);
    else tally.refused.set(acceptor, text);
  }

  #recordOutdated(acceptor: PeerId, tally: Tally): void {
    tally.hasOutdatedAcceptor = true;
    this.#options.onPeerBehind(acceptor);
  }

  #backOff(ballots: number): Deferred<void> {
    assert(this.#backoff === undefined, 'ballots must not overlap');
    const { timers, random } = this.#system;
    const elapsed = new Deferred<void>();
    const rangeMs = Math.min(maxBackoffMs, minBackoffMs * 2 ** ballots);
    const timer = timers.after(minBackoffMs + random.below(rangeMs), () => elapsed.resolve());
    this.#backoff = { elapsed, timer };
    return elapsed.then(() => {
      this.#backoff = undefined;
    });
  }

  #failure({ reachable, refused, hasOutdatedAcceptor }: Tally): RedisError {
    const need = `need ${this.#majority} of ${this.#options.acceptors.length} members to agree`;
    const [refusal] = refused.values();
    const reason =
      reachable.size < this.#majority
        ? `CLUSTERDOWN ${need}, ${reachable.size} reachable`
        : hasOutdatedAcceptor
          ? `CLUSTERDOWN ${need}, but some do not have the current layout yet`
          : (refusal ?? changeInProgressError);
    return this.#refusal(reason);
  }

  #refusal(reason: string): RedisError {
    if (!this.#mayBeAccepted) return new RedisError(reason);
    return new RedisError(
      `UNCERTAIN the change may have been applied or may still be applied: ${reason}`,
    );
  }
}

/** Formats an error the way the transport reports a peer's error. */
function errorText(error: unknown): string {
  if (error instanceof StoreError) return `STORE ${error.code}`;
  return error instanceof Error ? error.message : String(error);
}
