/** Timeouts and resource limits for peer links. */

/**
 * A connection attempt is abandoned and retried after this long, since its packets were probably
 * lost.
 */
export const connectTimeoutMs = 1000;
/** Time allowed for the whole handshake. */
export const handshakeTimeoutMs = 3000;
/** After the security settings change, a link that cannot be renewed in this time is closed. */
export const renewalTimeoutMs = 10_000;
/** How long a rejected connection stays open so that the other side can read the reason. */
export const refusalLingerMs = 1000;
/** Maximum number of unauthenticated inbound links. A further one closes the oldest. */
export const maxUnauthenticatedLinks = 1024;

/** Shortest gap in a peer's requests that may be a stall. */
export const minTrafficGapMs = 250;
/** A request whose age matters waits for a new clock token if the latest one is older than this. */
export const maxTokenAgeMs = 300;
/** Interval at which links are checked for inactivity. */
export const keepaliveIntervalMs = 500;
/** An outbound link is pinged once a request has had no response of any kind for this long. */
export const pingAfterMs = 2000;

/**
 * Returns how long an outbound link may be idle before it is pinged. That is longer than the failure
 * detector takes to ping every peer, but short enough to keep the link's clock token valid.
 */
export function maxIdleMs(links: number): number {
  return Math.min(Math.max(pingAfterMs, 200 * links), maxRequestAgeMs / 3);
}

/**
 * A link on which nothing responds for this long is assumed to be half-open and is closed, so that
 * its calls do not wait forever. A longer `peer-silence-ms` extends this timeout.
 */
export const minLinkTimeoutMs = 5000;

/** Requests that were sent longer ago than this are rejected (rule: maximum message age). */
export const maxRequestAgeMs = 60_000;
/**
 * Upper bound on how long a message can have effects after it was sent. A node that accepts it at
 * the maximum age may still send follow-up messages.
 */
export const maxMessageEffectMs: number = maxRequestAgeMs + 30_000;

/** Maximum size of a link's send buffer, beyond its largest message. Further calls are `overloaded`. */
export const maxUnsentBytes = 64 * 1024 * 1024;
export const maxPendingCalls = 20_000;
/** Maximum number of requests being handled per link. Further ones are rejected with BUSY. */
export const maxConcurrentRequests = 20_000;

/** Lazy messages are checked at the instants of the failure detector, which costs no extra wakeup. */
export const lazyTickMs = 25;
/** A lazy message waits this long at most for another one to share its frame. */
export const lazyDelayMs: number = 2 * lazyTickMs;
/** A frame of this size is worth sending by itself. */
export const maxLazyBytes = 64 * 1024;

/** Deadlines are rounded up to this granularity, so that one timer expires many calls. */
export const deadlineStepMs = 10;

/**
 * A link that breaks after being up for this long is redialled immediately. If that does not
 * succeed within the same time, the peer is unreachable.
 */
export const redialMs = 500;
export const minBackoffMs = 50;
export const maxBackoffMs = 1000;
/**
 * Within this time after a node starts listening, every peer that is trying to reach it has
 * dialled.
 */
export const maxDialDelayMs: number = 2 * maxBackoffMs;

/** Minimum interval between identical log messages about one host. */
export const peerLogIntervalMs = 600_000;
export const maxLoggedHosts = 1000;
