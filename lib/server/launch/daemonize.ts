/**
 * Implements `daemonize yes`. The server runs in a detached child process. The parent exits once
 * the child accepts connections, or reports why it failed, so the next command in a script can rely
 * on a running server.
 */

import { rmSync, writeFileSync } from 'node:fs';
import { encodeLossless } from '../../base/lossless-utf8.ts';
import type { Log } from '../../base/runtime/interfaces.ts';
import type { Config } from '../config/config.ts';
import { resolveDirectivePath } from '../config/data-directory.ts';
import { spawnWithArguments } from './arguments.ts';

type StartupResult = { readonly fault?: string };

/**
 * Environment variable that marks the daemon process, which reports its startup result over IPC.
 */
const marker = 'REDYNAMO_IN_BACKGROUND';
const isDaemon = process.env[marker] !== undefined;

/** True if `daemonize` is set and this process is not the daemon itself. */
export function shouldDaemonize(config: Config): boolean {
  return config.flag('daemonize') && !isDaemon;
}

export function spawnDaemon(args: readonly string[], printError: (text: string) => void): void {
  const child = spawnWithArguments([...process.execArgv, ...process.argv.slice(1, 2)], args, {
    detached: true,
    env: { [marker]: 'yes' },
    outputs: ['ignore', 'ignore', 'ipc'],
  });
  child.on('message', ({ fault }: StartupResult) => {
    if (fault === undefined) process.exit(0);
    printError(fault);
  });
  child.on('exit', (code) => process.exit(code ?? 1));
}

/** Sends the startup result to the waiting parent process, if there is one. */
export function reportStartupResult(result: StartupResult): void {
  if (!isDaemon || !process.connected) return;
  process.send?.(result);
  if (result.fault === undefined) process.disconnect?.();
}

/** Writes `pidfile` and removes it on exit. A failure is logged but does not prevent startup. */
export function writePidFile(config: Config, log: Log): void {
  if (config.text('pidfile') === '') return;
  const name = resolveDirectivePath(config, 'pidfile');
  try {
    writeFileSync(encodeLossless(name), `${process.pid}\n`);
    process.on('exit', () => rmSync(encodeLossless(name), { force: true }));
  } catch (error) {
    log.warning('failed to write the pidfile', { reason: String(error) });
  }
}
