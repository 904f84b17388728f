/**
 * Gossip message types. The numbers are part of the wire format; `membership/` uses the rest of
 * 1..9.
 */
export const gossipKinds = {
  /** Carries a member table digest and rumours, or a step of a table sync. */
  gossip: 5,
  /** Asks the receiver to probe a member that the sender cannot reach. */
  relay: 6,
} as const;
