/**
 * Lowers settings that exceed the system's resources.
 *
 * As in Redis, `maxclients` is capped by the open file limit, so that excess clients get an error
 * while the storage engine, the log and peer connections always have descriptors. Node.js itself
 * raises that limit as far as the system allows. `cache-bytes` is capped by the available memory;
 * otherwise a process in a small container would be killed once its cache filled up.
 */

import type { Log } from '../../base/runtime/interfaces.ts';
import type { Config } from '../config/config.ts';

/**
 * Descriptors reserved for Node.js, the storage engine and its compactions, and connections to
 * about fifty peers.
 */
const reservedDescriptors = 128;

/** Memory reserved for Node.js, the storage engine and in-flight requests. */
const reservedMemoryBytes = 192 * 1024 * 1024;

/**
 * Bytes of memory needed per byte of `cache-bytes`, allowing for records, collections, collection
 * loading and uncollected garbage.
 */
const memoryPerCacheByte = 2;

/**
 * Returns the number of clients that the open file limit allows. Clients get half of a very low
 * limit.
 */
function clientsWithin(maxOpenFiles: number): number {
  return Math.max(1, maxOpenFiles - Math.min(reservedDescriptors, Math.ceil(maxOpenFiles / 2)));
}

/** Caps `maxclients` to fit the open file limit and makes CONFIG SET reject higher values. */
export function capMaxclients(config: Config, maxOpenFiles: number, log: Log): void {
  const limit = clientsWithin(maxOpenFiles);
  const wanted = config.number('maxclients');
  if (wanted > limit) {
    config.set([['maxclients', String(limit)]]);
    log.warning('maxclients was reduced to fit the open file limit (ulimit -n)', {
      maxclients: limit,
      wanted,
      openFilesMax: maxOpenFiles,
    });
  }
  const refusal = 'The operating system is not able to handle the specified number of clients';
  config.addValidator('maxclients', (text) =>
    Number(text('maxclients')) > limit ? `${refusal}, try with ${limit}` : undefined,
  );
}

/**
 * Caps `cache-bytes` to fit the available memory. The cap is never below a quarter of that memory.
 */
export function capCacheBytes(config: Config, maxMemoryBytes: number, log: Log): void {
  const fitting = (maxMemoryBytes - reservedMemoryBytes) / memoryPerCacheByte;
  const limit = Math.floor(Math.max(fitting, maxMemoryBytes / 4));
  const wanted = config.number('cache-bytes');
  if (wanted <= limit) return;
  config.applyDirective('cache-bytes', [String(limit)]);
  log.warning('cache-bytes was reduced to fit the memory of this machine or container', {
    cacheBytes: limit,
    wanted,
    memoryMaxBytes: maxMemoryBytes,
  });
}
