/**
 * How long a suspected member has to refute (Lifeguard: Dadgar, Phillips, Currey 2018). With a
 * single accuser the time is long, because the accuser may be the one with a problem. Each further
 * node that finds the member silent itself shortens it, by the logarithm of their number, down to
 * the time a refutation needs to spread:
 *
 *   min = 4 * max(1, log10 n) * probe period        max = 6 * min
 *   t   = max - (max - min) * log(c + 1) / log(k + 1)
 *
 * c: accusers beside the first; k = 2 are enough, or fewer if the ring has fewer members to
 * confirm.
 */
const confirmersEnough = 2;
/** The first accuser and those that confirm; more make no difference. */
export const accusersMax = 1 + confirmersEnough;

const minFactor = 4;
const maxFactor = 6;

/** `presentCount`: members that are not down, the suspect and this node among them. */
export function suspicionMs(accusers: number, presentCount: number, periodMs: number): number {
  const minMs = minFactor * Math.max(1, Math.log10(presentCount)) * periodMs;
  if (presentCount - 2 < confirmersEnough) return minMs;
  const maxMs = maxFactor * minMs;
  const confirmers = Math.min(accusers - 1, confirmersEnough);
  const share = Math.log(confirmers + 1) / Math.log(confirmersEnough + 1);
  return maxMs - (maxMs - minMs) * share;
}
