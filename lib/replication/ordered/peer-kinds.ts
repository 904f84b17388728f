/** The message types of ordered commit. Part of the wire format: append only, within 85..89. */

export const orderedKinds = {
  /** A request to an acceptor (ordered-messages.ts). */
  consensus: 85,
  /** Asks whether the receiver hears another member (failover.ts). */
  hears: 86,
} as const;
