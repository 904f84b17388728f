/** Reads and writes the ACL file (`aclfile`), which defines all users of this node. */
import { readFileSync, writeFileSync } from 'node:fs';
import { RedisError } from '../../base/errors.ts';
import { encodeLossless } from '../../base/lossless-utf8.ts';
import type { AclFile } from '../../commands/session/users.ts';
import { normalizeFileEncoding } from './conf-text.ts';
import { type Config, ConfigError } from './config.ts';
import { resolveDirectivePath } from './data-directory.ts';
import { replaceFile } from './replace-file.ts';

/**
 * Returns undefined if `aclfile` is not set. Throws a `ConfigError` if the configuration has both
 * `aclfile` and `user` lines.
 */
export function openAclFile(config: Config): AclFile | undefined {
  const name = config.text('aclfile');
  if (name === '') return undefined;
  if (config.text('user') !== '') {
    throw new ConfigError(
      'aclfile and user directives cannot be combined; define all users in one place',
    );
  }
  const path = resolveDirectivePath(config, 'aclfile');
  return {
    path: name,
    read: () =>
      orRedisError(`Error loading ACLs, opening file '${name}'`, () =>
        normalizeFileEncoding(readFileSync(encodeLossless(path))),
      ),
    write: (bytes) =>
      orRedisError('Error saving ACLs', () =>
        replaceFile(path, (temporary) => writeFileSync(encodeLossless(temporary), bytes)),
      ),
  };
}

function orRedisError<T>(context: string, run: () => T): T {
  try {
    return run();
  } catch (error) {
    if (!(error instanceof Error && 'syscall' in error)) throw error;
    throw new RedisError(`ERR ${context}: ${error.message.replace(/^\w+: |,.*$/gs, '')}`);
  }
}
