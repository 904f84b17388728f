/** Quorum rules, and what the winner of an election must do before it uses the slots. */

import { majorityOf } from '../../cluster/membership/paxos.ts';
import type { Claim, Proposal, Rank } from './acceptor-core.ts';
import { isSuperseded, outranks } from './acceptor-core.ts';
import type { ReportedProposal, Vote } from './ordered-messages.ts';

export type OwnerSets = readonly (readonly number[])[];

/** True if, in each set, a majority and at least `w` members satisfy `counts`. */
export function isQuorum(sets: OwnerSets, counts: (member: number) => boolean, w = 0): boolean {
  for (let set = 0; set < sets.length; set += 1) {
    const owners = sets[set] as readonly number[];
    let count = 0;
    for (let at = 0; at < owners.length; at += 1) if (counts(owners[at] as number)) count += 1;
    if (count < Math.max(majorityOf(owners.length), Math.min(w, owners.length))) return false;
  }
  return true;
}

export interface ElectionResult {
  /** Proposals that may have been chosen, and that a majority may not have applied. */
  readonly open: readonly ReportedProposal[];
  /**
   * True if the voters have accepted different ballots. One may then have answered before a proposal
   * was applied, and another after it was dropped, so their hashes and receipts must be read again.
   */
  readonly isMixed: boolean;
}

/**
 * See the rule "proposal recovery". A voter also reports ballots for slots that it does not own,
 * because it logs whole proposals. Those ballots supersede lower ones too, or two proposals that
 * only such voters hold would both be recovered.
 */
export function countVotes(
  slots: readonly number[],
  votes: ReadonlyMap<number, Vote>,
  owns: (member: number, slot: number) => boolean,
): ElectionResult {
  const highest = new Map<number, Rank>();
  const firstOfOwners = new Map<number, Rank>();
  let isMixed = false;
  for (const [member, vote] of votes) {
    for (let at = 0; at < slots.length; at += 1) {
      const slot = slots[at] as number;
      const accepted = vote.slots[at];
      if (accepted === undefined) continue;
      if (!outranks(highest.get(slot) ?? accepted, accepted)) highest.set(slot, accepted);
      if (!owns(member, slot)) continue;
      const first = firstOfOwners.get(slot) ?? accepted;
      firstOfOwners.set(slot, first);
      isMixed ||= outranks(accepted, first) || outranks(first, accepted);
    }
  }
  const open = new Map<number, ReportedProposal>();
  for (const { proposals } of votes.values()) {
    for (const reported of proposals) {
      const { proposal, isChosen } = reported;
      if (isSuperseded(proposal, (slot) => highest.get(slot))) continue;
      if (isChosen || !open.has(proposal.id)) open.set(proposal.id, reported);
    }
  }
  return { open: [...open.values()], isMixed };
}

/**
 * Gives open proposals the ballots of a claim that covers them all. Each keeps its own slots, so that
 * only a node that has won one of those slots, and so has seen the proposal, can supersede it.
 */
export function renewProposals(
  claim: Claim,
  open: readonly ReportedProposal[],
  newId: () => number,
): readonly Proposal[] {
  const ballotOf = new Map(claim.slots.map((slot, at) => [slot, claim.ballots[at] ?? 0]));
  return open.map(({ proposal }) => ({
    ...proposal,
    id: newId(),
    layout: claim.layout,
    ballots: proposal.slots.map((slot) => ballotOf.get(slot) ?? 0),
  }));
}

/** Takes the place of `renewProposals` while a member runs 0.3.0, which accepts only one at a time. */
export function mergeProposals(
  id: number,
  claim: Claim,
  open: readonly ReportedProposal[],
): Proposal {
  return {
    ...claim,
    id,
    hiddenSlots: [...new Set(open.flatMap(({ proposal }) => proposal.hiddenSlots))],
    payload: Buffer.concat(open.map(({ proposal }) => proposal.payload)),
  };
}
