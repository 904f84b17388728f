/**
 * Leadership message types. They share a number range with the coordinator's
 * (common/peer-kinds.ts).
 */
export const leadershipKinds = {
  /**
   * The sender is acquiring leadership. The reply confirms that no writes are in flight at a
   * substitute coordinator.
   */
  acquire: 24,
  /** The sender has stepped down as coordinator. */
  stepDown: 25,
  /** The sender is shutting down. The reply confirms that no requests to it are outstanding. */
  shutdown: 28,
  /**
   * The sender lost its link to a member. The reply confirms that the receiver has drained that
   * member's messages.
   */
  peerLost: 29,
} as const;
