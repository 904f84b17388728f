/**
 * Membership message types. The numbers are part of the wire format: append only, within 1..9 and
 * 90..99. Types 5 and 6 belong to `gossip/`.
 */
export const membershipKinds = {
  /** A liveness ping. The request and the reply have the same format. */
  ping: 1,
  /** Carries the sender's introduction. The reply is the receiver's. */
  introduce: 2,
  /** Offers a ring to a member, which replies once it has persisted the ring. */
  offer: 3,
  /** Sends a boot nonce. The reply is the sender's previous nonce, as the receiver remembers it. */
  recall: 4,
  /** A Paxos message for the next layout: prepare, accept or decided. */
  ballot: 7,
  /** Fetches the receiver's active layouts. */
  layouts: 8,
  /** Asks the receiver to admit a node to the ring. */
  join: 9,
  /** Exchanges addresses between nodes without a ring, and proposes a new ring. */
  discover: 90,
} as const;
