/**
 * Agrees on the next ring layout with Paxos, so that operators on two sides of a network partition
 * cannot create conflicting layouts (rule: layout consensus). A majority of the members of version
 * v chooses version v+1. Client requests never wait for this.
 *
 * Promises and votes are persisted before the reply and kept after the decision, so a member that
 * loses the decision cannot vote against it. A member that has accepted a proposal and sees no
 * decision completes the ballot itself, so a crashed proposer leaves nothing undecided.
 */

import { assert } from '../../base/assert.ts';
import { peerErrorTexts } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen, Deferred, type MaybePromise, noop } from '../../base/maybe-promise.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import { encodeLayout, type Layout } from '../../model/ring/layout.ts';
import type { Store } from '../../storage/engine/store.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import type { PeerId, Transport } from '../transport/transport.ts';
import {
  type BallotReply,
  type BallotRequest,
  type BallotState,
  decodeBallotRequest,
  decodeBallotState,
  encodeBallotReply,
  encodeBallotRequest,
  encodeBallotState,
  type Proposal,
} from './ballot-messages.ts';
import { readMirrored, sealMirrored, writeSynced } from './mirrored-rows.ts';
import { type Acceptor, freshAcceptor, handleAccept, handlePrepare } from './paxos.ts';
import { ballotTimeoutMs, changeInProgressError, LayoutProposer } from './proposer.ts';
import { ballotRow } from './ring-rows.ts';

export interface LayoutConsensusOptions {
  readonly self: PeerId;
  /** Returns the newest layout. `busy` is true while a layout change is in progress. */
  current(): { readonly layout: Layout; readonly busy: boolean };
  /**
   * Called when a proposal is chosen as the next layout. Resolves once it is persisted. Must be
   * idempotent.
   */
  onDecided(proposal: Proposal): MaybePromise<void>;
  /** Called when a peer has a newer layout than this node. */
  onPeerAhead(peer: PeerId): void;
  /** Called when a peer lacks this node's newest layout. */
  onPeerBehind(peer: PeerId): void;
}

const finishAfterMs = 5000;
/** Jitter, so that the acceptors of an undecided proposal do not all try to complete it at once. */
const finishJitterMs = 2000;

export class LayoutConsensus {
  readonly #store: Store;
  readonly #transport: Transport;
  readonly #system: System;
  readonly #options: LayoutConsensusOptions;
  /** This node's acceptor state, which is either on disk or being written. */
  #state: BallotState = { version: 0, ...freshAcceptor };
  #decided: Proposal | undefined;
  #proposer: LayoutProposer | undefined;
  #finishTimer: Timer | undefined;
  #isRunning = false;

  constructor(store: Store, transport: Transport, system: System, options: LayoutConsensusOptions) {
    this.#store = store;
    this.#transport = transport;
    this.#system = system;
    this.#options = options;
  }

  /**
   * Loads the acceptor state. Call it before `start`. Throws an `IdentityError` if the state is
   * unreadable.
   */
  async restore(): Promise<void> {
    const state = await readMirrored(this.#store, ballotRow, decodeBallotState, this.#system);
    if (state !== undefined) this.#state = state;
  }

  start(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#transport.handle(peerKinds.layoutBallot, ({ from, body }) =>
      this.#handleRequest(from, body),
    );
    this.#scheduleCompletion();
  }

  stop(): void {
    this.#isRunning = false;
    this.#finishTimer?.cancel();
    this.#proposer?.stop();
  }

  /**
   * Proposes the next layout. Resolves with the chosen proposal once this node has adopted it;
   * compare its ID, because another member's may have won. Rejects with CLUSTERDOWN or ERR if
   * nothing changed, or with UNCERTAIN if the proposal may still be chosen.
   */
  propose(proposal: Proposal): Deferred<Proposal> {
    const outcome = new Deferred<Proposal>();
    const { layout, busy } = this.#options.current();
    const isStale = proposal.layout.version !== layout.version + 1;
    if (busy || isStale || this.#proposer !== undefined || !this.#isRunning) {
      outcome.reject(new RedisError(changeInProgressError));
    } else if (!layout.members.includes(this.#options.self)) {
      outcome.reject(new RedisError('ERR this node is not a member of the ring'));
    } else {
      outcome.resolveWith(() => this.#agree(proposal, layout.members));
    }
    return outcome;
  }

  async #agree(proposed: Proposal, acceptors: readonly PeerId[]): Promise<Proposal> {
    const { self } = this.#options;
    const proposer = new LayoutProposer(this.#transport, this.#system, proposed, {
      self,
      acceptors,
      decision: () => this.#decisionOf(proposed),
      promisedRound: () => this.#acceptorOf(proposed.layout.version).promised.round,
      vote: (request) => this.#vote(self, request),
      onPeerAhead: (peer) => this.#options.onPeerAhead(peer),
      onPeerBehind: (peer) => this.#options.onPeerBehind(peer),
    });
    this.#proposer = proposer;
    try {
      const decided = await proposer.run();
      this.#broadcastDecision(decided, acceptors);
      await this.#adopt(decided);
      return decided;
    } finally {
      this.#proposer = undefined;
    }
  }

