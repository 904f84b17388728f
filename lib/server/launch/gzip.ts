/** Compresses and decompresses backups as they stream. */

import { pipeline, Readable, type Transform } from 'node:stream';
import { constants, createGunzip, createGzip, gunzipSync } from 'node:zlib';
import { CodecError } from '../../base/byte-reader.ts';
import { noop } from '../../base/maybe-promise.ts';
import { type BackupStore, gzipSuffix } from '../backup/backup-store.ts';

const chunkSize = 256 * 1024;
const gzipMagic = 0x1f8b;

export function gzip(chunks: AsyncIterable<Buffer>): AsyncIterable<Buffer> {
  return through(chunks, () => createGzip({ chunkSize }));
}

/** Passes other data through unchanged. Throws a `CodecError` if the compressed data is damaged. */
export async function* gunzipIfCompressed(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  const rest = chunks[Symbol.asyncIterator]();
  let start: Buffer = Buffer.alloc(0);
  while (start.length < 2) {
    const next = await rest.next();
    if (next.done) break;
    start = Buffer.concat([start, next.value]);
  }
  async function* all(): AsyncGenerator<Buffer> {
    if (start.length > 0) yield start;
    yield* { [Symbol.asyncIterator]: () => rest };
  }
  try {
    const isCompressed = start.length >= 2 && start.readUInt16BE(0) === gzipMagic;
    yield* isCompressed ? through(all(), () => createGunzip({ chunkSize })) : all();
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    throw code?.startsWith('Z_') ? new CodecError(`the gzip data is damaged: ${message}`) : error;
  }
}

/** Returns a store that compresses the backups whose names end in `.gz`. */
export function withGzip(store: BackupStore): BackupStore {
  return {
    write: (name, chunks) => store.write(name, name.endsWith(gzipSuffix) ? gzip(chunks) : chunks),
    readHeader: async (name) => {
      const bytes = await store.readHeader(name);
      return name.endsWith(gzipSuffix) ? gunzipStart(bytes) : bytes;
    },
    discardUnfinished: (name) => store.discardUnfinished(name),
    sizeOf: (name) => store.sizeOf(name),
    remove: (name) => store.remove(name),
  };
}

/** Returns no bytes if the file is not compressed after all. */
function gunzipStart(bytes: Buffer): Buffer {
  try {
    return gunzipSync(bytes, { finishFlush: constants.Z_SYNC_FLUSH });
  } catch {
    return Buffer.alloc(0);
  }
}

/** Reads nothing until the result is read. An error on either side ends the other. */
async function* through(
  chunks: AsyncIterable<Buffer>,
  createTransform: () => Transform,
): AsyncGenerator<Buffer> {
  yield* pipeline(Readable.from(chunks, { objectMode: false }), createTransform(), noop);
}
