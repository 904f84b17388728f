/**
 * Leadership message types. They share a number range with the coordinator's
 * (common/peer-kinds.ts).
 */
export const successionKinds = {
  /**
   * The sender is acquiring leadership. The reply confirms that no writes are in flight at a
   * substitute coordinator.
   */
  takeOver: 24,
  /** The sender has stepped down as coordinator. */
  handOver: 25,
  /** The sender is shutting down. The reply confirms that no requests to it are outstanding. */
  farewell: 28,
  /**
   * The sender lost its link to a member. The reply confirms that the receiver has drained that
   * member's messages.
   */
  lost: 29,
} as const;
