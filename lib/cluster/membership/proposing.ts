/**
 * The Paxos proposer. It runs ballots (`ballot-core.ts`) until one succeeds, another node reaches a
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
import { Deferred, type MaybePromise, runWithCallbacks } from '../../base/later.ts';
import type { System, Timer } from '../../base/runtime/ports.ts';
import { PeerError, type PeerId, type Transport } from '../transport/transport.ts';
import { majorityOf, ProposerCore } from './ballot-core.ts';
import {
  type BallotAnswer,
  type BallotRequest,
  decodeAnswer,
  encodeRequest,
  type Proposal,
} from './ballot-messages.ts';
import { membershipKinds } from './peer-kinds.ts';

export const changeInProgress = 'ERR another change is in progress';

export interface ProposingOptions {
  readonly self: PeerId;
  /** All voting members, including this node. */
  readonly acceptors: readonly PeerId[];
  /** Returns the decision for this layout version, if this node knows it. */
  decision(): Proposal | 'another' | 'forgotten' | undefined;
  /** The highest round that this node has promised. */
  promisedRound(): number;
  /** Casts this node's own vote. Resolves once it is persisted. */
  vote(request: BallotRequest): MaybePromise<BallotAnswer>;
  behind(peer: PeerId): void;
  ahead(peer: PeerId): void;
}

/** The replies received in one ballot. */
interface Tally {
  /** Acceptors that replied, whether or not they agreed. */
  readonly reachable: Set<PeerId>;
  /** Acceptors that returned an error, with its text. */
  readonly refused: Map<PeerId, string>;
  isOneOlder: boolean;
}

export const answerTimeoutMs = 1000;
const giveUpMs = 10_000;
const pauseMinMs = 20;
const pauseMaxMs = 1000;

export class Proposing {
  readonly #transport: Transport;
  readonly #system: System;
  readonly #wanted: Proposal;
  readonly #options: ProposingOptions;
  #roundSeen = 0;
  /** True once any member may have accepted the proposal. */
  #isSaid = false;
  #isStopped = false;
  #pause: { readonly over: Deferred<void>; readonly timer: Timer } | undefined;

