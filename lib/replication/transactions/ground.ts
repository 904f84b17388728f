/** What lies below the view of a unit of work: the data of one node alone, or those of a ring. */

import type { Stamp } from '../../model/causal/stamp-clock.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import type { Locator, Place } from '../../storage/records/place.ts';
import type { Draft } from '../../storage/replica/draft.ts';
import type { Coordinator } from '../coordinator/common/coordinator.ts';
import type { UpdateLimits } from '../coordinator/common/update-core.ts';
import type { Owners } from './emptied-keys.ts';
import type { Unit } from './unit.ts';

export interface Ground {
  readonly outside: Coordinator;
  readonly locator: Locator;
  readonly limits: UpdateLimits;
  readonly nowMs: number;
  /** A key as far as this node knows it: for void runs, which only learn what they need. */
  guess(place: Place): Draft;
  /** For a flush of these databases, which counts from the commit on and hides what was `read`. */
  drawStamp(unit: Pick<Unit, 'once'>, dbs: readonly number[], read: readonly Draft[]): Stamp;
  /** Called with each step and each change of a unit, because many may take long. */
  readonly goesOn?: ((steps?: number) => void) | undefined;
  /** Left out: there is no other node. */
  readonly owners?: Owners | undefined;
  /** The context of a client without the actors that the owners of the key have forgotten. */
  readonly withoutForgotten?: ((place: Place, seen: VersionVector) => VersionVector) | undefined;
}
