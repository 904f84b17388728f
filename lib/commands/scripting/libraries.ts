/** Reads and writes the ring's function libraries for the FUNCTION subcommands. */
import { RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import type { Coordinator } from '../../replication/operations/coordinator.ts';
import type { CommandContext } from '../core/command.ts';
import {
  type CompiledLibrary,
  compileLibraryWithTimeout,
  type FunctionLibraries,
  functionsDb,
  scanLibraryNames,
} from '../script-cache/function-cache.ts';
import { isClusterEnabled } from '../settings/settings.ts';

/** Library access spans several event-loop ticks, so it bypasses the current transaction. */
function libraryCoordinator({ txn, coordinator, deps }: CommandContext): Coordinator {
  return txn === undefined ? coordinator : deps.keyspace.coordinator;
}

/**
 * Returns the compiled libraries, reloading them if the cache is stale. Pass `functionName` if only
 * one function is needed.
 */
export function getLibraries(
  call: CommandContext,
  functionName?: string,
): MaybePromise<FunctionLibraries> {
  const { functions, deps } = call;
  if (!hasFunctionStorage(call)) return new Map();
  const { clock } = deps.system;
  return (
    functions.getCached(clock, functionName) ??
    functions.read(libraryCoordinator(call), clock, functionName)
  );
}

/** Reads the libraries from the ring, even if the cache is fresh. */
export function readStoredLibraries(call: CommandContext): Promise<FunctionLibraries> {
  if (!hasFunctionStorage(call)) return Promise.resolve(new Map());
  return call.functions.read(libraryCoordinator(call), call.deps.system.clock);
}

/**
 * Makes the next read return every stored library, without relying on the cache or on an estimated
 * count. Rejects if part of the ring is unreadable.
 */
export async function rediscoverLibraries(call: CommandContext): Promise<void> {
  if (!hasFunctionStorage(call)) return;
  const coordinator = libraryCoordinator(call);
  const { mayBeMore } = await coordinator.counts(functionsDb, 'whole ring');
  if (mayBeMore === true) call.functions.invalidate(await scanLibraryNames(coordinator));
}

/** False if the database of the function libraries holds the keys of clients instead. */
function hasFunctionStorage({ deps }: Pick<CommandContext, 'deps'>): boolean {
  return deps.settings.number('databases') <= functionsDb;
}

/** Compiles a library. `source` is retained, so it must not be a borrowed buffer. */
export function compileNewLibrary({ deps }: CommandContext, source: Buffer): CompiledLibrary {
  if (!hasFunctionStorage({ deps })) {
    throw new RedisError(
      `ERR functions need a reserved database; set databases to ${functionsDb} or less`,
    );
  }
  return compileLibraryWithTimeout(source, deps.system.clock);
}

/**
 * True if another node may have applied this FUNCTION command already. Cluster clients send it to
 * every master, and the first one to receive it applies it to the whole ring.
 */
export function mayBeAppliedByPeer({ deps }: CommandContext): boolean {
  return isClusterEnabled(deps) && deps.cluster.isMultiNode;
}

/** True if a cluster client is loading the same source again, which is not a name conflict. */
export function isRepeatedLibraryLoad(
  call: CommandContext,
  stored: CompiledLibrary,
  source: Buffer,
): boolean {
  return mayBeAppliedByPeer(call) && stored.source.equals(source);
}

/** Throws if the library defines a function that another library already defines. */
export function rejectDuplicateFunctions(
  { library }: CompiledLibrary,
  others: Iterable<CompiledLibrary>,
): void {
  const existing = [...others];
  for (const [key, { name }] of library.functions) {
    if (existing.some((known) => known.library.functions.has(key))) {
      throw new RedisError(`ERR Function ${name} already exists`);
    }
  }
}

export async function storeLibraries(
  call: CommandContext,
  libraries: readonly CompiledLibrary[],
): Promise<void> {
  for (const { source, library } of libraries) {
    const value = { kind: 'set', bytes: source, expireAtMs: 0 } as const;
    await libraryCoordinator(call).update(functionsDb, keyOf(library.name), value);
  }
  await invalidateCaches(
    call,
    libraries.map(({ library }) => library.name),
  );
}

/** Deletes the libraries. Returns true if all of them existed. */
export async function deleteLibraries(
  call: CommandContext,
  names: readonly string[],
): Promise<boolean> {
  if (!hasFunctionStorage(call)) return false;
  let allExisted = true;
  for (const name of names) {
    const { applied } = await libraryCoordinator(call).update(functionsDb, keyOf(name), {
      kind: 'delete',
    });
    allExisted &&= applied;
  }
  await invalidateCaches(call, names);
  return allExisted;
}

function keyOf(name: string): Buffer {
  return Buffer.from(name, 'latin1');
}

/** Makes every live member reload the libraries before it next runs a function. */
function invalidateCaches(
  { functions, deps }: CommandContext,
  names: readonly string[],
): MaybePromise<void> {
  functions.invalidate(names);
  return andThen(deps.cluster.scriptExchange.functionsChanged(names), () => undefined);
}
