/** Parses the `#!` line of scripts and function libraries. */
import { RedisError } from '../../base/errors.ts';
import { splitInline } from '../resp/inline.ts';
import { type ScriptFlag, scriptFlags } from './host.ts';

interface Shebang {
  readonly engine: string;
  readonly options: readonly string[];
  /** The source with the shebang line blanked, which preserves line numbers. */
  readonly body: string;
}

/** Throws the error text `invalid` if the line is unterminated or has an unbalanced quote. */
function parseShebang(source: string, invalid: string): Shebang | undefined {
  if (!source.startsWith('#!')) return undefined;
  const end = source.indexOf('\n');
  const words = end < 0 ? undefined : splitInline(Buffer.from(source.slice(0, end), 'latin1'));
  if (words === undefined) throw new RedisError(invalid);
  const [engine = '', ...options] = words.map((word) => word.toString('latin1'));
  return { engine, options, body: source.slice(end) };
}

function isScriptFlag(name: unknown): name is ScriptFlag {
  return scriptFlags.some((flag) => flag === name);
}

/** Parses a script's shebang, such as `#!lua flags=no-writes,allow-stale`. */
export function parseScriptShebang(source: string): {
  readonly flags: ReadonlySet<ScriptFlag> | undefined;
  readonly body: string;
} {
  const shebang = parseShebang(source, 'ERR Invalid script shebang');
  if (shebang === undefined) return { flags: undefined, body: source };
  if (shebang.engine !== '#!lua') {
    throw new RedisError(`ERR Unexpected engine in script shebang: ${shebang.engine}`);
  }
  const flags = new Set<ScriptFlag>();
  for (const option of shebang.options) {
    if (!option.startsWith('flags=')) {
      throw new RedisError(`ERR Unknown lua shebang option: ${option}`);
    }
    const names = option.slice('flags='.length);
    for (const flag of names === '' ? [] : names.split(',')) {
      if (!isScriptFlag(flag)) {
        throw new RedisError(`ERR Unexpected flag in script shebang: ${flag}`);
      }
      flags.add(flag);
    }
  }
  return { flags, body: shebang.body };
}

/** Matches valid library and function names. */
export const functionNamePattern = /^\w+$/;
export const invalidNameMessage =
  'Library names can only contain letters, numbers, or underscores(_) and must be at least one ' +
  'character long';

/** Parses a library's shebang, such as `#!lua name=mylib`. */
export function parseLibraryShebang(source: string): {
  readonly name: string;
  readonly body: string;
} {
  const { engine, options, body } =
    parseShebang(source, 'ERR Invalid library metadata') ?? missing();
  let name: string | undefined;
  for (const option of options) {
    if (!/^name=/i.test(option)) {
      throw new RedisError(`ERR Invalid metadata value given: ${option}`);
    }
    if (name !== undefined) {
      throw new RedisError('ERR Invalid metadata value, name argument was given multiple times');
    }
    name = option.slice('name='.length);
  }
  if (name === undefined) throw new RedisError('ERR Library name was not given');
  if (!functionNamePattern.test(name)) throw new RedisError(`ERR ${invalidNameMessage}`);
  if (engine.toLowerCase() !== '#!lua') {
    throw new RedisError(`ERR Engine '${engine.slice(2)}' not found`);
  }
  return { name, body };
}

function missing(): never {
  throw new RedisError('ERR Missing library metadata');
}
