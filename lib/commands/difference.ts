/** The difference of sets, for SDIFF and ZDIFF. */
import { Elements } from '../model/collections/elements.ts';
import type { Element } from '../model/collections/ordering.ts';
import type { Members } from './gathering.ts';

/** From this ratio of sizes on it is quicker to list a set than to ask it for each member. */
const smallerBy = 4;

/** The members of the first set that are in no other. */
export function* difference([first, ...others]: readonly Members[]): Iterable<Element> {
  if (first === undefined) return;
  // Much smaller ones are asked as one: many of them must not cost the size of the first each.
  const larger = others.filter(({ size }) => size * smallerBy >= first.size);
  const ofSmaller = new Elements();
  for (const set of others) {
    if (set.size * smallerBy < first.size) for (const { name } of set) ofSmaller.set(name, '');
  }
  for (const member of first) {
    const { name } = member;
    if (!ofSmaller.has(name) && !larger.some((set) => set.has(name))) yield member;
  }
}
