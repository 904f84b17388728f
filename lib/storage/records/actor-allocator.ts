/**
 * Chooses the version vector actor under which this node writes a key (rule: actor lifetime; see
 * riak_kv #679 for the data loss this prevents). An actor may be reused only while the node
 * remembers all of that actor's writes to the key. Actors are therefore stored with the record,
 * tagged with the epoch in which they were created. A new epoch starts whenever data may have been
 * lost: at every start and after a failed commit. The previous run's epoch is resumed only after a
 * clean shutdown, confirmed by the marker and the storage check.
 *
 * A second rule keeps the context returned by a write exact. join(context, new dot) also covers all
 * earlier writes of the same actor, so an actor is not reused while it has a sibling that the write
 * has not seen. Otherwise a client could use the context from its own put to overwrite a value it
 * never read. A node thus needs one actor per concurrent sibling of a key, usually just one, and
 * reuses them.
 *
 * An actor's ID is the timestamp of its first write XORed with the epoch. Epochs are random and
 * timestamps never repeat, so IDs are unique per key, and the node can later tell whether a write
 * was the actor's first (stored-record.ts).
 */
import { assert } from '../../base/assert.ts';
import type { Random } from '../../base/runtime/interfaces.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { Record } from '../../model/causal/record.ts';
import { type Actor, coversDot, type VersionVector } from '../../model/causal/version-vector.ts';

export interface LocalActors {
  /** The epoch in which these actors were created, or 0 if there are none. */
  readonly epoch: number;
  readonly actors: readonly Actor[];
}

/**
 * A row stores its actor count in one byte. Beyond this limit, each new actor replaces the oldest.
 */
const maxActors = 255;

export const noActors: LocalActors = { epoch: 0, actors: [] };

export class ActorAllocator {
  readonly #random: Random;
  /** The epoch in which new actors are created. */
  #current: number;
  /** The epoch that this run used before it resumed the previous run's epoch. */
  #provisional: number | undefined;
  /** Number of epoch renewals since startup. */
  renewals = 0;

  constructor(random: Random) {
    this.#random = random;
    this.#current = this.#randomEpoch();
  }

  get epoch(): number {
    return this.#current;
  }

  /**
   * Chooses the actor for a write with the given timestamp and causal context, and returns the
   * local actors to store with the record. Skips any actor for which the record or context already
   * covers this timestamp.
   */
  choose(
    localActors: LocalActors,
    stored: { readonly vv: VersionVector; readonly record: Record },
    context: VersionVector,
    timestamp: number,
  ): { readonly actor: Actor; readonly localActors: LocalActors } {
    const actors = this.isValid(localActors.epoch) ? localActors.actors : [];
    const known =
      localActors.epoch === this.#current ? localActors : { epoch: this.#current, actors };
    for (const actor of known.actors) {
      const dot = { actor, timestamp };
      const used = coversDot(stored.vv, dot) || coversDot(context, dot);
      const seen = context === stored.vv || !hasUnseenSibling(stored.record, actor, context);
      if (!used && seen) return { actor, localActors: known };
    }
    const actor = deriveActorId(timestamp, known.epoch);
    const retained = known.actors.slice(Math.max(0, known.actors.length + 1 - maxActors));
    return { actor, localActors: { epoch: known.epoch, actors: [...retained, actor] } };
  }

  /** Starts a new epoch, retiring all existing actors. Call when writes may have been lost. */
  renew(): void {
    this.renewals += 1;
    this.#current = this.#randomEpoch();
    this.#provisional = undefined;
  }

  /**
   * Resumes the previous run's epoch after a clean shutdown with intact storage. That epoch also
   * becomes the one passed to the next run: only one epoch survives a shutdown, so keys would
   * otherwise gain an actor on every second restart.
   */
  resumeEpoch(epoch: number): void {
    assert(epoch !== 0, 'an epoch must not be 0');
    this.#provisional = this.#current;
    this.#current = epoch;
  }

  /** True if actors created in this epoch may still be used. */
  isValid(epoch: number): boolean {
    return epoch === this.#current || (epoch === this.#provisional && epoch !== 0);
  }

  #randomEpoch(): number {
    return this.#random.u48() || this.#randomEpoch();
  }
}

/**
 * A node writes all collection elements under a single actor, whose ID is its epoch. One version
 * vector can then summarize a whole collection, and element rows need not store their actors.
 */
export class ElementActorAllocator implements Pick<ActorAllocator, 'choose'> {
  readonly #actors: ActorAllocator;

  constructor(actors: ActorAllocator) {
    this.#actors = actors;
  }

  choose(
    _localActors: LocalActors,
    stored: { readonly vv: VersionVector },
    context: VersionVector,
    timestamp: number,
  ): { readonly actor: Actor; readonly localActors: LocalActors } {
    const dot = { actor: this.#actors.epoch, timestamp };
    // Another node with a faster clock has written under the same actor ID.
    if (coversDot(stored.vv, dot) || coversDot(context, dot)) this.#actors.renew();
    return { actor: this.#actors.epoch, localActors: noActors };
  }
}

/** Derives the ID of a new actor from the epoch and the timestamp of its first write. */
export function deriveActorId(timestamp: Timestamp, epoch: number): Actor {
  const low = (timestamp ^ epoch) >>> 0;
  const high = (Math.floor(timestamp / 2 ** 32) ^ Math.floor(epoch / 2 ** 32)) & 0xffff;
  // 0 is not a valid actor ID. Fall back to the epoch, which is never 0.
  return high * 2 ** 32 + low || epoch;
}

function hasUnseenSibling({ siblings }: Record, actor: Actor, context: VersionVector): boolean {
  return siblings.some(({ dot }) => dot.actor === actor && !coversDot(context, dot));
}
