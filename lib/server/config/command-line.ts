/** `redynamo [file.conf] [--directive value ...] [-]`, spelled as redis-server takes it. */
import { bytesOf, textOf } from '../../base/byte-text.ts';
import { splitInline } from '../../redis/resp/inline.ts';
import { ConfigError, directiveOf } from './config.ts';

export interface CommandLine {
  readonly help: boolean;
  readonly version: boolean;
  readonly file: string | undefined;
  /** `-`, first or last: directives come from standard input too. */
  readonly standardInput: boolean;
  /** Directives in their order. */
  readonly given: readonly (readonly [name: string, args: readonly string[]])[];
}

/** Does not check names and values; the caller does. Throws a ConfigError. */
export function parseCommandLine(args: readonly string[]): CommandLine {
  // Behind the first argument `-v` may be a password.
  const help = args.includes('--help') || args[0] === '-h';
  const version = args.includes('--version') || args[0] === '-v';
  const given: [string, string[]][] = [];
  let file: string | undefined;
  let standardInput = false;
  for (const [at, arg] of (help || version ? [] : args).entries()) {
    const last = given.at(-1);
    const directive = directiveIn(arg);
    if (arg === '-' && (at === 0 || at === args.length - 1)) standardInput = true;
    else if (directive !== undefined) given.push(directive);
    else if (arg.startsWith('--') && last?.[1].length !== 0) given.push([arg, []]);
    else if (last !== undefined) last[1].push(arg);
    else if (file === undefined) file = arg;
    else throw new ConfigError(`unexpected argument '${arg}'; try --help`);
  }
  return { help, version, file, standardInput, given };
}

/** `--port`, `--port=7000`, or a whole line in one argument, as compose files have it. */
function directiveIn(arg: string): [string, string[]] | undefined {
  const [, name = '', sign, value = ''] = /^--([\w-]+)(?:([=\t-\r ])(.*))?$/s.exec(arg) ?? [];
  const isKnown = name.toLowerCase() === 'include' || directiveOf(name) !== undefined;
  if (!isKnown) return undefined;
  if (sign === '=') return [name, value === '' ? [] : [value]];
  const words = splitInline(bytesOf(value))?.map(textOf);
  if (words === undefined) throw new ConfigError(`unbalanced quotes behind --${name}`);
  return [name, words];
}
