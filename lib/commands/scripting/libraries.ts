/** The function libraries of the ring, as the subcommands of FUNCTION read and change them. */
import { RedisError } from '../../base/errors.ts';
import { after, type Later } from '../../base/later.ts';
import type { Coordinator } from '../../replication/coordinator/common/coordinator.ts';
import type { Call } from '../core/command.ts';
import {
  compiled,
  functionsDb,
  type KnownLibrary,
  type Libraries,
} from '../script-cache/function-cache.ts';
import { isCluster } from '../settings/settings.ts';

/** Reading and changing them takes several turns, so they are no part of a unit of work. */
function storeOf({ unit, coordinator, ports }: Call): Coordinator {
  return unit === undefined ? coordinator : ports.keyspace.coordinator;
}

/** Compiled, and read again where that is due. `wanted`: the one function that is needed. */
export function librariesOf(call: Call, wanted?: string): Later<Libraries> {
  const { functions, ports } = call;
  if (!hasFunctionStorage(call)) return new Map();
  const { clock } = ports.system;
  return functions.current(clock, wanted) ?? functions.read(storeOf(call), clock, wanted);
}

/** As they are stored now. */
export function storedLibraries(call: Call): Promise<Libraries> {
  if (!hasFunctionStorage(call)) return Promise.resolve(new Map());
  return call.functions.read(storeOf(call), call.ports.system.clock);
}

/** False if the database of the function libraries holds the keys of clients instead. */
function hasFunctionStorage({ ports }: Pick<Call, 'ports'>): boolean {
  return ports.settings.number('databases') <= functionsDb;
}

/** `source` is owned. */
export function libraryFrom({ ports }: Call, source: Buffer): KnownLibrary {
  if (!hasFunctionStorage({ ports })) {
    throw new RedisError(`ERR functions need room: set databases to ${functionsDb} or less`);
  }
  return compiled(source, ports.system.clock);
}

/**
 * Cluster clients tell every master of a library, and the first one that hears of it does for the
 * whole ring what they ask.
 */
export function mayBeDone({ ports }: Call): boolean {
  return isCluster(ports) && ports.cluster.severalMembers;
}

/** So to the others the same code is no second library. */
export function isTold(call: Call, stored: KnownLibrary, source: Buffer): boolean {
  return mayBeDone(call) && stored.source.equals(source);
}

/** No two functions have one name. */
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

/** Whether all of them were there. */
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

/** Every member that is up reads the libraries again before it runs a function. */
function changed({ functions, ports }: Call, names: readonly string[]): Later<void> {
  functions.changed(names);
  return after(ports.cluster.otherScripts.functionsChanged(names), () => undefined);
}
