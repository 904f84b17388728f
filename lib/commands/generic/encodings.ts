/**
 * Computes the encoding that Redis 7.0 would use for a collection, given the configured size
 * limits. This server does not use these encodings, but tools and tests query them with OBJECT
 * ENCODING.
 */
import { fromMapKey } from '../../base/bytes.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import { parseInt64 } from '../../model/strings/integers.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import type { Settings } from '../settings/settings.ts';

/** Inspects elements only if the collection is small enough for a compact encoding. */
export function redisEncodingOf(elements: KeyElements, settings: Settings): string {
  const fitsListpack = (type: 'hash' | 'zset', texts: (element: Element) => readonly string[]) => {
    const maxBytes = settings.number(`${type}-max-listpack-value`);
    return (
      elements.size <= settings.number(`${type}-max-listpack-entries`) &&
      every(elements, (element) => texts(element).every(({ length }) => length <= maxBytes))
    );
  };
  switch (elements.kind) {
    case 'hash':
      return fitsListpack('hash', ({ name, value }) => [name, value]) ? 'listpack' : 'hashtable';
    case 'sortedSet':
      return fitsListpack('zset', ({ name }) => [name]) ? 'listpack' : 'skiplist';
    case 'set': {
      const isSmall = elements.size <= settings.number('set-max-intset-entries');
      return isSmall && every(elements, isInteger) ? 'intset' : 'hashtable';
    }
    case 'list':
      return 'quicklist';
    case 'stream':
      return 'stream';
  }
}

function every(elements: Iterable<Element>, predicate: (element: Element) => boolean): boolean {
  for (const element of elements) if (!predicate(element)) return false;
  return true;
}

function isInteger({ name }: Element): boolean {
  return parseInt64(fromMapKey(name)) !== undefined;
}
