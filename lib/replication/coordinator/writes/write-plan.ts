/** What a write of a ring is to do, and what it does it with (quorum-write.ts). */

import type { LastMessages } from '../../../cluster/leadership/last-messages.ts';
import type { UnderWay } from '../../../cluster/leadership/under-way.ts';
import type { Record } from '../../../model/causal/record.ts';
import type { VersionVector } from '../../../model/causal/version-vector.ts';
import type { Current } from '../../../storage/records/current.ts';
import type { Decision } from '../../../storage/replica/replica.ts';
import type { UpdateResult } from '../common/coordinator.ts';
import type { Damage } from '../common/damage.ts';
import type { Expiries } from '../common/expiries.ts';
import type { Gates } from '../common/gates.ts';
import type { LeadershipView, TermsView } from '../common/parts.ts';
import type { RingWaits } from '../common/ring-waits.ts';
import type { Undecided } from '../common/undecided.ts';
import type { BatchedReads } from '../reads/batched-reads.ts';
import type { ElementReads } from '../reads/element-reads.ts';
import type { ReadParts } from '../reads/quorum-read.ts';
import type { BundledWrites } from './bundled-writes.ts';
import type { ReplicationParts } from './replication.ts';

export interface WriteParts extends ReadParts, ReplicationParts {
  readonly damage: Damage;
  readonly decisions: UnderWay;
  readonly expiries: Expiries;
  readonly lastMessages: Pick<LastMessages, 'areRecent' | 'arrived'>;
  readonly succession: LeadershipView;
  readonly terms: TermsView;
}

/** What all writes of a node share. */
export interface WriteTools {
  readonly parts: WriteParts;
  /** Read-modify-writes that wait for the same key share a read. */
  readonly reads: BatchedReads;
  readonly waits: RingWaits;
  readonly elements: ElementReads;
  readonly undecided: Undecided;
  /** Slots that units of work have for themselves: all writes wait. */
  readonly lent: Gates;
  readonly bundledWrites: BundledWrites;
}

export interface WritePlan {
  /** Durable copies needed. */
  readonly w: number;
  /** The length of the value: a long one has more time. */
  readonly valueBytes: number;
  /** When its time began, by the monotonic clock; left out: now. */
  readonly sinceMs?: number | undefined;
  /** What becomes of the record. Runs at most once for each time that it is written. */
  readonly decide: (current: Current) => Decision<UpdateResult>;
  /** Replicas that a read-modify-write reads first; left out: it reads none. */
  readonly r?: number;
  /** What its client has seen, if it replaces exactly that. */
  readonly context?: VersionVector | undefined;
  /** A plain write: it replaces a damaged record, and covers winners that it has not seen. */
  readonly isPlain?: boolean;
  /** W nodes must hold the record even if this write changes nothing. */
  readonly sendsAlways?: boolean;
  /** Records of other owners that are known already. */
  readonly elsewhere?: readonly Record[];
}