  /**
   * Broadcasts the decision, best effort. A member that misses it learns of the new layout from
   * pings.
   */
  #broadcastDecision(decided: Proposal, before: readonly PeerId[]): void {
    const { version, members } = decided.layout;
    const body = encodeBallotRequest({ kind: 'decided', version, proposal: decided });
    for (const peer of new Set([...before, ...members])) {
      if (peer === this.#options.self) continue;
      this.#transport.call(peer, peerKinds.layoutBallot, body, ballotTimeoutMs).listen(noop, noop);
    }
  }

  #handleRequest(from: PeerId, body: Buffer): MaybePromise<Buffer> {
    const { layout } = this.#options.current();
    if (!layout.members.includes(from)) throw new RedisError(peerErrorTexts.notMember);
    if (!this.#isRunning) throw new RedisError('ERR this node is not voting on layout changes');
    const request = decodeBallotRequest(body);
    if (request.kind !== 'decided') return andThen(this.#vote(from, request), encodeBallotReply);
    if (request.version > layout.version + 1) this.#options.onPeerAhead(from);
    return andThen(this.#adopt(request.proposal), () =>
      encodeBallotReply({ kind: 'yes', accepted: undefined }),
    );
  }

  /**
   * Adopts the decision only if it is for the next version. An older one is already adopted, and a
   * newer one needs the intervening layouts first.
   */
  #adopt(decided: Proposal): MaybePromise<void> {
    if (decided.layout.version !== this.#options.current().layout.version + 1) return undefined;
    this.#decided = decided;
    return this.#options.onDecided(decided);
  }

  /** Handles a prepare or accept request in the acceptor role. */
  #vote(from: PeerId, request: BallotRequest): MaybePromise<BallotReply> {
    const { version } = request;
    const { layout, busy } = this.#options.current();
    if (version > layout.version + 1) {
      this.#options.onPeerAhead(from);
      return { kind: 'older' };
    }
    if (version <= layout.version || version < this.#state.version) {
      if (version <= layout.version) this.#options.onPeerBehind(from);
      return { kind: 'newer' };
    }
    if (busy) throw new RedisError(changeInProgressError);
    return this.#persistVote(request);
  }

  #persistVote(request: BallotRequest): MaybePromise<BallotReply> {
    assert(request.kind !== 'decided', 'a decision must not be voted on');
    const { version } = request;
    const acceptor = this.#acceptorOf(version);
    const isPrepare = request.kind === 'prepare';
    const next = isPrepare
      ? handlePrepare(acceptor, request.ballot)
      : handleAccept(acceptor, request.vote);
    if (next === undefined) return { kind: 'no', round: acceptor.promised.round };
    this.#state = { version, ...next };
    if (!isPrepare) this.#scheduleCompletion();
    const accepted = isPrepare ? acceptor.accepted : undefined;
    const rows = sealMirrored(ballotRow, encodeBallotState(this.#state), this.#system);
    return writeSynced(this.#store, rows).then(() => ({ kind: 'yes', accepted }));
  }

  #acceptorOf(version: number): Acceptor<Proposal> {
    return this.#state.version === version ? this.#state : freshAcceptor;
  }

  /**
   * Returns the decision for the proposal's version, if known. 'another' means that a different
   * layout won, and 'forgotten' that this node has moved on to a later version.
   */
  #decisionOf(proposed: Proposal): Proposal | 'another' | 'forgotten' | undefined {
    const { version } = proposed.layout;
    if (this.#decided?.layout.version === version) return this.#decided;
    const { layout } = this.#options.current();
    if (layout.version < version) return undefined;
    if (layout.version > version) return 'forgotten';
    return encodeLayout(layout).equals(encodeLayout(proposed.layout)) ? proposed : 'another';
  }

  /** Returns the proposal that this node has accepted but that is still undecided, if any. */
  #undecidedProposal(): Proposal | undefined {
    const { version, accepted } = this.#state;
    const isOpen = version === this.#options.current().layout.version + 1;
    return isOpen ? accepted?.value : undefined;
  }

  #scheduleCompletion(): void {
    if (
      !this.#isRunning ||
      this.#finishTimer !== undefined ||
      this.#undecidedProposal() === undefined
    )
      return;
    const { timers, random, log } = this.#system;
    this.#finishTimer = timers.after(finishAfterMs + random.below(finishJitterMs), () => {
      this.#finishTimer = undefined;
      const open = this.#undecidedProposal();
      if (open === undefined) return;
      log.notice('completing an interrupted layout change', { version: open.layout.version });
      const again = (): void => this.#scheduleCompletion();
      this.propose(open).listen(again, again);
    });
  }
}
