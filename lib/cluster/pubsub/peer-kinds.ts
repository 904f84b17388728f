/**
 * Pub/sub message types. The numbers are part of the wire format: append only. Types below 60
 * belong to other modules.
 */
export const pubsubKinds = {
  /** Reports the sender's subscriber count for each listed channel. */
  subscriptions: 60,
  /** Delivers published messages to the receiver's subscribers. */
  publish: 61,
} as const;
