/**
 * Keeps lists of element names (element-name-cache.ts) in the record cache, where they take a fifth of
 * the memory and stay about as long as the rows that they name.
 *
 *   key = 0 | the collection's storage key
 *   row = varint generation | (varint length | name) each
 */
import { ByteReader } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';
import { allocPooled, writeLatin1 } from '../../../base/bytes.ts';
import type { RecordKey } from '../../records/record-key.ts';
import type { RecordCache } from './record-cache.ts';

/** Maximum total length of a key and its names, so that the entry fits in the smallest slab. */
const maxPackedChars = 8192;

type ListKey = Pick<RecordKey, 'id' | 'hash32'>;

export class PackedNameLists {
  readonly #cache: () => RecordCache;
  /** Lists of an earlier generation are void. */
  #generation = 0;
  #isEmpty = true;

  constructor(cache: () => RecordCache) {
    this.#cache = cache;
  }

  /** Does nothing if the list is too long. Like any `RecordCache.put`, it invalidates views of rows. */
  put(meta: ListKey, names: ReadonlySet<string>): void {
    let chars = meta.id.length;
    for (const { length } of names) chars += 1 + length;
    if (chars > maxPackedChars || !isLatin1(meta.id)) return;
    const writer = new ByteWriter(chars).varint(this.#generation);
    for (const name of names)
      writer.varint(name.length).fill(name.length, (to, at) => writeLatin1(to, at, name));
    this.#cache().put(hashOf(meta), keyOf(meta), writer.finish());
    this.#isEmpty = false;
  }

  /** Removes and returns the list of a key. */
  take(meta: ListKey): Set<string> | undefined {
    if (this.#isEmpty || !isLatin1(meta.id)) return undefined;
    const [cache, key] = [this.#cache(), keyOf(meta)];
    const row = cache.get(hashOf(meta), key);
    if (row === undefined) return undefined;
    cache.remove(hashOf(meta), key);
    const reader = new ByteReader('a list of element names', row);
    if (reader.varint() !== this.#generation) return undefined;
    const names = new Set<string>();
    while (!reader.isAtEnd) names.add(reader.latin1());
    return names;
  }

  clear(): void {
    this.#generation += 1;
    this.#isEmpty = true;
  }
}

/** The ID of a very long key is a digest, which starts with a wider character. */
function isLatin1(id: string): boolean {
  return id.charCodeAt(0) <= 0xff;
}

function hashOf({ hash32 }: ListKey): number {
  return ~hash32 >>> 0;
}

function keyOf({ id }: ListKey): Buffer {
  const key = allocPooled(1 + id.length);
  key[0] = 0;
  writeLatin1(key, 1, id);
  return key;
}
