/** Reads and writes the ring's function libraries for the FUNCTION subcommands. */
import { RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/later.ts';
import type { Coordinator } from '../../replication/coordinator/common/coordinator.ts';
import type { Call } from '../core/command.ts';
import {
  compiled,
  functionsDb,
  type KnownLibrary,
  type Libraries,
} from '../script-cache/function-cache.ts';
import { isCluster } from '../settings/settings.ts';

/** Library access spans several event-loop ticks, so it bypasses the current transaction. */
function storeOf({ unit, coordinator, ports }: Call): Coordinator {
  return unit === undefined ? coordinator : ports.keyspace.coordinator;
}

/**
 * Returns the compiled libraries, reloading them if the cache is stale. Pass `functionName` if only
 * one function is needed.
 */
export function librariesOf(call: Call, wanted?: string): MaybePromise<Libraries> {
  const { functions, ports } = call;
  if (!hasFunctionStorage(call)) return new Map();
  const { clock } = ports.system;
  return functions.current(clock, wanted) ?? functions.read(storeOf(call), clock, wanted);
}

/** Reads the libraries from the ring, even if the cache is fresh. */
export function storedLibraries(call: Call): Promise<Libraries> {
  if (!hasFunctionStorage(call)) return Promise.resolve(new Map());
  return call.functions.read(storeOf(call), call.ports.system.clock);
}

/** False if the database of the function libraries holds the keys of clients instead. */
function hasFunctionStorage({ ports }: Pick<Call, 'ports'>): boolean {
  return ports.settings.number('databases') <= functionsDb;
}

/** Compiles a library. `source` is retained, so it must not be a borrowed buffer. */
export function libraryFrom({ ports }: Call, source: Buffer): KnownLibrary {
  if (!hasFunctionStorage({ ports })) {
    throw new RedisError(
      `ERR functions need a reserved database; set databases to ${functionsDb} or less`,
    );
  }
  return compiled(source, ports.system.clock);
}

/**
 * True if another node may have applied this FUNCTION command already. Cluster clients send it to
 * every master, and the first one to receive it applies it to the whole ring.
 */
export function mayBeDone({ ports }: Call): boolean {
  return isCluster(ports) && ports.cluster.severalMembers;
}

/** True if a cluster client is loading the same source again, which is not a name conflict. */
export function isTold(call: Call, stored: KnownLibrary, source: Buffer): boolean {
  return mayBeDone(call) && stored.source.equals(source);
}

/** Throws if the library defines a function that another library already defines. */
export function refuseTakenNames({ library }: KnownLibrary, others: Iterable<KnownLibrary>): void {
  const taken = [...others];
  for (const [key, { name }] of library.functions) {
    if (taken.some((known) => known.library.functions.has(key))) {
      throw new RedisError(`ERR Function ${name} already exists`);
    }
  }
}

export async function store(call: Call, libraries: readonly KnownLibrary[]): Promise<void> {
  for (const { source, library } of libraries) {
    const value = { kind: 'set', bytes: source, expireAtMs: 0 } as const;
    await storeOf(call).update(functionsDb, keyOf(library.name), value);
  }
  await changed(
    call,
    libraries.map(({ library }) => library.name),
  );
}

/** Deletes the libraries. Returns true if all of them existed. */
export async function remove(call: Call, names: readonly string[]): Promise<boolean> {
  if (!hasFunctionStorage(call)) return false;
  let wereThere = true;
  for (const name of names) {
    const { applied } = await storeOf(call).update(functionsDb, keyOf(name), { kind: 'delete' });
    wereThere &&= applied;
  }
  await changed(call, names);
  return wereThere;
}

function keyOf(name: string): Buffer {
  return Buffer.from(name, 'latin1');
}

/** Makes every live member reload the libraries before it next runs a function. */
function changed({ functions, ports }: Call, names: readonly string[]): MaybePromise<void> {
  functions.changed(names);
  return andThen(ports.cluster.otherScripts.functionsChanged(names), () => undefined);
}
