/**
 * Tracks the members that have announced long work, such as a large transaction or a slow script
 * (rule: announced work). Their silence is not a failure, and the requests that wait behind them do
 * not time out.
 */

/** Generous upper bounds for one uninterrupted step of a large transaction. */
const msPerItem = 0.05;
const bytesPerMs = 10_000;
/** Shorter work ends before a peer could mark this node down. */
export const minBusyMs = 250;
/** Limits both one announcement and the total delay of a timeout. */
export const maxBusyMs = 30_000;
/**
 * Timeouts stay postponed after a busy period, so that its writes can be synced and the queued requests
 * can run. This extension is half the length of the period, limited to this range.
 */
const minBacklogMs = 2000;
const maxBacklogMs = maxBusyMs / 2;
/** Several gaps are kept, because one synchronous task can outlast several announcements. */
const maxOwnGaps = 8;
/** Interval at which a postponed timeout is checked again. */
export const postponedPollMs = 100;

/** Returns the time to announce for this many records or commands and bytes, or 0 if it is short. */
export function estimateWorkMs(items: number, bytes = 0): number {
  const ms = items * msPerItem + bytes / bytesPerMs;
  return ms < minBusyMs ? 0 : Math.min(maxBusyMs, Math.ceil(ms));
}

/** All times are on this node's monotonic clock. */
export class BusyPeriods {
  /** Recent intervals that none of this node's announcements covered, oldest first. */
  readonly #ownGaps: { fromMs: number; readonly toMs: number }[] = [];
  #ownUntilMs = Number.NEGATIVE_INFINITY;
  /**
   * Start and end of the most recent period in which any member was busy. Announcements that are less
   * than `minBacklogMs` apart belong to the same period.
   */
  #anySinceMs = 0;
  #anyUntilMs = Number.NEGATIVE_INFINITY;
  #postponedUntilMs = Number.NEGATIVE_INFINITY;
  readonly #peerUntilMs = new Map<string, number>();

  /** Returns false if an earlier announcement already covers most of this one. */
  addOwn(nowMs: number, busyMs: number): boolean {
    if (nowMs + 0.9 * busyMs <= this.#ownUntilMs) return false;
    if (nowMs > this.#ownUntilMs) this.#addOwnGap(nowMs);
    this.#ownUntilMs = nowMs + busyMs;
    this.#postponeTimeouts(nowMs, this.#ownUntilMs);
    return true;
  }

  addPeer(peer: string, nowMs: number, busyMs: number): void {
    const untilMs = nowMs + Math.min(busyMs, maxBusyMs);
    this.#peerUntilMs.set(peer, untilMs);
    this.#postponeTimeouts(nowMs, untilMs);
  }

  /** Call when the link to the peer is lost, because its process may have died. */
  removePeer(peer: string): void {
    this.#peerUntilMs.delete(peer);
  }

  isBusy(peer: string, nowMs: number): boolean {
    return nowMs < this.#untilMsOf(peer);
  }

  /** Returns the longest part of the interval for which this node had announced no work. */
  unannouncedMs(fromMs: number, toMs: number): number {
    if (fromMs >= this.#ownUntilMs) return toMs - fromMs;
    let longestMs = Math.max(0, toMs - this.#ownUntilMs);
    for (const gap of this.#ownGaps)
      longestMs = Math.max(longestMs, gap.toMs - Math.max(gap.fromMs, fromMs));
    return longestMs;
  }

  /** Returns the part of a gap in the peer's traffic that neither side had announced. */
  unannouncedGapMs(peer: string, fromMs: number, toMs: number): number {
    return Math.min(this.unannouncedMs(fromMs, toMs), Math.max(0, toMs - this.#untilMsOf(peer)));
  }

  /** Returns the time up to which deadlines have passed. It lags behind while any member is busy. */
  cutoffMs(nowMs: number): number {
    return nowMs < this.#postponedUntilMs ? nowMs - maxBusyMs : nowMs;
  }

  #postponeTimeouts(nowMs: number, busyUntilMs: number): void {
    if (nowMs >= this.#anyUntilMs + minBacklogMs) this.#anySinceMs = nowMs;
    this.#anyUntilMs = Math.max(this.#anyUntilMs, busyUntilMs);
    const workMs = this.#anyUntilMs - this.#anySinceMs;
    const backlogMs = Math.min(Math.max(workMs / 2, minBacklogMs), maxBacklogMs);
    this.#postponedUntilMs = Math.max(this.#postponedUntilMs, this.#anyUntilMs + backlogMs);
  }

  #addOwnGap(toMs: number): void {
    this.#ownGaps.push({ fromMs: this.#ownUntilMs, toMs });
    if (this.#ownGaps.length > maxOwnGaps) this.#ownGaps.shift();
    // All time before the oldest remembered gap counts as unannounced.
    const [oldest] = this.#ownGaps;
    if (oldest !== undefined) oldest.fromMs = Number.NEGATIVE_INFINITY;
  }

  #untilMsOf(peer: string): number {
    return this.#peerUntilMs.get(peer) ?? Number.NEGATIVE_INFINITY;
  }
}
