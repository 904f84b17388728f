/** How each collection type arranges its elements in pages. */
import { unorderedLayout } from '../../../model/collections/elements.ts';
import type { ElementLayout } from '../../../model/collections/paged-store.ts';
import { elementKinds } from '../../engine/element-keys.ts';

/** The first byte of a pending entry's value (commands/stream/stream-format.ts). */
const pendingEntryTag = 4;

const layouts: ReadonlyMap<number, ElementLayout> = new Map<number, ElementLayout>([
  [elementKinds.sortedSet, { primaryOrder: 'hash', isSortedByValue: () => true }],
  [elementKinds.list, { primaryOrder: 'name', isSortedByValue: () => false }],
  [
    elementKinds.stream,
    { primaryOrder: 'name', isSortedByValue: (value) => value.charCodeAt(0) === pendingEntryTag },
  ],
]);

export function layoutOf(kind: number): ElementLayout {
  return layouts.get(kind) ?? unorderedLayout;
}
