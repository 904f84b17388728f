/**
 * Chooses the member that Sentinel clients are sent to (rule: sentinel master). Every node accepts
 * writes, so a disagreement costs only reconnections, and no consensus is needed: any node may
 * nominate a master, and the nomination with the highest epoch wins.
 */

export interface Nomination {
  /** 0 until a master has been nominated. */
  readonly epoch: number;
  readonly masterId: string;
}

/** What one node reports about itself. */
export interface Vote extends Nomination {
  /** The node can serve clients. */
  readonly isEligible: boolean;
  /** The node reaches the master directly, and the master is eligible. */
  readonly seesMaster: boolean;
}

/** The latest votes of this node and of the peers that it reaches, by node ID. */
export type Votes = ReadonlyMap<string, Vote>;

export const noNomination: Nomination = { epoch: 0, masterId: '0'.repeat(40) };

export function newerNomination(a: Nomination, b: Nomination): Nomination {
  const isNewer = b.epoch > a.epoch || (b.epoch === a.epoch && b.masterId < a.masterId);
  return isNewer ? { epoch: b.epoch, masterId: b.masterId } : a;
}

/**
 * True if the master can serve clients. A peer's word is enough, or two nodes with a broken link
 * between them would keep replacing each other.
 */
export function isMasterAvailable({ epoch, masterId }: Nomination, votes: Votes): boolean {
  const master = votes.get(masterId);
  // A vote from an earlier epoch may predate the master's becoming eligible.
  if (master !== undefined && (master.isEligible || master.epoch >= epoch))
    return master.isEligible;
  return [...votes.values()].some((vote) => vote.seesMaster && vote.masterId === masterId);
}

/** Nodes that nominate at the same time pick the same successor. Undefined if there is none. */
export function nominateSuccessor(current: Nomination, votes: Votes): Nomination | undefined {
  const [masterId] = [...votes]
    .filter(([id, { isEligible }]) => isEligible && id !== current.masterId)
    .map(([id]) => id)
    .sort();
  return masterId === undefined ? undefined : { epoch: current.epoch + 1, masterId };
}
