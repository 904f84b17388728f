/** How each collection type arranges its elements in pages. */
import { hashLayout, unorderedLayout } from '../../../model/collections/elements.ts';
import type { ElementLayout } from '../../../model/collections/paged-store.ts';
import { elementKinds } from '../../engine/element-keys.ts';

/** The first byte of a pending entry's value (commands/stream/stream-format.ts). */
const pendingEntryTag = 4;

const layouts: ReadonlyMap<number, ElementLayout> = new Map<number, ElementLayout>([
  [elementKinds.hash, hashLayout],
  [elementKinds.sortedSet, { primaryOrder: 'hash', sortKeyOf: (score) => score }],
  [elementKinds.list, { primaryOrder: 'name', sortKeyOf: () => undefined }],
  [elementKinds.string, { primaryOrder: 'name', sortKeyOf: () => undefined }],
  [
    elementKinds.stream,
    {
      primaryOrder: 'name',
      sortKeyOf: (value) => (value.charCodeAt(0) === pendingEntryTag ? value : undefined),
    },
  ],
]);

export function layoutOf(kind: number): ElementLayout {
  return layouts.get(kind) ?? unorderedLayout;
}
