/** The directives about this node's own disk and memory. */

import type { Appendfsync } from '../../storage/engine/group-commit.ts';
import type { Config } from '../config/config.ts';

/** LevelDB's write buffers and mapped tables, and Node's young generation under load. */
const besideTheCacheBytes = 84 * 1024 * 1024;

/** `cache-bytes` speaks of the process, so what comes with the records counts too, up to half. */
export function recordCacheBytes(config: Config): number {
  const cacheBytes = config.number('cache-bytes');
  return Math.max(cacheBytes / 2, cacheBytes - besideTheCacheBytes);
}

export function appendfsyncOf(config: Config): Appendfsync {
  const text = config.text('appendfsync');
  return text === 'always' || text === 'no' ? text : 'everysec';
}
