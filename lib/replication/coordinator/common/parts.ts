/** Types that the dependency interfaces of several ring operations share. */
import type { Hash64 } from '../../../base/keyed-hash.ts';
import type { System } from '../../../base/runtime/ports.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { Succession } from '../../../cluster/leadership/succession.ts';
import type { Terms } from '../../../cluster/leadership/terms.ts';
import type { Transport } from '../../../cluster/transport/transport.ts';
import type { UpdateLimits } from './update-core.ts';

export interface Quorum {
  readonly n: number;
  readonly r: number;
  readonly w: number;
  /** W, not capped by N: what a write needs if the ring grows while it is under way. */
  readonly wanted: number;
}

export interface OperationSettings {
  /** `request-timeout-ms`: from the arrival of a request to its answer. */
  readonly timeoutMs: number;
  /** `quorum-strict`: hints don't count. */
  readonly strict: boolean;
  readonly limits: UpdateLimits;
  quorum(db: number): Quorum;
}

/** The hashes of the slots of this node (replication/antientropy/hash-trees.ts). */
export interface SlotHashes {
  /** Whether the hashes are known. */
  readonly complete: boolean;
  slot(slot: number): Hash64;
}

/** What it takes to ask other members, and to give up when that takes too long. */
export interface AskingParts {
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
  readonly system: System;
  readonly transport: Transport;
}

/** Reports whether this node currently acts as a coordinator. */
export type LeadershipView = Pick<
  Succession,
  | ('isChanging' | 'isElsewhere' | 'isLending' | 'isServing' | 'isServingSoon')
  | ('run' | 'goesOn' | 'onLongTurn' | 'hasCeasedSince' | 'stoodStillSince')
>;

/** Reports which other members act as coordinators. */
export type TermsView = Pick<Terms, 'awaits' | 'hasChangedWithin' | 'hasNewMember'>;
