/** Type names as used by TYPE and the TYPE option of SCAN. */

import type { VisibleValue } from '../../model/strings/update.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import { collectionKindOf } from '../keyspace/access.ts';

const collectionTypes: { readonly [kind in ElementKind]: string } = {
  hash: 'hash',
  set: 'set',
  sortedSet: 'zset',
  list: 'list',
  stream: 'stream',
  string: 'string',
};

export function typeNameOf(value: VisibleValue | undefined): string {
  if (value === undefined) return 'none';
  const kind = collectionKindOf(value);
  return kind === undefined ? 'string' : collectionTypes[kind];
}
