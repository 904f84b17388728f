/**
 * Implements CONFIG REWRITE: updates the configuration file so that, together with its includes, it
 * reproduces the running configuration.
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { RedisError } from '../../base/errors.ts';
import { encodeLossless } from '../../base/lossless-utf8.ts';
import { ConfReader } from './conf-reader.ts';
import { allDirectives, Config } from './config.ts';
import { replaceFile } from './replace-file.ts';
import { rewriteConfText } from './rewrite-text.ts';
import type { Directive } from './values.ts';

/** Replaces the configuration file atomically. Throws a `RedisError` on an I/O error. */
export function rewriteConfFile(config: Config, defaultUser: string): void {
  try {
    rewrite(config, defaultUser);
  } catch (error) {
    if (!(error instanceof Error && 'syscall' in error)) throw error;
    const reason = error.message.replace(/^\w+: |,.*$/gs, '');
    throw new RedisError(`ERR Rewriting config file: ${reason}`);
  }
}

function rewrite(config: Config, defaultUser: string): void {
  const path = config.file;
  replaceFile(path, (temporary) => {
    const first = rewriteConfText(
      readFileSync(encodeLossless(path)),
      config,
      findChangedDirectives(path, config),
    );
    writeFileSync(encodeLossless(temporary), first);
    // A later include may override a rewritten line. The last value wins, so append those
    // directives again at the end.
    overrideIncludedUsers(loadConfigFile(temporary), config, defaultUser);
    const overridden = findChangedDirectives(temporary, config);
    writeFileSync(encodeLossless(temporary), rewriteConfText(first, config, overridden, true));
  });
}

/**
 * Overrides stale `user` lines in included files, which would otherwise restore a deleted user or
 * the default user's old rules. A deleted user is written as disabled.
 */
function overrideIncludedUsers(fileConfig: Config, config: Config, defaultUser: string): void {
  const names = (from: Config) =>
    from
      .text('user')
      .replaceAll(/ [^\n]*/g, '')
      .split('\n');
  const currentUsers = new Set(['', ...names(config), ...config.externalUsers]);
  for (const name of names(fileConfig)) {
    const line = name === 'default' ? defaultUser : `${name} off`;
    if (!currentUsers.has(name)) config.applyDirective('user', line.split(' '));
  }
}

/** Loads the file and its includes into a new `Config`, ignoring invalid lines and value files. */
function loadConfigFile(path: string): Config {
  const fileConfig = new Config();
  const reader = new ConfReader();
  reader.file(path);
  reader.dropExternal();
  reader.applyValid(fileConfig);
  return fileConfig;
}

/** Returns the directives whose values in the file differ from the running configuration. */
function findChangedDirectives(path: string, config: Config): readonly Directive[] {
  const fileConfig = loadConfigFile(path);
  return allDirectives.filter(
    ({ name, startOnly, lines }) =>
      (lines || !startOnly) &&
      !config.externalValues.has(name) &&
      fileConfig.text(name) !== config.configured(name),
  );
}
