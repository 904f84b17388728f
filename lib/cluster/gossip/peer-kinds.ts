/** Message kinds of gossip. Part of the wire format: `membership/` has the rest of 1..9. */
export const gossipKinds = {
  /** News of the members: a digest, rumours, and differences where digests differ. */
  gossip: 5,
  /** Asks a helper to probe a member that the sender cannot reach. */
  relay: 6,
} as const;

/**
 * How a member refuses a sender that is none. Other nodes, also those of earlier versions, compare
 * this text: it is part of the wire format.
 */
export const noMember = 'ERR you are no member of this ring';
