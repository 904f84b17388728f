/** The owners whose majorities decide a slot, as objects that can be compared by identity. */

import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { majorityOf } from '../../cluster/membership/paxos.ts';
import type { OwnerSets } from './election-core.ts';

export class Voters {
  readonly #ring: RingView;
  #layouts: RingView['layouts'] | undefined;
  #byPartition: (OwnerSets | undefined)[] = [];
  readonly #interned = new Map<string, OwnerSets>();

  constructor(ring: RingView) {
    this.#ring = ring;
  }

  /** Returns one set for each active layout, or only one if they are equal. */
  readonly of = (slot: number): OwnerSets => {
    const ring = this.#ring;
    if (ring.layouts !== this.#layouts) {
      this.#layouts = ring.layouts;
      this.#byPartition = [];
      this.#interned.clear();
    }
    const partition = ring.partitionOf(slot);
    this.#byPartition[partition] ??= this.#intern(ring.ownerSets(slot));
    return this.#byPartition[partition];
  };

  #intern(ownerSets: OwnerSets): OwnerSets {
    const sets = ownerSets
      .map((owners) => this.#withMajority(owners).toSorted())
      .filter(({ length }) => length > 0);
    const name = sets.join(' ');
    const known = this.#interned.get(name) ?? sets;
    this.#interned.set(name, known);
    return known;
  }

  /** If most owners were removed by force, the remaining ones must decide without them. */
  #withMajority(owners: readonly number[]): readonly number[] {
    const retained = owners.filter((owner) => this.#ring.retained.includes(owner));
    return retained.length >= majorityOf(owners.length) ? owners : retained;
  }
}
