/**
 * Message kinds of membership. Part of the wire format: append only, 1..9 and 90..99; 5 and 6
 * belong to `gossip/`.
 */
export const membershipKinds = {
  /** A ping. Its body and that of the answer have the same form. */
  ping: 1,
  /** An introduction, answered with one. */
  who: 2,
  /** Offers a ring to a member; answered when it is on the member's disk. */
  offer: 3,
  /** Sends a boot nonce; the answer is the one that the receiver knew before it. */
  recall: 4,
  /** A ballot on the next layout: prepare or accept. */
  ballot: 7,
  /** Asks for the active layouts. */
  layouts: 8,
  /** Asks to admit a node. */
  join: 9,
  /** Exchanges addresses between nodes without a ring, and proposes a new ring. */
  discover: 90,
} as const;
