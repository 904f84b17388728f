/**
 * Whether this node is far from all other members, while those are near each other. A write needs
 * answers of several members, so one of the others can decide sooner on all keys, and clients of
 * this node wait no longer for it. Members say in their pings how far the nearest other one is.
 */

/** How many times as far as the others it is: it becomes remote, it is no more. */
const remoteFactor = 5;
const nearFactor = 2.5;
/** Within this distance no member is remote, and none is nearer than that to another. */
const nearMs = 10;

export class Remoteness {
  /** By the number of the member. */
  readonly #nearest: (number | undefined)[] = [];
  #isRemote = false;

  /** What a member says; undefined: it does not know, or is of an earlier version. */
  hear(member: number, nearestMs: number | undefined): void {
    this.#nearest[member] = nearestMs;
  }

  /** To be called all the time. `nearestMs`: the round trip to the nearest member. */
  look(nearestMs: number | undefined, others: readonly number[]): boolean {
    const usualMs = this.#usualOf(others);
    const factor = this.#isRemote ? nearFactor : remoteFactor;
    this.#isRemote =
      nearestMs !== undefined &&
      usualMs !== undefined &&
      nearestMs > factor * Math.max(usualMs, nearMs);
    return this.#isRemote;
  }

  /**
   * The median, so that a second remote member changes nothing. Never the lowest: it takes two to
   * be near, and one that stands still says what was true before.
   */
  #usualOf(others: readonly number[]): number | undefined {
    const all: number[] = [];
    for (const member of others) {
      const nearestMs = this.#nearest[member];
      if (nearestMs === undefined) return undefined;
      all.push(nearestMs);
    }
    return all.sort((a, b) => a - b)[Math.max(1, (all.length - 1) >> 1)];
  }
}
