/** Reads the data that `import` and `restore` upload, from files or from a running server. */

import { createReadStream, readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { CodecError } from '../../base/byte-reader.ts';
import { parseManifest } from '../../commands/load/aof-manifest.ts';
import { connectToSource } from '../launch/source-socket.ts';
import { SourceError, SourceLink } from '../live-import/source-link.ts';
import { type Endpoint, formatEndpoint } from './endpoint.ts';
import { ToolError } from './errors.ts';
import type { Tool } from './tool.ts';

export interface ImportInput {
  /** Undefined while the size is unknown. */
  totalBytes: number | undefined;
  read(): AsyncIterable<Buffer>;
}

const pieceBytes = 512 * 1024;

/** The parts of a multi-part AOF are concatenated, which makes them one AOF with a preamble. */
export function fileInput(path: string): ImportInput {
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
  const { host, port, path, tls, user = '', password = '' } = source;
  const input: ImportInput = {
    totalBytes: undefined,
    async *read() {
      const socket = connectToSource(path === undefined ? { host, port } : { path }, tls);
      const link = new SourceLink(socket, tool.replyTimeoutMs);
      tool.onEnd(() => link.close());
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
