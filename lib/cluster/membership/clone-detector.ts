/**
 * Detects a copied data directory, which shows as two concurrent processes with one node ID. Each
 * process sends a random boot nonce in its pings and replies (`boot-nonces.ts`).
 *
 *   1. Nonce A is seen, then B in the reply to a later ping. This looks like a restart.
 *   2. A is seen again, in the reply to a ping sent after B was seen. Both are running.
 *
 * A was then alive both before and after B, so consecutive processes are never mistaken for clones,
 * however late their replies arrive. A reply to a ping sent before the current nonce was first seen
 * is ignored.
 */
import type { PeerId } from '../transport/transport.ts';

interface NonceHistory {
  current: number;
  /** When the peer's nonce last changed to `current`. */
  sinceMs: number;
  /** Earlier nonces, oldest first. */
  readonly previous: number[];
  /** Pairs of clones that have already been reported. */
  readonly pairs: (readonly [number, number])[];
}

/**
 * Maximum number of earlier nonces kept per peer. With more clones than this, some go undetected.
 */
const maxNonces = 8;
const maxPairs = 8;

export class CloneDetector {
  readonly #peers = new Map<PeerId, NonceHistory>();

  /**
   * Records a peer's boot nonce. `sentAtMs` is a lower bound on when the peer sent it: for a reply,
   * the time this node sent the ping. Returns the nonces of two concurrent processes, older first,
   * the first time that pair is detected.
   */
  observe(
    peer: PeerId,
    nonce: number,
    sentAtMs: number,
    nowMs: number,
  ): readonly [number, number] | undefined {
    const known = this.#peers.get(peer);
    if (known === undefined) {
      this.#peers.set(peer, { current: nonce, sinceMs: nowMs, previous: [], pairs: [] });
      return undefined;
    }
    const { current } = known;
    if (nonce === current || sentAtMs <= known.sinceMs) return undefined;
    const at = known.previous.indexOf(nonce);
    if (at >= 0) known.previous.splice(at, 1);
    known.previous.push(current);
    if (known.previous.length > maxNonces) known.previous.shift();
    known.current = nonce;
    known.sinceMs = nowMs;
    return at >= 0 ? reportOnce(known, nonce, current) : undefined;
  }
}

function reportOnce(
  { pairs }: NonceHistory,
  older: number,
  newer: number,
): readonly [number, number] | undefined {
  const isReported = pairs.some((pair) => pair.includes(older) && pair.includes(newer));
  if (isReported || pairs.length >= maxPairs) return undefined;
  const pair = [older, newer] as const;
  pairs.push(pair);
  return pair;
}
