/**
 * Times that a key's record keeps for writes that may still be on their way (rule: key times). Each
 * is an entry of the version vector under a reserved actor, so the latest time wins a merge, and it
 * outlives the siblings.
 */

import type { Timestamp } from './hybrid-clock.ts';
import type { Record } from './record.ts';
import { type Dot, joinVectors } from './version-vector.ts';

/** These IDs are stored on disk. A node's own actors are random 48-bit numbers. */
const reservedActors = {
  /** Elements written up to this time have expired or been overwritten, whoever wrote them. */
  superseded: 16,
  /** A node that held the key's collection removed it. */
  ended: 17,
  /**
   * The latest `DEL` that cancels pending requeues. In a linked ring, any write that removes all elements
   * with a single tombstone also sets it.
   */
  deleted: 18,
  /** Sloppy writes to the collection were resolved. */
  resolved: 19,
  /** `chunkOverride` markers up to this time are obsolete, because their chunks have been deleted. */
  released: 20,
} as const;
export type KeyTime = keyof typeof reservedActors;

/** Returns 0 if the record has no such time. */
export function keyTimeOf({ vv }: Pick<Record, 'vv'>, name: KeyTime): Timestamp {
  return vv.find(({ actor }) => actor === reservedActors[name])?.timestamp ?? 0;
}

export function keyTimeDot(name: KeyTime, timestamp: Timestamp): Dot {
  return { actor: reservedActors[name], timestamp };
}

export function withKeyTime({ vv, siblings }: Record, name: KeyTime, timestamp: Timestamp): Record {
  return { vv: joinVectors(vv, [keyTimeDot(name, timestamp)]), siblings };
}

export function isKeyTime({ actor }: Dot, name: KeyTime): boolean {
  return actor === reservedActors[name];
}
