/**
 * Which actor may write a key (rule: actor lifetime; riak_kv #679 is what happens without it). An
 * actor may be used only while this node remembers every write that the actor made to that key. So
 * the actors are stored beside the record, with the epoch in which they were drawn. An epoch is
 * valid until something may have been lost: a new one begins at every start and when a commit
 * fails. Only after a clean stop whose marker and storage check hold does the new run go on with
 * the epoch of the previous one.
 *
 * A second rule makes the context that a write answers exact: join(context, its dot) also covers
 * every earlier write of the same actor, so an actor is not used while it has a sibling that the
 * write has not seen. Otherwise a client could overwrite, with the context of its own put, a value
 * that it has never seen. A key therefore has as many actors of this node as it had siblings at
 * once, one as a rule, and they are used again.
 *
 * The name of an actor is the stamp of its first write, hidden behind the epoch. Epochs are random
 * and stamps never come again, so no two actors of a key have one name; and the node that drew it
 * can tell later whether a write was the actor's first (stored-record.ts).
 */
import { assert } from '../../base/assert.ts';
import type { Random } from '../../base/runtime/ports.ts';
import type { Record } from '../../model/causal/record.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';
import { type Actor, covered, type VersionVector } from '../../model/causal/version-vector.ts';

export interface Mine {
  /** 0 = none. */
  readonly epoch: number;
  readonly actors: readonly Actor[];
}

/**
 * A row counts its actors with one byte. If one node has more siblings than that, it draws new
 * actors and forgets old ones.
 */
const actorsMax = 255;

export const noActors: Mine = { epoch: 0, actors: [] };

export class ActorRule {
  readonly #random: Random;
  /** The epoch in which actors are drawn. */
  #newest: number;
  /** The epoch in which this run drew actors before it took over that of the previous run. */
  #earlier: number | undefined;
  /** How often the epoch was renewed since the start. */
  renewals = 0;

  constructor(random: Random) {
    this.#random = random;
    this.#newest = this.#draw();
  }

  get epoch(): number {
    return this.#newest;
  }

  /**
   * Chooses the actor for a write at `stamp` that has seen `context`, and returns what to store
   * beside the record. An actor is not used if the context claims to have seen this stamp already.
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
      const used = covered(held.vv, dot) || covered(context, dot);
      const seen = context === held.vv || !hasUnseen(held.record, actor, context);
      if (!used && seen) return { actor, mine: known };
    }
    const actor = actorFor(stamp, known.epoch);
    const kept = known.actors.slice(Math.max(0, known.actors.length + 1 - actorsMax));
    return { actor, mine: { epoch: known.epoch, actors: [...kept, actor] } };
  }

  /** Something may have been lost: none of the actors so far is used again. */
  renew(): void {
    this.renewals += 1;
    this.#newest = this.#draw();
    this.#earlier = undefined;
  }

  /**
   * The previous run stopped cleanly and the storage is sound, so this one goes on with its epoch,
   * and hands it to the next. Else a key would get a new actor with every second restart, because
   * only one epoch outlives a stop.
   */
  trust(epoch: number): void {
    assert(epoch !== 0, 'an epoch is not 0');
    this.#earlier = this.#newest;
    this.#newest = epoch;
  }

  /** Whether actors drawn in this epoch may be used. */
  isValid(epoch: number): boolean {
    return epoch === this.#newest || (epoch === this.#earlier && epoch !== 0);
  }

  #draw(): number {
    return this.#random.u48() || this.#draw();
  }
}

/**
 * The elements of all keys share one actor of this node, its epoch, so that one version vector says
 * what it has seen of a collection. Their rows need not remember it.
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
    // Another node has written under this name with a clock that was ahead.
    if (covered(held.vv, dot) || covered(context, dot)) this.#actors.renew();
    return { actor: this.#actors.epoch, mine: noActors };
  }
}

/** The actor that is drawn in this epoch for a write at `stamp`. */
export function actorFor(stamp: Stamp, epoch: number): Actor {
  const low = (stamp ^ epoch) >>> 0;
  const high = (Math.floor(stamp / 2 ** 32) ^ Math.floor(epoch / 2 ** 32)) & 0xffff;
  // An actor is not 0, and no epoch is.
  return high * 2 ** 32 + low || epoch;
}

function hasUnseen({ siblings }: Record, actor: Actor, context: VersionVector): boolean {
  return siblings.some(({ dot }) => dot.actor === actor && !covered(context, dot));
}
