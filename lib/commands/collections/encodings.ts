/**
 * Computes the encoding that Redis would use for a collection, given the configured size
 * limits. This server does not use these encodings, but tools and tests query them with OBJECT
 * ENCODING.
 */

import { fromMapKey } from '../../base/bytes.ts';
import { fieldValueOf } from '../../model/collections/hash-fields.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import { parseInt64 } from '../../model/strings/integers.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { isRedis74 } from '../protocol/redis-version.ts';
import type { Settings } from '../settings/settings.ts';

/** Inspects elements only if the collection is small enough for a compact encoding. */
export function redisEncodingOf(elements: KeyElements, settings: Settings): string {
  const fitsListpack = (
    type: 'hash' | 'zset' | 'set',
    texts: (element: Element) => readonly string[],
  ) => {
    const maxBytes = settings.number(`${type}-max-listpack-value`);
    return (
      elements.size <= settings.number(`${type}-max-listpack-entries`) &&
      every(elements, (element) => texts(element).every(({ length }) => length <= maxBytes))
    );
  };
  switch (elements.kind) {
    case 'hash':
      if (!fitsListpack('hash', ({ name, value }) => [name, fieldValueOf(value)]))
        return 'hashtable';
      return elements.expiring === undefined ? 'listpack' : 'listpackex';
    case 'sortedSet':
      return fitsListpack('zset', ({ name }) => [name]) ? 'listpack' : 'skiplist';
    case 'set': {
      const isSmall = elements.size <= settings.number('set-max-intset-entries');
      if (isSmall && every(elements, isInteger)) return 'intset';
      const isPacked = isRedis74({ settings }) && fitsListpack('set', ({ name }) => [name]);
      return isPacked ? 'listpack' : 'hashtable';
    }
    case 'list':
      return isRedis74({ settings }) && fitsOneNode(elements, settings) ? 'listpack' : 'quicklist';
    case 'stream':
      return 'stream';
    case 'string':
      return 'raw';
  }
}

/** A negative limit selects a size in bytes, from 4 KB for -1 to 64 KB for -5. */
function fitsOneNode(list: KeyElements, settings: Settings): boolean {
  const limit = settings.number('list-max-listpack-size');
  let bytesLeft = limit < 0 ? 2048 * 2 ** -limit : 8192;
  const fits = ({ value }: Element): boolean => {
    bytesLeft -= value.length + 2;
    return bytesLeft >= 0;
  };
  return (limit < 0 || list.size <= limit) && every(list, fits);
}

function every(elements: Iterable<Element>, predicate: (element: Element) => boolean): boolean {
  for (const element of elements) if (!predicate(element)) return false;
  return true;
}

function isInteger({ name }: Element): boolean {
  return parseInt64(fromMapKey(name)) !== undefined;
}
