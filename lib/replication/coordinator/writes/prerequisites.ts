/**
 * What a write may turn out to lack when it decides: what a quorum knows of the key or of its
 * elements, a sound record in the place of a damaged one, or its turn among the writes of its key.
 * The decision is given up before it has changed anything, and made anew once that is there.
 */
import { RedisError, StoreError } from '../../../base/errors.ts';
import type { Deferred } from '../../../base/later.ts';
import type { Record } from '../../../model/causal/record.ts';
import { covered } from '../../../model/causal/version-vector.ts';
import { holdsCollection } from '../../../model/causal/visible.ts';
import type { Current } from '../../../storage/records/current.ts';
import type { Place } from '../../../storage/records/place.ts';
import { QuorumRead } from '../reads/quorum-read.ts';
import type { WritePlan, WriteTools } from './write-plan.ts';

/** Thrown by a decision on a collection before this node knows all of its elements. */
const lacksElements = new Error('the elements of a key have to be read first');
/** Thrown by a decision with a context, where this node may be wrong about a collection. */
const lacksKey = new Error('the key has to be read first');
/** Thrown by a decision before that of an earlier write of its key (`undecided.ts`). */
const comesLater = new Error('an earlier write of the key has to decide first');

export class Prerequisites {
  readonly #tools: WriteTools;
  readonly #place: Place;
  readonly #plan: WritePlan;
  readonly #undecided: Deferred<void>;
  /** undefined: it is in no line of its key. */
  #inLine: { readonly behind: Deferred<void> | undefined } | undefined;
  #knowsKey = false;
  /** The epoch in which it has asked for the elements: a new one may have found rows corrupt. */
  #knowsElementsIn: number | undefined;
  #isMended = false;

  /** `undecided` settles once the write has decided. */
  constructor(tools: WriteTools, place: Place, plan: WritePlan, undecided: Deferred<void>) {
    this.#tools = tools;
    this.#place = place;
    this.#plan = plan;
    this.#undecided = undecided;
  }

  /**
   * Throws what `supply` takes, unless the write may decide now. A write over a collection takes
   * over all that is known of its elements. `elsewhere`: the records of other owners.
   */
  check(current: Current, elsewhere: readonly Record[], isOwner: boolean): void {
    const records = [current.record, ...elsewhere];
    const isBehind = isOwner && this.#lacksKey(current);
    const knowsElements = this.#knowsElementsIn === this.#tools.parts.replica.actors.epoch;
    const lacks = isBehind || (isOwner && !knowsElements && records.some(holdsCollection));
    const { undecided } = this.#tools;
    if (lacks || undecided.hasLine(this.#place)) {
      this.#inLine ??= { behind: undecided.joinLine(this.#place, this.#undecided) };
    }
    if (lacks) throw isBehind ? lacksKey : lacksElements;
    if (this.#inLine?.behind?.pending === true) throw comesLater;
  }

  /** Gets what a decision has lacked. Any other error is thrown again. */
  async supply(error: unknown, elsewhere: readonly Record[]): Promise<void> {
    const { parts } = this.#tools;
    const r = this.#plan.r ?? parts.settings().quorum(this.#place.db).r;
    if (error === comesLater) await this.#inLine?.behind;
    else if (error === lacksKey) await this.#catchUp(r);
    else if (error === lacksElements) {
      // Elements count as seen only under a key that shows them.
      for (const record of elsewhere) await parts.replica.absorb(this.#place, record);
      const { epoch } = parts.replica.actors;
      await this.#confirmElements(r);
      this.#knowsElementsIn = epoch;
    } else if (error instanceof StoreError && error.code === 'corrupt' && !this.#isMended) {
      this.#isMended = true;
      await new QuorumRead(parts, this.#place, r).start();
    } else throw error;
  }

  /** As far as others answer: such a write needs no read. */
  async #catchUp(r: number): Promise<void> {
    const { parts } = this.#tools;
    this.#knowsKey = true;
    try {
      await parts.replica.absorb(this.#place, await new QuorumRead(parts, this.#place, r).start());
    } catch (error) {
      if (!(error instanceof RedisError)) throw error;
    }
  }

  /**
   * A context may cover a collection that this replica has missed, whose elements would outlast it;
   * and one that has expired here may have got more time.
   */
  #lacksKey({ record }: Current): boolean {
    const { context } = this.#plan;
    if (context === undefined || this.#knowsKey) return false;
    return holdsCollection(record) || !context.every((dot) => covered(record.vv, dot));
  }

  /**
   * Elements that a write has not seen would outlast it. So where R owners may miss an acknowledged
   * one, more are asked if they are there. A plain write goes on even if fewer than R answer: else
   * a fallback would take it, which knows none of the elements.
   */
  async #confirmElements(r: number): Promise<void> {
    const { elements, parts } = this.#tools;
    const { n, w } = parts.settings().quorum(this.#place.db);
    for (let count = Math.max(r, n - w + 1); count > 0; count -= 1) {
      const least = Math.min(count, r);
      try {
        if (this.#plan.isPlain === true) await elements.confirmToEnd(this.#place, count, least);
        else await elements.confirm(this.#place, count, parts.ring.self, least);
        return;
      } catch (error) {
        const areTooFew = error instanceof RedisError && error.code !== 'not-coordinator';
        if (!areTooFew || (count <= r && this.#plan.isPlain !== true)) throw error;
      }
    }
  }
}