  constructor(transport: Transport, system: System, wanted: Proposal, options: ProposingOptions) {
    this.#transport = transport;
    this.#system = system;
    this.#wanted = wanted;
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
      const heard = this.#options.decision();
      if (heard === 'another') throw new RedisError(changeInProgress);
      if (heard === 'forgotten') throw this.#refusal(changeInProgress);
      if (heard !== undefined) return heard;
      const tally: Tally = { reachable: new Set(), refused: new Map(), isOneOlder: false };
      const chosen = await this.#ballot(tally);
      if (chosen !== undefined) return chosen;
      const mayAgree = tally.reachable.size - tally.refused.size;
      const isHopeless = mayAgree < this.#majority || tally.refused.has(this.#options.self);
      const isOver = clock.monotonicMs() >= untilMs || (isHopeless && !this.#isSaid);
      if (isOver || this.#isStopped) throw this.#failure(tally);
      await this.#rest(ballots);
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.#pause?.timer.cancel();
    this.#pause?.over.resolve();
  }

  get #majority(): number {
    return majorityOf(this.#options.acceptors.length);
  }

  async #ballot(tally: Tally): Promise<Proposal | undefined> {
    const { self, acceptors } = this.#options;
    const { version } = this.#wanted.layout;
    const round = Math.max(this.#roundSeen, this.#options.promisedRound()) + 1;
    const core = new ProposerCore(acceptors.length, { round, node: self }, this.#wanted);
    const { ballot } = core;
    const others = acceptors.filter((id) => id !== self);
    const prepare = { kind: 'prepare', version, ballot } as const;
    if (!(await this.#ask([self], core, prepare, tally))) return undefined;
    await this.#ask(others, core, prepare, tally);
    if (!core.isAccepting) return undefined;
    this.#isSaid ||= core.value.id.equals(this.#wanted.id);
    const vote = { ballot, value: core.value };
    await this.#ask(acceptors, core, { kind: 'accept', version, vote }, tally);
    return core.isChosen ? core.value : undefined;
  }

  /**
   * Sends the request and resolves once a majority agrees or all have replied. The result is true
   * if every reply so far was yes.
   */
  #ask(
    acceptors: readonly PeerId[],
    core: ProposerCore<Proposal>,
    request: BallotRequest,
    tally: Tally,
  ): Deferred<boolean> {
    const { phase } = core;
    const done = new Deferred<boolean>();
    const body = encodeRequest(request);
    let left = acceptors.length;
    let isUnanimous = true;
    const hear = (acceptor: PeerId, answer: BallotAnswer | undefined): void => {
      left -= 1;
      if (core.phase === phase) {
        if (answer?.kind !== 'yes') core.refused(acceptor);
        else if (phase === 'preparing') core.promised(acceptor, answer.accepted);
        else core.accepted(acceptor);
      }
      isUnanimous &&= answer?.kind === 'yes';
      const hasMajority = core.phase !== phase && core.phase !== 'failed';
      if (hasMajority || left === 0) done.resolve(isUnanimous);
    };
    for (const acceptor of acceptors) {
      runWithCallbacks(
        () => this.#request(acceptor, request, body),
        (answer) => hear(acceptor, this.#note(acceptor, answer, tally)),
        (error) => hear(acceptor, this.#noteError(acceptor, error, tally)),
      );
    }
    if (left === 0) done.resolve(isUnanimous);
    return done;
  }

  #request(acceptor: PeerId, request: BallotRequest, body: Buffer): MaybePromise<BallotAnswer> {
    if (acceptor === this.#options.self) return this.#options.vote(request);
    return this.#transport
      .call(acceptor, membershipKinds.ballot, body, answerTimeoutMs)
      .then(decodeAnswer);
  }

  #note(acceptor: PeerId, answer: BallotAnswer, tally: Tally): BallotAnswer {
    tally.reachable.add(acceptor);
    if (answer.kind === 'no') this.#roundSeen = Math.max(this.#roundSeen, answer.round);
    else if (answer.kind === 'newer') this.#options.behind(acceptor);
    else if (answer.kind === 'older') this.#noteOlder(acceptor, tally);
    return answer;
  }

  #noteError(acceptor: PeerId, error: unknown, tally: Tally): undefined {
    if (error instanceof PeerError && error.code !== 'refused') return;
    tally.reachable.add(acceptor);
    const text = textOf(error);
    // The acceptor's layout may predate this node joining the ring.
    if (decodeErrorCode(text) === 'not-member') this.#noteOlder(acceptor, tally);
    else tally.refused.set(acceptor, text);
  }

  #noteOlder(acceptor: PeerId, tally: Tally): void {
    tally.isOneOlder = true;
    this.#options.ahead(acceptor);
  }

  #rest(ballots: number): Deferred<void> {
    assert(this.#pause === undefined, 'ballots must not overlap');
    const { timers, random } = this.#system;
    const over = new Deferred<void>();
    const rangeMs = Math.min(pauseMaxMs, pauseMinMs * 2 ** ballots);
    const timer = timers.after(pauseMinMs + random.below(rangeMs), () => over.resolve());
    this.#pause = { over, timer };
    return over.then(() => {
      this.#pause = undefined;
    });
  }

  #failure({ reachable, refused, isOneOlder }: Tally): RedisError {
    const need = `need ${this.#majority} of ${this.#options.acceptors.length} members to agree`;
    const [refusal] = refused.values();
    const reason =
      reachable.size < this.#majority
        ? `CLUSTERDOWN ${need}, ${reachable.size} reachable`
        : isOneOlder
          ? `CLUSTERDOWN ${need}, but some do not have the current layout yet`
          : (refusal ?? changeInProgress);
    return this.#refusal(reason);
  }

  #refusal(reason: string): RedisError {
    if (!this.#isSaid) return new RedisError(reason);
    return new RedisError(
      `UNCERTAIN the change may have been applied or may still be applied: ${reason}`,
    );
  }
}

/** Formats an error the way the transport reports a peer's error. */
function textOf(error: unknown): string {
  if (error instanceof StoreError) return `STORE ${error.code}`;
  return error instanceof Error ? error.message : String(error);
}
