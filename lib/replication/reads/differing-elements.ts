/** Compares a page of another owner's collection elements with the local rows. */

import { keySuccessor } from '../../storage/engine/keys.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import { encodedRecordInRow } from '../../storage/records/stored-record.ts';
import type { ElementsPage } from './element-messages.ts';

type Elements = ElementsPage['elements'];

const rowsPerRead = 1000;

/**
 * Returns the elements that are missing or different on the local disk. `elements` must be in
 * storage order, so that one range scan replaces a lookup per element.
 */
export async function findDifferingElements(
  store: Store,
  meta: RecordKey,
  elements: Elements,
): Promise<Elements> {
  const [first, last] = [elements[0], elements.at(-1)];
  if (first === undefined || last === undefined) return [];
  const keyOf = (element: Buffer): Buffer => Buffer.concat([meta.storageKey, element]);
  const cursor = store.cursor({
    from: keyOf(first.element),
    to: keySuccessor(keyOf(last.element)),
  });
  const differing: Elements[number][] = [];
  let at = 0;
  try {
    for (;;) {
      const rows = await cursor.next(rowsPerRead);
      if (rows.length === 0) break;
      for (const { key, value } of rows) {
        const name = key.subarray(meta.storageKey.length);
        let order = -1;
        for (; at < elements.length && order < 0; at += 1) {
          const remote = elements[at] as Elements[number];
          order = remote.element.compare(name);
          if (order > 0) break;
          const isSame =
            order === 0 &&
            store.verify(key, value) &&
            encodedRecordInRow(value).equals(remote.record);
          if (!isSame) differing.push(remote);
        }
      }
    }
  } finally {
    await cursor.close();
  }
  return [...differing, ...elements.slice(at)];
}
