/** Reads the data that `import` and `restore` upload, from files, a bucket or a running server. */

import { createReadStream, readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { CodecError } from '../../base/byte-reader.ts';
import { parseManifest } from '../../commands/load/aof-manifest.ts';
import { formatS3Url, isS3Url } from '../backup/s3-url.ts';
import { gunzipIfCompressed } from '../launch/gzip.ts';
import { SourceError } from '../live-import/source-link.ts';
import { listDatedBackups, openBucket } from './bucket.ts';
import { type Endpoint, formatEndpoint } from './endpoint.ts';
import { ToolError } from './errors.ts';
import { openSourceLink } from './source.ts';
import type { Tool } from './tool.ts';

export interface ImportInput {
  /** Undefined while the size is unknown. */
  totalBytes: number | undefined;
  read(): AsyncIterable<Buffer>;
}

const pieceBytes = 512 * 1024;

/** Opens a file or an object, which may be compressed. */
export function storedInput(tool: Tool, from: string): ImportInput {
  const stored = isS3Url(from) ? objectInput(tool, from) : fileInput(from);
  let storedBytes = 0;
  async function* counted(): AsyncGenerator<Buffer> {
    for await (const piece of stored.read()) {
      storedBytes += piece.length;
      yield piece;
    }
  }
  const input: ImportInput = {
    totalBytes: stored.totalBytes,
    async *read() {
      let bytes = 0;
      try {
        for await (const piece of gunzipIfCompressed(counted())) {
          bytes += piece.length;
          // The size of compressed data is estimated from the ratio so far.
          input.totalBytes =
            stored.totalBytes && Math.round((stored.totalBytes * bytes) / storedBytes);
          yield piece;
        }
      } catch (error) {
        throw error instanceof CodecError ? new ToolError(`${from}: ${error.message}`) : error;
      }
    },
  };
  return input;
}

/** A URL that ends with a slash stands for the newest backup under that prefix. */
function objectInput(tool: Tool, url: string): ImportInput {
  const { location, store } = openBucket(tool, url);
  const input: ImportInput = {
    totalBytes: undefined,
    async *read() {
      const name = location.name || (await listDatedBackups(store)).at(-1);
      if (name === undefined) throw new ToolError(`there are no backups under ${url}`);
      if (location.name === '') tool.terminal.note(`Reading ${formatS3Url({ ...location, name })}`);
      yield* store.read(name, (bytes) => {
        input.totalBytes = bytes;
      });
    },
  };
  return input;
}

/** The parts of a multi-part AOF are concatenated, which makes them one AOF with a preamble. */
function fileInput(path: string): ImportInput {
  const paths = listFiles(path);
  return {
    totalBytes: paths.reduce((sum, part) => sum + statSync(part).size, 0) || undefined,
    async *read() {
      for (const part of paths) yield* createReadStream(part, { highWaterMark: pieceBytes });
    },
  };
}

function listFiles(path: string): readonly string[] {
  if (statSync(path).isDirectory()) {
    const [manifest, ...others] = readdirSync(path).filter((name) => name.endsWith('.manifest'));
    if (manifest !== undefined && others.length === 0) return listFiles(join(path, manifest));
    throw new ToolError(`${path} is a directory; name a dump, an AOF or an AOF manifest`);
  }
  if (!path.endsWith('.manifest')) return [path];
  try {
    return parseManifest(readFileSync(path)).map((name) => join(dirname(path), name));
  } catch (error) {
    throw error instanceof CodecError ? new ToolError(`${path}: ${error.message}`) : error;
  }
}

/** Downloads a snapshot, as `redis-cli --rdb` does. */
export function snapshotInput(tool: Tool, source: Endpoint): ImportInput {
  const { user = '', password = '' } = source;
  const input: ImportInput = {
    totalBytes: undefined,
    async *read() {
      const link = openSourceLink(tool, source);
      try {
        await link.handshake({ user, password });
        await link.requestSnapshot();
        yield* link.readSnapshot((bytes) => {
          input.totalBytes = bytes;
        });
      } catch (error) {
        if (!(error instanceof SourceError)) throw error;
        throw new ToolError(
          `cannot copy from ${formatEndpoint(source)}: ${error.message}`,
          'connection',
        );
      } finally {
        link.close();
      }
    },
  };
  return input;
}
