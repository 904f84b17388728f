/**
 * Computes how long a suspected member has to refute (Lifeguard: Dadgar, Phillips, Currey 2018).
 * With one accuser the timeout is long, because the accuser itself may be faulty. Independent
 * confirmations shorten it logarithmically, down to the time a refutation needs to spread:
 *
 *   min = 4 * max(1, log10 n) * probe period        max = 6 * min
 *   t   = max - (max - min) * log(c + 1) / log(k + 1)
 *
 * Here c is the number of accusers after the first, capped at k = 2. A ring that is too small to
 * supply k confirmations uses the minimum.
 */
const expectedConfirmations = 2;
/** The first accuser plus the confirmations. Further accusers do not shorten the timeout. */
export const maxAccusers = 1 + expectedConfirmations;

const minFactor = 4;
const maxFactor = 6;

/** `liveCount` is the number of members that are not down, including the suspect and this node. */
export function suspicionTimeoutMs(accusers: number, liveCount: number, periodMs: number): number {
  const minMs = minFactor * Math.max(1, Math.log10(liveCount)) * periodMs;
  if (liveCount - 2 < expectedConfirmations) return minMs;
  const maxMs = maxFactor * minMs;
  const confirmations = Math.min(accusers - 1, expectedConfirmations);
  const fraction = Math.log(confirmations + 1) / Math.log(expectedConfirmations + 1);
  return maxMs - (maxMs - minMs) * fraction;
}
