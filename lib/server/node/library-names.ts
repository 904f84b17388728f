/**
 * Persists the names of known function libraries, so that the first call after a restart need not
 * scan all keys. The list is only an optimization: if it is missing, corrupt or stale, the scan
 * finds the remaining libraries (commands/script-cache/function-cache.ts).
 *
 *   row `libraries` = u8 version 1 | space-separated names in latin1
 */
import { StoreError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { LibraryNameStore } from '../../commands/script-cache/function-cache.ts';
import { encodeNodeMetadata, readNodeMetadata } from '../../storage/engine/node-metadata.ts';
import type { Store } from '../../storage/engine/store.ts';

const rowName = 'libraries';
const version = '\x01';

export async function loadLibraryNames(
  store: Store,
  { hashes }: System,
): Promise<LibraryNameStore> {
  let stored = await readText(store);
  return {
    atStart: stored.slice(version.length).match(/[^ ]+/g) ?? [],
    save: (names) => {
      const text = version + [...names].sort().join(' ');
      if (text === stored) return;
      stored = text;
      const row = encodeNodeMetadata(rowName, Buffer.from(text, 'latin1'), hashes.crc32);
      store.write([row]).listen(noop, noop);
    },
  };
}

async function readText(store: Store): Promise<string> {
  try {
    const text = (await readNodeMetadata(store, rowName))?.toString('latin1');
    return text?.startsWith(version) === true ? text : version;
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    // An empty string differs from every valid row, which forces the next save to rewrite it.
    return '';
  }
}
