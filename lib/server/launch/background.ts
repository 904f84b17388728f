/**
 * Implements `daemonize yes`. The server runs in a detached child process. The parent exits once
 * the child accepts connections, or reports why it failed, so the next command in a script can rely
 * on a running server.
 */

import { rmSync, writeFileSync } from 'node:fs';
import { encodeLossless } from '../../base/byte-text.ts';
import type { Log } from '../../base/runtime/ports.ts';
import type { Config } from '../config/config.ts';
import { fileOf } from '../config/data-directory.ts';
import { spawnWithArguments } from './arguments.ts';

type News = { readonly fault?: string };

/**
 * Environment variable that marks the daemon process, which reports its startup result over IPC.
 */
const marker = 'REDYNAMO_IN_BACKGROUND';
const isInBackground = process.env[marker] !== undefined;

/** True if `daemonize` is set and this process is not the daemon itself. */
export function belongsInBackground(config: Config): boolean {
  return config.flag('daemonize') && !isInBackground;
}

export function serveInBackground(args: readonly string[], complain: (text: string) => void): void {
  const child = spawnWithArguments([...process.execArgv, ...process.argv.slice(1, 2)], args, {
    detached: true,
    env: { [marker]: 'yes' },
    outputs: ['ignore', 'ignore', 'ipc'],
  });
  child.on('message', ({ fault }: News) => {
    if (fault === undefined) process.exit(0);
    complain(fault);
  });
  child.on('exit', (code) => process.exit(code ?? 1));
}

/** Sends the startup result to the waiting parent process, if there is one. */
export function report(news: News): void {
  if (!isInBackground || !process.connected) return;
  process.send?.(news);
  if (news.fault === undefined) process.disconnect();
}

/** Writes `pidfile` and removes it on exit. A failure is logged but does not prevent startup. */
export function writePidFile(config: Config, log: Log): void {
  if (config.text('pidfile') === '') return;
  const name = fileOf(config, 'pidfile');
  try {
    writeFileSync(encodeLossless(name), `${process.pid}\n`);
    process.on('exit', () => rmSync(encodeLossless(name), { force: true }));
  } catch (error) {
    log.warning('failed to write the pidfile', { reason: String(error) });
  }
}
