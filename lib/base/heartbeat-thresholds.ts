/**
 * Size thresholds at which a synchronous loop must send heartbeats, so that peers do not mark this
 * node as down. Shorter loops finish before peers could notice.
 */

/** The threshold as a number of elements, records or reply items. */
export const heartbeatMinItems = 1000;
