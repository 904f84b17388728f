/** FUNCTION DUMP and FUNCTION RESTORE, using the Redis payload format. */
import { CodecError } from '../../base/byte-reader.ts';
import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen } from '../../base/maybe-promise.ts';
import { decodeLibraryDump, encodeLibraryDump, isValidDump } from '../../redis/rdb/dump.ts';
import { ok, type Reply } from '../../redis/resp/reply.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import { argument, isKeyword } from '../protocol/arguments.ts';
import { wrongSubcommand } from '../protocol/errors.ts';
import type { CompiledLibrary, FunctionLibraries } from '../script-cache/function-cache.ts';
import {
  compileNewLibrary,
  deleteLibraries,
  getLibraries,
  isRepeatedLibraryLoad,
  readStoredLibraries,
  rejectDuplicateFunctions,
  storeLibraries,
} from './libraries.ts';

export const dumpLibraries: Handler = (call) =>
  andThen(getLibraries(call), (libraries) =>
    encodeLibraryDump(Array.from(libraries.values(), ({ source }) => source)),
  );

/** How FUNCTION RESTORE treats existing libraries. */
const policies = ['append', 'replace', 'flush'] as const;

export function restoreLibraries(call: CommandContext, args: readonly Buffer[]): Promise<Reply> {
  if (args.length > 4) throw new RedisError(wrongSubcommand('function', args[1]));
  const policy = policies.find((name) => isKeyword(args[3] ?? Buffer.from('append'), name));
  if (policy === undefined) {
    throw new RedisError(
      'ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.',
    );
  }
  const incoming = new Map<string, CompiledLibrary>();
  for (const source of decodeSources(ownedCopy(argument(args, 2)))) {
    const compiled = compileNewLibrary(call, ownedCopy(source));
    const { name } = compiled.library;
    if (incoming.has(name))
      throw new RedisError(`ERR Library '${name}' already exists`, 'already-exists');
    rejectDuplicateFunctions(compiled, incoming.values());
    incoming.set(name, compiled);
  }
  return call.functions.serialize(() => restore(call, incoming, policy));
}

async function restore(
  call: CommandContext,
  incoming: FunctionLibraries,
  policy: (typeof policies)[number],
): Promise<Reply> {
  const others = new Map(await readStoredLibraries(call));
  const names = [...others.keys(), ...call.functions.corrupt];
  const flushed = policy === 'flush' ? names.filter((name) => !incoming.has(name)) : [];
  if (policy === 'flush') others.clear();
  for (const [name, { source }] of incoming) {
    const stored = others.get(name);
    if (
      stored !== undefined &&
      policy === 'append' &&
      !isRepeatedLibraryLoad(call, stored, source)
    ) {
      throw new RedisError(`ERR Library ${name} already exists`, 'already-exists');
    }
    others.delete(name);
  }
  for (const compiled of incoming.values()) rejectDuplicateFunctions(compiled, others.values());
  await deleteLibraries(call, flushed);
  await storeLibraries(call, [...incoming.values()]);
  return ok;
}

function decodeSources(payload: Buffer): readonly Buffer[] {
  if (!isValidDump(payload)) throw new RedisError('ERR DUMP payload version or checksum are wrong');
  try {
    return decodeLibraryDump(payload);
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
    throw new RedisError(`ERR ${error.message}`);
  }
}
