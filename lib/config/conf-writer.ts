/** CONFIG REWRITE: the file, with its includes, then says what is in force. */
import {
  chmodSync,
  chownSync,
  closeSync,
  fsyncSync,
  openSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname } from 'node:path';
import { bytesOf } from '../base/byte-text.ts';
import { RedisError } from '../base/errors.ts';
import { ConfReader } from './conf-reader.ts';
import { allDirectives, Config } from './config.ts';
import type { Directive } from './directives.ts';
import { rewritten } from './rewriting.ts';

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
  const path = realpathSync(config.file);
  const temporary = `${path}.rewrite`;
  const { mode, uid, gid } = statSync(path);
  try {
    writeFileSync(temporary, '', { mode: 0o600 });
    chownSync(temporary, uid, gid);
    chmodSync(temporary, mode);
    const first = rewritten(readFileSync(path), config, changedSince(path, config));
    writeFileSync(temporary, first);
    // An include behind a line may say otherwise, and the last word counts.
    overruleUsers(saidIn(temporary), config, defaultUser);
    const overruled = changedSince(temporary, config);
    writeFileSync(temporary, rewritten(first, config, overruled, true));
    sync(temporary);
    renameSync(temporary, path);
    sync(dirname(path));
  } catch (error) {
    rmSync(temporary, { force: true });
    throw error;
  }
}

/**
 * An include would bring back a deleted user, which is written as one that cannot log in, and what
 * the default user no longer is.
 */
function overruleUsers(said: Config, config: Config, defaultUser: string): void {
  const names = (from: Config) => from.text('user').replaceAll(/ .*/g, '').split('\n');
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

/** What the file or directory holds is on the disk. */
export function sync(path: string): void {
  const file = openSync(bytesOf(path), 'r');
  fsyncSync(file);
  closeSync(file);
}
