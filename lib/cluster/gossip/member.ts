/** A ring member's name, addresses, zone and weight. */
export interface Member {
  /** The node ID, as 40 hex digits. */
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
 * The local failure detector's view of a peer, used for routing. It can change within milliseconds,
 * so operators are shown the gossip state instead.
 *
 *   up       responding
 *   suspect  briefly unresponsive: contacted last, with the shortest wait
 *   down     disconnected or unresponsive for long: not contacted
 */
export type PeerStatus = 'up' | 'suspect' | 'down';
