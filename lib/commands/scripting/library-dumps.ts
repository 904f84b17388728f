/** FUNCTION DUMP and FUNCTION RESTORE, using the Redis payload format. */
import { CodecError } from '../../base/byte-reader.ts';
import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen } from '../../base/later.ts';
import { decodeLibraryDump, encodeLibraryDump, isValidDump } from '../../redis/rdb/dump.ts';
import { ok, type Reply } from '../../redis/resp/reply.ts';
import type { Call, Handler } from '../core/command.ts';
import { argument, isWord } from '../protocol/arguments.ts';
import { wrongSubcommand } from '../protocol/errors.ts';
import type { KnownLibrary, Libraries } from '../script-cache/function-cache.ts';
import {
  isTold,
  librariesOf,
  libraryFrom,
  refuseTakenNames,
  remove,
  store,
  storedLibraries,
} from './libraries.ts';

export const dumpLibraries: Handler = (call) =>
  andThen(librariesOf(call), (libraries) =>
    encodeLibraryDump(Array.from(libraries.values(), ({ source }) => source)),
  );

/** How FUNCTION RESTORE treats existing libraries. */
const policies = ['append', 'replace', 'flush'] as const;

export function restoreLibraries(call: Call, args: readonly Buffer[]): Promise<Reply> {
  if (args.length > 4) throw new RedisError(wrongSubcommand('function', args[1]));
  const policy = policies.find((name) => isWord(args[3] ?? Buffer.from('append'), name));
  if (policy === undefined) {
    throw new RedisError(
      'ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.',
    );
  }
  const brought = new Map<string, KnownLibrary>();
  for (const source of sourcesIn(ownedCopy(argument(args, 2)))) {
    const known = libraryFrom(call, ownedCopy(source));
    const { name } = known.library;
    if (brought.has(name))
      throw new RedisError(`ERR Library '${name}' already exists`, 'already-exists');
    refuseTakenNames(known, brought.values());
    brought.set(name, known);
  }
  return call.functions.inTurn(() => restore(call, brought, policy));
}

async function restore(
  call: Call,
  brought: Libraries,
  policy: (typeof policies)[number],
): Promise<Reply> {
  const others = new Map(await storedLibraries(call));
  const names = [...others.keys(), ...call.functions.corrupt];
  const flushed = policy === 'flush' ? names.filter((name) => !brought.has(name)) : [];
  if (policy === 'flush') others.clear();
  for (const [name, { source }] of brought) {
    const stored = others.get(name);
    if (stored !== undefined && policy === 'append' && !isTold(call, stored, source)) {
      throw new RedisError(`ERR Library ${name} already exists`, 'already-exists');
    }
    others.delete(name);
  }
  for (const known of brought.values()) refuseTakenNames(known, others.values());
  await remove(call, flushed);
  await store(call, [...brought.values()]);
  return ok;
}

function sourcesIn(payload: Buffer): readonly Buffer[] {
  if (!isValidDump(payload)) throw new RedisError('ERR DUMP payload version or checksum are wrong');
  try {
    return decodeLibraryDump(payload);
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
    throw new RedisError(`ERR ${error.message}`);
  }
}
