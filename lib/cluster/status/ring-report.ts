/**
 * The state of the whole ring, as gathered by one member. DYN.RING REPORT returns it as JSON, so the
 * field names are a public interface.
 */

import type { Member } from '../gossip/member.ts';
import type { NodeVitals } from './node-vitals.ts';

export interface NodeReport extends Member {
  /** A member is `unreachable` if it does not respond but gossip has not yet declared it down. */
  readonly state: 'up' | 'joining' | 'leaving' | 'unreachable' | 'down';
  /** Partitions that the node replicates in the newest layout. */
  readonly partitions: number;
  /** The node's fraction of all partition replicas. The shares add up to 1. */
  readonly share: number;
  /** Partitions that the node receives in the current layout change or rebuild. */
  readonly transfer: { readonly done: number; readonly total: number };
  /** Null if the node does not respond, or if it runs 0.2.0. */
  readonly vitals: NodeVitals | null;
}

export interface PartitionHealth {
  readonly total: number;
  /** Partitions with fewer than N working owners, including the unavailable ones. */
  readonly underReplicated: number;
  /** Partitions with fewer working owners than R or W. */
  readonly unavailable: number;
}

export interface RingReport {
  readonly clusterName: string;
  readonly reporterId: string;
  /** Why the reporting node no longer belongs to the ring, or empty if it does. */
  readonly detachedReason: string;
  readonly ringVersion: number;
  readonly isChanging: boolean;
  /** The effective quorum of database 0. */
  readonly quorum: { readonly n: number; readonly r: number; readonly w: number };
  readonly partitions: PartitionHealth;
  /** Sorted by name. */
  readonly nodes: readonly NodeReport[];
}
