/**
 * The parts that operations over the ring share; made once in `server/node/ring-parts.ts`. Each function
 * and class names those that it needs; only the coordinator and the service for peers need most.
 */
import type { Hash64 } from '../../../base/keyed-hash.ts';
import type { Later } from '../../../base/later.ts';
import type { AdmissionController } from '../../../base/runtime/admission-controller.ts';
import type { LongWaits } from '../../../base/runtime/long-waits.ts';
import type { System } from '../../../base/runtime/ports.ts';
import type { HoldBack } from '../../../cluster/leadership/hold-back.ts';
import type { LastMessages } from '../../../cluster/leadership/last-messages.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { Succession } from '../../../cluster/leadership/succession.ts';
import type { Terms } from '../../../cluster/leadership/terms.ts';
import type { UnderWay } from '../../../cluster/leadership/under-way.ts';
import type { Transport } from '../../../cluster/transport/transport.ts';
import type { Stamp } from '../../../model/causal/stamp-clock.ts';
import type { Store } from '../../../storage/engine/store.ts';
import type { Locator } from '../../../storage/records/place.ts';
import type { HintStore } from '../../../storage/replica/hint-store.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import type { Scanner } from '../../../storage/replica/scanner.ts';
import type { Damage } from './damage.ts';
import type { DelayLine } from './delay-line.ts';
import type { Expiries } from './expiries.ts';
import type { OperationCounts } from './operation-counts.ts';
import type { Throttle } from './throttle.ts';
import type { Undelivered } from './undelivered.ts';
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
interface SlotHashes {
  /** Whether the hashes are known. */
  readonly complete: boolean;
  slot(slot: number): Hash64;
}

export interface Parts {
  readonly system: System;
  readonly store: Store;
  readonly damage: Damage;
  readonly transport: Transport;
  readonly ring: RingView;
  readonly replica: Replica;
  readonly hints: HintStore;
  readonly scanner: Scanner;
  readonly trees: SlotHashes;
  readonly locator: Locator;
  readonly counts: OperationCounts;
  /** Under the ring key, so that no client can make two states look alike. */
  readonly mac: (bytes: Buffer) => Buffer;
  /** The highest stamp that this node knows. */
  readonly newestStamp: () => Stamp;
  /** Takes over the layouts of a member that uses a newer one. */
  readonly catchUp: (member: number) => Later<void>;
  /** The current settings. */
  readonly settings: () => OperationSettings;
  /** Paces background work. */
  readonly background: AdmissionController;
  readonly expiries: Expiries;
  readonly longWaits: LongWaits;
  /** Limits the operations of this node's clients. */
  readonly throttle: Throttle;
  /** Everything that this node has begun, for clients and for peers. */
  readonly underWay: UnderWay;
  /** What it has begun to decide, until W nodes hold it (`retirement.ts`). */
  readonly decisions: UnderWay;
  readonly undelivered: Undelivered;
  readonly lastMessages: Pick<LastMessages, 'areRecent' | 'arrived'>;
  /** Which other members coordinate. */
  readonly terms: Pick<Terms, 'awaits' | 'hasChangedWithin' | 'hasNewMember'>;
  /** Whether this node does. */
  readonly succession: Pick<
    Succession,
    | ('isChanging' | 'isElsewhere' | 'isLending' | 'isServing' | 'isServingSoon')
    | ('run' | 'goesOn' | 'onLongTurn' | 'hasCeasedSince' | 'stoodStillSince')
  >;
  /** Keeps the order of what is sent to other coordinators. */
  readonly holdBack: HoldBack;
  /** Waits as long as a healthy node takes to answer. */
  readonly hedge: DelayLine;
  /** Waits for `request-timeout-ms`. */
  readonly deadline: DelayLine;
}

/** What it takes to ask other members, and to give up when that takes too long. */
export type AskingParts = Pick<Parts, 'ring' | 'settings' | 'system' | 'transport'>;
