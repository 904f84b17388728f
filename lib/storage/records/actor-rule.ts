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
import type { Random } from '../../base/runtime/ports.ts';
import type { Record } from '../../model/causal/record.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import { type Actor, coversDot, type VersionVector } from '../../model/causal/version-vector.ts';

export interface Mine {
  /** The epoch in which these actors were created, or 0 if there are none. */
  readonly epoch: number;
  readonly actors: readonly Actor[];
}

/**
 * A row stores its actor count in one byte. Beyond this limit, each new actor replaces the oldest.
 */
const actorsMax = 255;

export const noActors: Mine = { epoch: 0, actors: [] };

export class ActorRule {
  readonly #random: Random;
  /** The epoch in which new actors are created. */
  #newest: number;
  /** The epoch that this run used before it resumed the previous run's epoch. */
  #earlier: number | undefined;
  /** Number of epoch renewals since startup. */
  renewals = 0;

  constructor(random: Random) {
    this.#random = random;
    this.#newest = this.#draw();
  }

  get epoch(): number {
    return this.#newest;
  }

  /**
   * Chooses the actor for a write with the given timestamp and causal context, and returns the
   * local actors to store with the record. Skips any actor for which the record or context already
   * covers this timestamp.
   */
  choose(
    mine: Mine,
    held: { readonly vv: VersionVector; readonly record: Record },
    context: VersionVector,
    stamp: number,
  ): { readonly actor: Actor; readonly mine: Mine } {
    const actors = this.isValid(mine.epoch) ? mine.actors : [];
    const known = mine.epoch === this.#newest ? mine : { epoch: this.#newest, actors };
    for (const actor of known.actors) {
      const dot = { actor, stamp };
      const used = coversDot(held.vv, dot) || coversDot(context, dot);
      const seen = context === held.vv || !hasUnseen(held.record, actor, context);
      if (!used && seen) return { actor, mine: known };
    }
    const actor = actorFor(stamp, known.epoch);
    const kept = known.actors.slice(Math.max(0, known.actors.length + 1 - actorsMax));
    return { actor, mine: { epoch: known.epoch, actors: [...kept, actor] } };
  }

  /** Starts a new epoch, retiring all existing actors. Call when writes may have been lost. */
  renew(): void {
    this.renewals += 1;
    this.#newest = this.#draw();
    this.#earlier = undefined;
  }

  /**
   * Resumes the previous run's epoch after a clean shutdown with intact storage. That epoch also
   * becomes the one passed to the next run: only one epoch survives a shutdown, so keys would
   * otherwise gain an actor on every second restart.
   */
  trust(epoch: number): void {
    assert(epoch !== 0, 'an epoch must not be 0');
    this.#earlier = this.#newest;
    this.#newest = epoch;
  }

  /** True if actors created in this epoch may still be used. */
  isValid(epoch: number): boolean {
    return epoch === this.#newest || (epoch === this.#earlier && epoch !== 0);
  }

  #draw(): number {
    return this.#random.u48() || this.#draw();
  }
}

/**
 * A node writes all collection elements under a single actor, whose ID is its epoch. One version
 * vector can then summarize a whole collection, and element rows need not store their actors.
 */
export class ElementActors implements Pick<ActorRule, 'choose'> {
  readonly #actors: ActorRule;

  constructor(actors: ActorRule) {
    this.#actors = actors;
  }

  choose(
    _mine: Mine,
    held: { readonly vv: VersionVector },
    context: VersionVector,
    stamp: number,
  ): { readonly actor: Actor; readonly mine: Mine } {
    const dot = { actor: this.#actors.epoch, stamp };
    // Another node with a faster clock has written under the same actor ID.
    if (coversDot(held.vv, dot) || coversDot(context, dot)) this.#actors.renew();
    return { actor: this.#actors.epoch, mine: noActors };
  }
}

/** Derives the ID of a new actor from the epoch and the timestamp of its first write. */
export function actorFor(stamp: Timestamp, epoch: number): Actor {
  const low = (stamp ^ epoch) >>> 0;
  const high = (Math.floor(stamp / 2 ** 32) ^ Math.floor(epoch / 2 ** 32)) & 0xffff;
  // 0 is not a valid actor ID. Fall back to the epoch, which is never 0.
  return high * 2 ** 32 + low || epoch;
}

function hasUnseen({ siblings }: Record, actor: Actor, context: VersionVector): boolean {
  return siblings.some(({ dot }) => dot.actor === actor && !coversDot(context, dot));
}
