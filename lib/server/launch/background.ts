/**
 * `daemonize yes`: another process serves, without a terminal, and this one ends as soon as clients
 * are served, or with the reason why they are not. So the next line of a script finds a server.
 */

import { rmSync, writeFileSync } from 'node:fs';
import { bytesOf } from '../../base/byte-text.ts';
import type { Log } from '../../base/runtime/ports.ts';
import type { Config } from '../config/config.ts';
import { fileOf } from '../config/data-directory.ts';
import { spawnWithArguments } from './arguments.ts';

type News = { readonly fault?: string };

/** Set for the process that serves, which has a channel to tell how its start went. */
const marker = 'REDYNAMO_IN_BACKGROUND';
const isInBackground = process.env[marker] !== undefined;

/** Whether the process that serves is still to be started. */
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

/** Tells the process that waits, if there is one. */
export function report(news: News): void {
  if (!isInBackground || !process.connected) return;
  process.send?.(news);
  if (news.fault === undefined) process.disconnect();
}

/** `pidfile`, for as long as the process lives. That it cannot be written stops nothing. */
export function writePidFile(config: Config, log: Log): void {
  if (config.text('pidfile') === '') return;
  const name = fileOf(config, 'pidfile');
  try {
    writeFileSync(bytesOf(name), `${process.pid}\n`);
    process.on('exit', () => rmSync(bytesOf(name), { force: true }));
  } catch (error) {
    log.warning('the pidfile cannot be written', { reason: String(error) });
  }
}
