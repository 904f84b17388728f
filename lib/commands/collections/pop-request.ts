/** Argument parsing for LMPOP, ZMPOP and their blocking variants. */
import { RedisError, syntaxError } from '../../base/errors.ts';
import { argument, integerWithin, isWord, Options } from '../protocol/arguments.ts';

export interface PopRequest<End extends string> {
  readonly keys: readonly Buffer[];
  readonly end: End;
  readonly count: number;
}

/** Parses `numkeys key [key ...] <one of ends> [COUNT count]`, starting at index `countAt`. */
export function popRequest<End extends string>(
  args: readonly Buffer[],
  countAt: number,
  ends: readonly End[],
): PopRequest<End> {
  const most = Number.MAX_SAFE_INTEGER;
  const noKeys = 'ERR numkeys should be greater than 0';
  const endAt = countAt + 1 + integerWithin(argument(args, countAt), 1, most, noKeys);
  const end = ends.find((name) => isWord(args[endAt], name));
  if (end === undefined) throw new RedisError(syntaxError);
  const options = new Options(args, endAt + 1);
  let count: number | undefined;
  while (!options.done) {
    if (count !== undefined || !options.take('count')) options.refuse();
    count = integerWithin(options.value(), 1, most, 'ERR count should be greater than 0');
  }
  return { keys: args.slice(countAt + 1, endAt), end, count: count ?? 1 };
}
