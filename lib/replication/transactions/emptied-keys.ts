/**
 * What a command may cover when it has removed the last elements that this node knows (rule:
 * collections). A version vector covers all earlier writes of an actor, also those that have not
 * arrived here. This node has all that it has written itself; of the others' elements it may lack
 * any, and the client has not asked to remove those.
 */
import { emptyBytes } from '../../base/bytes.ts';
import {
  plainSibling,
  putCoveringAll,
  type Record,
  siblingKind,
} from '../../model/causal/record.ts';
import { type Actor, covered, join } from '../../model/causal/version-vector.ts';
import { fillActor } from '../../storage/records/fills.ts';
import type { Place } from '../../storage/records/place.ts';
import type { Draft } from '../../storage/replica/draft.ts';

/** The owners of keys, as one of them that decides sees them. */
export interface Owners {
  /** That of the elements which this node writes. */
  ownActor(): Actor;
  /** Whether all owners of the key can be reached. */
  areThere(place: Place): boolean;
  /** Whether R of them include one of any W. */
  doOverlap(place: Place): boolean;
  /** Has the key compared with its elements at enough of them, soon (reconciling.ts). */
  reconcile(place: Place): void;
}

/** So many are removed one by one without keeping others waiting. */
const fewMax = 1000;

/**
 * Whether the key may cover all that was seen of its elements, in the place of `count` removals.
 * `owners`: undefined if there is no other node.
 */
export function mayCoverAll(head: Draft, owners: Owners | undefined, count: number): boolean {
  if (owners === undefined) return true;
  const own = owners.ownActor();
  const { seen, fills } = head.collection;
  if (seen.every((dot) => isOf(own, dot.actor) || covered(head.vv, dot))) return true;
  return (count > fewMax || fills.length > 0) && owners.doOverlap(head.place);
}

/**
 * The key deleted, where each element has been removed by a record of its own. undefined: it has to
 * stay, because crates of other nodes count only while it names them.
 */
export function deletedAlone(head: Draft, owners: Owners): Record | undefined {
  const own = owners.ownActor();
  const { seen, fills } = head.collection;
  if (fills.some(({ actor }) => !isOf(own, actor))) return undefined;
  const owned = seen.filter(({ actor }) => isOf(own, actor));
  const tombstone = {
    ...plainSibling(head.issue(head.vv), emptyBytes),
    kind: siblingKind.tombstone,
  };
  return putCoveringAll({ vv: join(head.vv, owned) }, tombstone);
}

function isOf(own: Actor, actor: Actor): boolean {
  return actor === own || actor === fillActor(own);
}
