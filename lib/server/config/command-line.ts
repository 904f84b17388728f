/**
 * Parses the command line, which has redis-server's syntax: `redynamo [file.conf] [--directive
 * value ...] [-]`.
 */

import { decodeLossless, encodeLossless } from '../../base/lossless-utf8.ts';
import { splitInline } from '../../redis/resp/inline.ts';
import { ConfigError, isDirectiveName } from './config.ts';

export interface CommandLine {
  readonly help: boolean;
  /** True for `--help all`. */
  readonly listsAll: boolean;
  readonly version: boolean;
  readonly file: string | undefined;
  /**
   * True if the first or last argument is `-`, which reads further directives from standard input.
   */
  readonly standardInput: boolean;
  /** The directives, in command-line order. */
  readonly directives: readonly (readonly [name: string, args: readonly string[]])[];
}

/**
 * Splits the arguments into directives, leaving the validation of names and values to the caller.
 * Throws a `ConfigError` on a syntax error. The caller's `ownOptions` are returned like directives.
 */
export function parseCommandLine(
  args: readonly string[],
  ownOptions: readonly string[] = [],
): CommandLine {
  // Short flags count only as the first argument. Anywhere else, `-v` could be a password.
  const help = args.includes('--help') || args[0] === '-h';
  const listsAll = help && args.at(-1)?.toLowerCase() === 'all';
  const version = args.includes('--version') || args[0] === '-v';
  const directives: [string, string[]][] = [];
  let file: string | undefined;
  let standardInput = false;
  for (const [at, arg] of (help || version ? [] : args).entries()) {
    const last = directives.at(-1);
    const directive = parseDirectiveArgument(arg, ownOptions);
    if (arg === '-' && (at === 0 || at === args.length - 1)) standardInput = true;
    else if (directive !== undefined) directives.push(directive);
    else if (arg.startsWith('--') && last?.[1].length !== 0) directives.push([arg, []]);
    else if (last !== undefined) last[1].push(arg);
    else if (file === undefined) file = arg;
    else throw new ConfigError(`unexpected argument '${arg}'; try --help`);
  }
  return { help, listsAll, version, file, standardInput, directives };
}

/**
 * Parses `--port`, `--port=7000`, or a directive and its values in one argument, as is common in
 * Compose files. Returns undefined if `arg` names no known directive.
 */
function parseDirectiveArgument(
  arg: string,
  ownOptions: readonly string[],
): [string, string[]] | undefined {
  const [, name = '', separator, value = ''] = /^--([\w-]+)(?:([=\t-\r ])(.*))?$/s.exec(arg) ?? [];
  if (!isDirectiveName(name) && !ownOptions.includes(name.toLowerCase())) return undefined;
  if (separator === '=') return [name, value === '' ? [] : [value]];
  const words = splitInline(encodeLossless(value))?.map(decodeLossless);
  if (words === undefined) throw new ConfigError(`unbalanced quotes after --${name}`);
  return [name, words];
}
