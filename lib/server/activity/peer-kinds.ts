/** Requests for a member's activity. The numbers are part of the wire format: append only. */
export const activityKinds = {
  /** Returns the member's request counters and latency histogram. */
  traffic: 111,
  /** Returns the newest entries of the member's slow log. */
  slowLog: 112,
} as const;
