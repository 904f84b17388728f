/**
 * Implements CONFIG REWRITE: updates the configuration file so that, together with its includes, it
 * reproduces the running configuration.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { encodeLossless } from '../../base/byte-text.ts';
import { RedisError } from '../../base/errors.ts';
import { ConfReader } from './conf-reader.ts';
import { allDirectives, Config } from './config.ts';
import { replaceFile } from './replace-file.ts';
import { rewritten } from './rewriting.ts';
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
    const first = rewritten(readFileSync(encodeLossless(path)), config, changedSince(path, config));
    writeFileSync(encodeLossless(temporary), first);
    // A later include may override a rewritten line. The last value wins, so append those
    // directives again at the end.
    overruleUsers(saidIn(temporary), config, defaultUser);
    const overruled = changedSince(temporary, config);
    writeFileSync(encodeLossless(temporary), rewritten(first, config, overruled, true));
  });
}

/**
 * Overrides stale `user` lines in included files, which would otherwise restore a deleted user or
 * the default user's old rules. A deleted user is written as disabled.
 */
function overruleUsers(said: Config, config: Config, defaultUser: string): void {
  const names = (from: Config) =>
    from
      .text('user')
      .replaceAll(/ [^\n]*/g, '')
      .split('\n');
  const kept = new Set(['', ...names(config)]);
  for (const name of names(said)) {
    const line = name === 'default' ? defaultUser : `${name} off`;
    if (!kept.has(name)) config.give('user', line.split(' '));
  }
}

/** Loads the file and its includes into a new `Config`, ignoring invalid lines. */
function saidIn(path: string): Config {
  const said = new Config();
  const reader = new ConfReader();
  reader.file(path);
  reader.give(said);
  return said;
}

/** Returns the directives whose values in the file differ from the running configuration. */
function changedSince(path: string, config: Config): readonly Directive[] {
  const said = saidIn(path);
  return allDirectives.filter(
    ({ name, startOnly, lines }) =>
      (lines || !startOnly) && said.text(name) !== config.configured(name),
  );
}
