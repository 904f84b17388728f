/**
 * What a decision on a key must know. A write whose node died on the way may be held by one member
 * alone, as after a power cut of all, or still be on its way. A unit of work would be lost by half
 * if one of its keys were decided on without it and the other one with it. So a decision waits for
 * the last messages of a member that is gone; and for a while after a process has ended or begun,
 * all owners are asked that are there, and not R of them. So they are while one of them may lack
 * records that it has held.
 */
import { isLater, type Later } from '../../../base/later.ts';
import type { LastMessages } from '../../../cluster/leadership/last-messages.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { Place } from '../../../storage/records/place.ts';
import type { Damage } from '../common/damage.ts';
import type { TermsView } from '../common/parts.ts';

export function readToDecide<T>(
  parts: {
    readonly damage: Damage;
    readonly lastMessages: Pick<LastMessages, 'areRecent' | 'arrived'>;
    readonly ring: RingView;
    readonly terms: TermsView;
  },
  place: Place,
  r: number,
  read: (r: number) => Later<T>,
): Later<T> {
  const { damage, lastMessages, ring, terms } = parts;
  const { arrived } = lastMessages;
  if (isLater(arrived)) return arrived.then(() => readToDecide(parts, place, r, read));
  const owners = ring.ownersOf(place.slot);
  const isUsual = !terms.hasNewMember && !lastMessages.areRecent;
  if (isUsual && !damage.isPossibleAmong(owners)) return read(r);
  // One that has fallen silent would hold up everything until it counts as down.
  const readMost = (count: number): Later<T> => {
    if (count <= r) return read(r);
    const known = read(count);
    // One of them may go meanwhile.
    return isLater(known) ? known.then(undefined, () => readMost(count - 1)) : known;
  };
  return readMost(owners.filter((owner) => ring.verdict(owner) === 'up').length);
}
