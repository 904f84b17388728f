/** The numbers are part of the wire format: append only. */
export const evictionKinds = {
  /** Reports the sender's memory pressure, and accesses to keys that the receiver owns. */
  usage: 113,
} as const;
