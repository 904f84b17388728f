/**
 * Keeps secrets on the command line out of the process list, which every local user can read. A
 * process masks its own arguments as soon as it starts, and passes the real ones to its children
 * through a pipe. This runs before the program is loaded, so it cannot use the directive table.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { decodeLossless } from '../../base/lossless-utf8.ts';

/** Set for a child whose standard input holds its arguments, as a JSON array. */
const pipedMarker = 'REDYNAMO_ARGUMENTS_ON_STDIN';
/** Captures the option, and the separator if the value is in the same argument. */
const secretOption =
  /^(--(?:[\w-]*(?:pass|auth|user|secret)|rename-command))(?:=?$|[\t-\r ]+$|([=\s]))/i;
/** One character, because a process title cannot be longer than the original command line. */
const mask = '*';

/** Returns the arguments after the program name, and masks the secret ones. Call it only once. */
export function takeArguments(): readonly string[] {
  if (process.env[pipedMarker] !== undefined) {
    delete process.env[pipedMarker];
    return JSON.parse(readFileSync(0, 'utf8'));
  }
  const args = exactArguments();
  if (args.some((arg) => secretOption.test(arg))) {
    const launcher = rawCommandLine()?.slice(0, -args.length) ?? ['redynamo'];
    setTitle([...launcher, ...maskSecrets(args)].join(' '));
  }
  return args;
}

export function maskSecrets(args: readonly string[]): readonly string[] {
  let inSecret = false;
  let needsValue = false;
  return args.map((arg) => {
    const [, option, separator] = secretOption.exec(arg) ?? [];
    // The first value of a directive may itself start with two dashes.
    const isValue = needsValue || !arg.startsWith('--');
    inSecret = option !== undefined || (inSecret && isValue);
    needsValue = option !== undefined && separator === undefined;
    if (!inSecret || arg === '') return arg;
    if (isValue) return mask;
    return separator === undefined ? arg : `${option}${separator}${mask}`;
  });
}

export interface SpawnOptions {
  readonly detached?: boolean;
  readonly env?: NodeJS.ProcessEnv;
  /** The descriptors after standard input. */
  readonly outputs: readonly ('ignore' | 'pipe' | 'ipc')[];
}

/** Runs `node ...launcher`, a program that receives `args` from `takeArguments`. */
export function spawnWithArguments(
  launcher: readonly string[],
  args: readonly string[],
  { detached = false, env, outputs }: SpawnOptions,
): ChildProcess {
  const child = spawn(process.execPath, [...launcher, ...maskSecrets(args)], {
    detached,
    env: { ...process.env, ...env, [pipedMarker]: 'yes' },
    stdio: ['pipe', ...outputs],
  });
  // The write fails only if the child has died, which its exit event reports.
  child.stdin?.on('error', () => {}).end(JSON.stringify(args));
  return child;
}

/** Node.js decodes arguments as UTF-8, which loses the bytes of a password in Latin-1. */
function exactArguments(): readonly string[] {
  const args = process.argv.slice(2);
  if (!args.some((arg) => arg.includes('\ufffd'))) return args;
  return rawCommandLine()?.slice(-args.length) ?? args;
}

function rawCommandLine(): readonly string[] | undefined {
  return usingProc(() =>
    decodeLossless(readFileSync('/proc/self/cmdline')).split('\0').slice(0, -1),
  );
}

/** Setting the title also renames the process, so restore the name that `top` and `pgrep` use. */
export function setTitle(title: string): void {
  const name = usingProc(() => readFileSync('/proc/self/comm').subarray(0, -1));
  process.title = title;
  if (name !== undefined) usingProc(() => writeFileSync('/proc/self/comm', name));
}

/** Returns undefined on systems without /proc. */
function usingProc<T>(access: () => T): T | undefined {
  try {
    return access();
  } catch {
    return undefined;
  }
}
