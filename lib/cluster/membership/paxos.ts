/**
 * Single-decree Paxos (Lamport, "Paxos Made Simple"), which agrees on one value despite lost
 * messages and crashes. The value is the next ring layout, with one instance per layout version
 * (rule: layout consensus).
 *
 *   prepare b    the acceptor promises to ignore ballots below b and returns its last vote
 *   accept b, v  the acceptor votes for v unless it has promised a higher ballot
 *   chosen       a majority accepted v in one ballot, so no other value can be chosen
 *
 * A proposer that learns of earlier votes must propose the value with the highest ballot. Any two
 * majorities intersect, so a proposer that reaches a majority after v was chosen learns of v.
 *
 * Invariants: an acceptor persists its state before replying, and a ballot is never reused, either
 * by another proposer or after a crash.
 */
import { assert } from '../../base/assert.ts';

/** A Paxos ballot number, ordered by round and then by node ID. */
export interface Ballot {
  readonly round: number;
  /** The proposer's node ID, as 40 hex digits. */
  readonly node: string;
}

export interface Vote<T> {
  readonly ballot: Ballot;
  readonly value: T;
}

export interface Acceptor<T> {
  readonly promised: Ballot;
  readonly accepted: Vote<T> | undefined;
}

/** Sorts below every real ballot. */
export const noBallot: Ballot = { round: 0, node: '0'.repeat(40) };
export const freshAcceptor: Acceptor<never> = { promised: noBallot, accepted: undefined };

export function isHigherBallot(a: Ballot, b: Ballot): boolean {
  return a.round === b.round ? a.node > b.node : a.round > b.round;
}

/**
 * Handles a prepare request. Returns the new state, or undefined if a higher ballot was promised.
 */
export function handlePrepare<T>(acceptor: Acceptor<T>, ballot: Ballot): Acceptor<T> | undefined {
  if (isHigherBallot(acceptor.promised, ballot)) return undefined;
  return { promised: ballot, accepted: acceptor.accepted };
}

/**
 * Handles an accept request. Returns the new state, or undefined if a higher ballot was promised.
 */
export function handleAccept<T>(acceptor: Acceptor<T>, vote: Vote<T>): Acceptor<T> | undefined {
  if (isHigherBallot(acceptor.promised, vote.ballot)) return undefined;
  return { promised: vote.ballot, accepted: vote };
}

export function majorityOf(acceptors: number): number {
  return Math.floor(acceptors / 2) + 1;
}

/** The proposer's state machine for one ballot. It counts the replies in each phase. */
export class ProposerCore<T> {
  readonly ballot: Ballot;
  readonly #acceptors: number;
  readonly #yes = new Set<string>();
  readonly #no = new Set<string>();
  #phase: 'preparing' | 'accepting' | 'chosen' | 'failed' = 'preparing';
  #value: T;
  /** The highest ballot in which any responding acceptor has already voted. */
  #highestAccepted: Ballot = noBallot;

  constructor(acceptors: number, ballot: Ballot, proposed: T) {
    assert(isHigherBallot(ballot, noBallot), 'a ballot must be higher than noBallot');
    this.ballot = ballot;
    this.#acceptors = acceptors;
    this.#value = proposed;
  }

  get phase(): 'preparing' | 'accepting' | 'chosen' | 'failed' {
    return this.#phase;
  }

  get isAccepting(): boolean {
    return this.#phase === 'accepting';
  }

  get isChosen(): boolean {
    return this.#phase === 'chosen';
  }

  /** The proposed value; final once a majority has promised. */
  get value(): T {
    return this.#value;
  }

  promised(acceptor: string, accepted: Vote<T> | undefined): void {
    if (this.#phase !== 'preparing') return;
    if (accepted !== undefined && isHigherBallot(accepted.ballot, this.#highestAccepted)) {
      this.#highestAccepted = accepted.ballot;
      this.#value = accepted.value;
    }
    this.#count(acceptor, this.#yes);
  }

  accepted(acceptor: string): void {
    if (this.#phase === 'accepting') this.#count(acceptor, this.#yes);
  }

  /** Records that an acceptor rejected the current request or did not reply. */
  refused(acceptor: string): void {
    if (this.#phase === 'preparing' || this.#phase === 'accepting') {
      this.#count(acceptor, this.#no);
    }
  }

  #count(acceptor: string, side: Set<string>): void {
    side.add(acceptor);
    const majority = majorityOf(this.#acceptors);
    if (this.#yes.size >= majority) {
      this.#phase = this.#phase === 'preparing' ? 'accepting' : 'chosen';
      this.#yes.clear();
      this.#no.clear();
    } else if (this.#acceptors - this.#no.size < majority) this.#phase = 'failed';
  }
}
