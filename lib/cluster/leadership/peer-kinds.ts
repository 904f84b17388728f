/** Message kinds of succession: part of the numbers of coordinators (common/peer-kinds.ts). */
export const successionKinds = {
  /** The sender coordinates from now on; the answer says that nothing is under way in its stead. */
  takeOver: 24,
  /** The sender does not coordinate any more. */
  handOver: 25,
  /** The sender is about to end; the answer says that nothing waits for an answer of it. */
  farewell: 28,
  /** The sender has lost a member; the answer says that nothing more can come from that one. */
  lost: 29,
} as const;
