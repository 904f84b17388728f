/** COMMAND GETKEYS and GETKEYSANDFLAGS: the keys of a request, and what it does with them. */
import { RedisError } from '../../base/errors.ts';
import { type Reply, SetReply, SimpleString } from '../../redis/resp/reply.ts';
import type { Call } from '../command.ts';
import { type CommandEntry, countedKeys } from '../command-index.ts';
import { accessTo } from '../key-access.ts';

/** Throws what Redis answers if there are none. */
function keysOf(entry: CommandEntry | undefined, request: readonly Buffer[]): readonly Buffer[] {
  if (entry === undefined) throw new RedisError('ERR Invalid command specified');
  const { keys, keysBehind, keyCountAt, flags } = entry.row;
  if (keys === undefined && keysBehind === undefined && keyCountAt === undefined) {
    throw new RedisError('ERR The command has no key arguments');
  }
  if (!entry.accepts(request.length)) {
    throw new RedisError('ERR Invalid number of arguments specified for command');
  }
  const found = entry.keysOf(request);
  const isWhole = keysBehind === undefined || found.length > 0;
  if (isWhole && (keyCountAt === undefined || hasAll(request, keyCountAt))) return found;
  if (flags.includes('no_mandatory_keys')) return [];
  throw new RedisError('ERR Invalid arguments specified for command');
}

/** Whether there are as many keys as the request says, and any. */
function hasAll(request: readonly Buffer[], countAt: number): boolean {
  const { length } = countedKeys(request, countAt);
  return length > 0 && length === Number(request[countAt]);
}

export function getKeys({ commands }: Call, args: readonly Buffer[]): Reply {
  const request = args.slice(2);
  return keysOf(commands.find(request), request);
}

export function getKeysAndFlags({ commands }: Call, args: readonly Buffer[]): Reply {
  const request = args.slice(2);
  const entry = commands.find(request) as CommandEntry;
  return keysOf(entry, request).map((key, at) => {
    const access = accessTo(entry, at, request);
    return [key, new SetReply(access.map((flag) => new SimpleString(flag)))];
  });
}
