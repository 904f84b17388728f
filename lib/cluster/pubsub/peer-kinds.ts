/**
 * Message kinds of publish and subscribe. Part of the wire format: append only. Other folders have
 * the kinds below 60.
 */
export const pubsubKinds = {
  /** So many of my clients want these channels. */
  subscriptions: 60,
  /** Push these messages to your subscribers. */
  publish: 61,
} as const;
