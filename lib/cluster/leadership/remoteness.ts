/**
 * Detects when this node has high latency to all other members while they are close to each other.
 * A write needs acknowledgements from several members, so another coordinator would then be faster
 * for every key, and no slower even for this node's own clients. Each ping reports the sender's
 * round-trip time to its nearest peer.
 */

/**
 * Multiples of the typical round-trip time at which this node becomes remote and stops being
 * remote.
 */
const remoteFactor = 5;
const nearFactor = 2.5;
/**
 * Lower bound for the typical round-trip time, so that small latencies never make a node remote.
 */
const nearMs = 10;

export class RemoteNodeDetector {
  /** Each member's round-trip time to its nearest peer, indexed by member number. */
  readonly #nearest: (number | undefined)[] = [];
  #isRemote = false;

  /** Records a member's report. `nearestMs` is undefined if the member has no measurement. */
  update(member: number, nearestMs: number | undefined): void {
    this.#nearest[member] = nearestMs;
  }

  /**
   * Returns true if this node is remote. Call it periodically with the round-trip time to the
   * nearest member.
   */
  check(nearestMs: number | undefined, others: readonly number[]): boolean {
    const typicalMs = this.#typicalLatency(others);
    const factor = this.#isRemote ? nearFactor : remoteFactor;
    this.#isRemote =
      nearestMs !== undefined &&
      typicalMs !== undefined &&
      nearestMs > factor * Math.max(typicalMs, nearMs);
    return this.#isRemote;
  }

  /**
   * Returns the median of the peers' reports, so that a second remote member has no effect. Never
   * uses the lowest report: a fast link is reported by both its ends, so a lone low value may be
   * stale data from a stalled node.
   */
  #typicalLatency(others: readonly number[]): number | undefined {
    const reports: number[] = [];
    for (const member of others) {
      const nearestMs = this.#nearest[member];
      if (nearestMs === undefined) return undefined;
      reports.push(nearestMs);
    }
    return reports.sort((a, b) => a - b)[Math.max(1, (reports.length - 1) >> 1)];
  }
}
