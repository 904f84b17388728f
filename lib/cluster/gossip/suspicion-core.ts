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
const confirmersEnough = 2;
/** The first accuser plus the confirmations. Further accusers do not shorten the timeout. */
export const accusersMax = 1 + confirmersEnough;

const minFactor = 4;
const maxFactor = 6;

/** `liveCount` is the number of members that are not down, including the suspect and this node. */
export function suspicionMs(accusers: number, presentCount: number, periodMs: number): number {
  const minMs = minFactor * Math.max(1, Math.log10(presentCount)) * periodMs;
  if (presentCount - 2 < confirmersEnough) return minMs;
  const maxMs = maxFactor * minMs;
  const confirmers = Math.min(accusers - 1, confirmersEnough);
  const share = Math.log(confirmers + 1) / Math.log(confirmersEnough + 1);
  return maxMs - (maxMs - minMs) * share;
}
