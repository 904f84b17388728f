/** CONFIG REWRITE: the file, with its includes, then says what is in force. */
import { readFileSync, writeFileSync } from 'node:fs';
import { bytesOf } from '../../base/byte-text.ts';
import { RedisError } from '../../base/errors.ts';
import { ConfReader } from './conf-reader.ts';
import { allDirectives, Config } from './config.ts';
import { replaceFile } from './replace-file.ts';
import { rewritten } from './rewriting.ts';
import type { Directive } from './values.ts';

/** Throws a RedisError. Whatever happens, the file is the old one or the new one. */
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
    const first = rewritten(readFileSync(bytesOf(path)), config, changedSince(path, config));
    writeFileSync(bytesOf(temporary), first);
    // An include behind a line may say otherwise, and the last word counts.
    overruleUsers(saidIn(temporary), config, defaultUser);
    const overruled = changedSince(temporary, config);
    writeFileSync(bytesOf(temporary), rewritten(first, config, overruled, true));
  });
}

/**
 * An include would bring back a deleted user, which is written as one that cannot log in, and what
 * the default user no longer is.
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

/** What the file says with its includes, as far as it is right. */
function saidIn(path: string): Config {
  const said = new Config();
  const reader = new ConfReader();
  reader.file(path);
  reader.give(said);
  return said;
}

/** What the file says otherwise than it is. */
function changedSince(path: string, config: Config): readonly Directive[] {
  const said = saidIn(path);
  return allDirectives.filter(
    ({ name, startOnly, lines }) =>
      (lines || !startOnly) && said.text(name) !== config.configured(name),
  );
}
