/** Quorum rules, and what the winner of an election must do before it uses the slots. */

import { majorityOf } from '../../cluster/membership/paxos.ts';
import type { Claim, Proposal, Rank } from './acceptor-core.ts';
import { isSuperseded, outranks } from './acceptor-core.ts';
import type { ReportedProposal, Vote } from './ordered-messages.ts';

export type OwnerSets = readonly (readonly number[])[];

/** True if, in each set, a majority and at least `w` members satisfy `counts`. */
export function isQuorum(sets: OwnerSets, counts: (member: number) => boolean, w = 0): boolean {
  return sets.every((owners) => {
    let count = 0;
    for (const owner of owners) if (counts(owner)) count += 1;
    return count >= Math.max(majorityOf(owners.length), Math.min(w, owners.length));
  });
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

/** See the rule "proposal recovery". `owns` tells which voters count for a slot. */
export function countVotes(
  slots: readonly number[],
  votes: ReadonlyMap<number, Vote>,
  owns: (member: number, slot: number) => boolean,
): ElectionResult {
  const highest = new Map<number, Rank>();
  let isMixed = false;
  for (const [member, vote] of votes) {
    for (const [at, slot] of slots.entries()) {
      const accepted = vote.slots[at];
      if (accepted === undefined || !owns(member, slot)) continue;
      const other = highest.get(slot) ?? accepted;
      isMixed ||= outranks(accepted, other) || outranks(other, accepted);
      if (!outranks(other, accepted)) highest.set(slot, accepted);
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

/** Open proposals are proposed again as one, because accepting the first would supersede the rest. */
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
