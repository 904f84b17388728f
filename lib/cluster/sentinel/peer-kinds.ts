/** Message types of the Sentinel master election. */
export const sentinelKinds = {
  /** Exchanges two nodes' `SentinelStatus`. A node without a Sentinel port replies with no bytes. */
  status: 94,
} as const;
