/**
 * What the system gives less of than the configuration asks for. `maxclients` is fitted to the
 * limit of open files, as in Redis: a client too many is told so, while the engine, the log and the
 * other nodes always find a descriptor. Node itself raises that limit as far as the system allows.
 * `cache-bytes` is fitted to the memory: in a small container the system would kill the process
 * once the cache has filled.
 */

import type { Log } from '../../base/runtime/ports.ts';
import type { Config } from '../config/config.ts';

/** For Node, the engine and its compactions, and links to some fifty other nodes. */
const ownFiles = 128;

/** For Node and the engine, and the requests in hand. */
const ownMemoryBytes = 192 * 1024 * 1024;

/** Memory for each byte of `cache-bytes`: records, collections, their loads and their garbage. */
const memoryPerCacheByte = 2;

/** How many clients fit. Half of a limit that is very low is left to them. */
function clientsWithin(openFilesMax: number): number {
  return Math.max(1, openFilesMax - Math.min(ownFiles, Math.ceil(openFilesMax / 2)));
}

/** From here on CONFIG SET refuses more than fits, too. */
export function fitMaxclients(config: Config, openFilesMax: number, log: Log): void {
  const most = clientsWithin(openFilesMax);
  const wanted = config.number('maxclients');
  if (wanted > most) {
    config.set([['maxclients', String(most)]]);
    log.warning('maxclients is reduced to fit the limit of open files (ulimit -n)', {
      maxclients: most,
      wanted,
      openFilesMax,
    });
  }
  const refusal = 'The operating system is not able to handle the specified number of clients';
  config.guard('maxclients', (text) =>
    Number(text('maxclients')) > most ? `${refusal}, try with ${most}` : undefined,
  );
}

/** A quarter of a memory that is very small is left to the cache. */
export function fitCache(config: Config, memoryMaxBytes: number, log: Log): void {
  const fitting = (memoryMaxBytes - ownMemoryBytes) / memoryPerCacheByte;
  const most = Math.floor(Math.max(fitting, memoryMaxBytes / 4));
  const wanted = config.number('cache-bytes');
  if (wanted <= most) return;
  config.give('cache-bytes', [String(most)]);
  log.warning('cache-bytes is reduced to fit the memory of this machine or container', {
    cacheBytes: most,
    wanted,
    memoryMaxBytes,
  });
}
