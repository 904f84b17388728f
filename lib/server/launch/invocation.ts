/**
 * Decides whether a command line runs the server or the command-line tool. This runs before either
 * is loaded, so it lists the tool's commands and global options; a test keeps the lists complete.
 */

import { statSync } from 'node:fs';

export const toolCommandNames: readonly string[] = [
  ...[
    'status',
    'health',
    'wait',
    'ring',
    'region',
    'import',
    'verify',
    'backup',
    'restore',
    'help',
  ],
];

const switches = ['--tls', '--insecure', '--json', '-y', '--yes', '--no-auth-warning'];
/** Options that the server accepts too, with another meaning. */
const sharedOptions = ['-h', '--port', '--user', '--timeout'];
const valueOptions = [
  ...sharedOptions,
  ...['--host', '-p', '-s', '--socket', '-u', '--uri', '-a', '--pass', '-t', '--reply-timeout'],
  ...['--cacert', '--cert', '--key', '--sni'],
];

export function isToolInvocation(args: readonly string[], isConfFile = hasContents): boolean {
  const [first = '', second = '-'] = args;
  if (toolCommandNames.includes(first)) {
    // A configuration file may have the name of a command.
    const suitsServer = second === '-' || (second.startsWith('--') && !isToolOnly(second));
    return !(suitsServer && isConfFile(first));
  }
  for (let at = 0; at < args.length; at += 1) {
    const arg = args[at] ?? '';
    if (toolCommandNames.includes(arg) || isToolOnly(arg)) return true;
    if (!sharedOptions.includes(optionName(arg))) return false;
    if (sharedOptions.includes(arg)) at += 1;
  }
  return false;
}

function isToolOnly(arg: string): boolean {
  const name = optionName(arg);
  return switches.includes(name) || (valueOptions.includes(name) && !sharedOptions.includes(name));
}

/** Strips the value from `--port=7001` and `-p7001`. */
function optionName(arg: string): string {
  return /^(--[^=]*|-.)/.exec(arg)?.[0] ?? '';
}

/** An empty file does not count, because `redynamo status > status` creates one. */
function hasContents(path: string): boolean {
  try {
    const stats = statSync(path);
    return stats.isFile() && stats.size > 0;
  } catch {
    return false;
  }
}
