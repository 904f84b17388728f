/** The facts of a member of the ring: its name, addresses, zone and weight. */
export interface Member {
  /** 40 hex digits. */
  readonly id: string;
  readonly name: string;
  readonly host: string;
  /** The port for clients. */
  readonly port: number;
  readonly peerPort: number;
  readonly zone: string;
  readonly weight: number;
}

/**
 * This node's judgement of a peer, for routing. Operators see gossip's instead, because this one
 * changes within milliseconds.
 *   up       answers
 *   suspect  silent for a moment: asked last, waited for least
 *   down     no link, or silent for long: not asked at all
 */
export type Verdict = 'up' | 'suspect' | 'down';
