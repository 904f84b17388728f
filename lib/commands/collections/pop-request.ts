/** Argument parsing for LMPOP, ZMPOP and their blocking variants. */
import { RedisError, syntaxError } from '../../base/errors.ts';
import { argument, isKeyword, OptionReader, parseIntegerInRange } from '../protocol/arguments.ts';

export interface MultiPopRequest<End extends string> {
  readonly keys: readonly Buffer[];
  readonly end: End;
  readonly count: number;
}

/** Parses `numkeys key [key ...] <one of ends> [COUNT count]`, starting at index `countAt`. */
export function parseMultiPopRequest<End extends string>(
  args: readonly Buffer[],
  countAt: number,
  ends: readonly End[],
): MultiPopRequest<End> {
  const max = Number.MAX_SAFE_INTEGER;
  const noKeys = 'ERR numkeys should be greater than 0';
  const endAt = countAt + 1 + parseIntegerInRange(argument(args, countAt), 1, max, noKeys);
  const end = ends.find((name) => isKeyword(args[endAt], name));
  if (end === undefined) throw new RedisError(syntaxError);
  const options = new OptionReader(args, endAt + 1);
  let count: number | undefined;
  while (!options.done) {
    if (count !== undefined || !options.take('count')) options.reject();
    count = parseIntegerInRange(options.value(), 1, max, 'ERR count should be greater than 0');
  }
  return { keys: args.slice(countAt + 1, endAt), end, count: count ?? 1 };
}
