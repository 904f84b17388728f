/**
 * The names of the function libraries that this node has heard of, kept over restarts so that the
 * first call need not search all keys for them. They are only a hint: where the row is missing,
 * damaged or behind, that search finds the rest (commands/script-cache/function-cache.ts).
 *
 *   row `libraries` = u8 version 1 | the names in latin1, with spaces between
 */
import { StoreError } from '../../base/errors.ts';
import { nothing } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { KeptNames } from '../../commands/script-cache/function-cache.ts';
import { readMeta, sealMeta } from '../../storage/engine/meta.ts';
import type { Store } from '../../storage/engine/store.ts';

const rowName = 'libraries';
const version = '\x01';

export async function keptLibraryNames(store: Store, { hashes }: System): Promise<KeptNames> {
  let kept = await readText(store);
  return {
    atStart: kept.slice(version.length).match(/[^ ]+/g) ?? [],
    keep: (names) => {
      const text = version + [...names].sort().join(' ');
      if (text === kept) return;
      kept = text;
      const row = sealMeta(rowName, Buffer.from(text, 'latin1'), hashes.crc32);
      store.write([row]).listen(nothing, nothing);
    },
  };
}

async function readText(store: Store): Promise<string> {
  try {
    const text = (await readMeta(store, rowName))?.toString('latin1');
    return text?.startsWith(version) === true ? text : version;
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    // Unlike any text, so that the row is written anew.
    return '';
  }
}
