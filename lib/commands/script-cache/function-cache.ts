/**
 * Cache of compiled function libraries. Libraries are stored as records in a database that clients
 * cannot select, so they are replicated and repaired like other data but survive FLUSHALL. The
 * cache is valid for a few seconds, or until a member announces a change.
 *
 * Records are ordered by slot, so scanning one database costs as much as scanning all of them. The
 * cache therefore reads the libraries whose names it knows, and scans only if their number differs
 * from the ring's key count. That count is an estimate while a node is down, so FCALL skips the
 * comparison if its function is in a known library.
 */
import { RedisError, StoreError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { Clock } from '../../base/runtime/interfaces.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import { loadLibrary } from '../../redis/lua/function-library.ts';
import type { FunctionLibrary } from '../../redis/lua/host.ts';
import { type Coordinator, maxScanPageKeys } from '../../replication/operations/coordinator.ts';

/**
 * The database that stores function libraries. Clients cannot select it unless `databases` is 256.
 */
export const functionsDb = 255;

const cacheTtlMs = 10_000;
/** Time limit for a library's top-level code, which registers its functions. */
const loadTimeoutMs = 500;
const loadTimeoutError = 'ERR Error registering functions: ERR FUNCTION LOAD timeout';

export interface CompiledLibrary {
  readonly source: Buffer;
  readonly library: FunctionLibrary;
}

/** Persists the known library names across restarts. */
export interface LibraryNameStore {
  readonly atStart: readonly string[];
  save(names: Iterable<string>): void;
}

export type FunctionLibraries = ReadonlyMap<string, CompiledLibrary>;

/** Whether to load only the libraries whose names are known, or all of them. */
type LoadScope = 'known' | 'all';

interface PendingLoad {
  /** The cache version when the load started. */
  readonly version: number;
  readonly libraries: Promise<FunctionLibraries>;
}

export class FunctionCache {
  /**
   * Libraries that a single-node ring skipped in the last load because their records are corrupt.
   */
  readonly corrupt: Set<string> = new Set();
  /** The result of the last load. */
  #libraries: FunctionLibraries = new Map();
  /** Names of libraries that were loaded earlier or announced in a change notification. */
  readonly #names: Set<string>;
  readonly #nameStore: LibraryNameStore;
  #version = 0;
  readonly #pendingLoads = new Map<LoadScope, PendingLoad>();
  /** Scope of the last load. Undefined if the cache has been invalidated since. */
  #scope: LoadScope | undefined;
  #readAtMs = 0;
  #lastChange: Promise<void> = Promise.resolve();

  constructor(nameStore: LibraryNameStore) {
    this.#nameStore = nameStore;
    this.#names = new Set(nameStore.atStart);
  }

  /**
   * Returns the cached libraries if they are still valid. With `functionName`, a partial load that
   * contains this function is sufficient.
   */
  getCached(clock: Clock, functionName?: string): FunctionLibraries | undefined {
    const isFresh = this.#scope !== undefined && clock.monotonicMs() - this.#readAtMs < cacheTtlMs;
    const isEnough =
      this.#scope === 'all' || findLibraryByFunction(this.#libraries, functionName) !== undefined;
    return isFresh && isEnough ? this.#libraries : undefined;
  }

  /** Runs a read-modify-write of the libraries after this node's earlier ones have finished. */
  serialize<T>(change: () => Promise<T>): Promise<T> {
    const done = this.#lastChange.then(change);
    this.#lastChange = done.then(noop, noop);
    return done;
  }

  /** Returns the known library names, which may include deleted libraries. */
  names(): Iterable<string> {
    return this.#names;
  }

  /** Invalidates the cache after libraries were stored or deleted. `names` may be incomplete. */
  invalidate(names: Iterable<string>): void {
    this.#addNames(names);
    this.#version += 1;
    this.#scope = undefined;
  }

  #addNames(names: Iterable<string>): void {
    for (const name of names) this.#names.add(name);
    this.#nameStore.save(this.#names);
  }

  /** Loads the libraries from the ring. See `getCached` for `functionName`. */
  read(coordinator: Coordinator, clock: Clock, functionName?: string): Promise<FunctionLibraries> {
    if (functionName === undefined) return this.#sharedLoad('all', coordinator, clock);
    return this.#sharedLoad('known', coordinator, clock).then((known) =>
      findLibraryByFunction(known, functionName) === undefined
        ? this.read(coordinator, clock)
        : known,
    );
  }

  /** Concurrent callers share one load, unless the cache is invalidated in between. */
  #sharedLoad(
    scope: LoadScope,
    coordinator: Coordinator,
    clock: Clock,
  ): Promise<FunctionLibraries> {
    const version = this.#version;
    const pending = this.#pendingLoads.get(scope);
    if (pending?.version === version) return pending.libraries;
    const load = { version, libraries: this.#read(scope, coordinator, clock) };
    this.#pendingLoads.set(scope, load);
    const cleanUp = (): void => {
      if (this.#pendingLoads.get(scope) === load) this.#pendingLoads.delete(scope);
    };
    load.libraries.then(cleanUp, cleanUp);
    return load.libraries;
  }

  async #read(
    scope: LoadScope,
    coordinator: Coordinator,
    clock: Clock,
  ): Promise<FunctionLibraries> {
    const version = this.#version;
    const known = await this.#loadByName([...this.#names], coordinator);
    const isEnough =
      scope === 'known' || known.size === (await coordinator.counts(functionsDb)).keys;
    const found = isEnough
      ? known
      : await this.#loadByName(await scanLibraryNames(coordinator), coordinator);
    if (version !== this.#version) return found;
    if (scope === 'all') this.#names.clear();
    this.#addNames(found.keys());
    this.#libraries = found;
    this.#scope = scope;
    this.#readAtMs = clock.monotonicMs();
    return found;
  }

  /** Reads and compiles the named libraries, skipping any that do not exist. */
  async #loadByName(
    names: readonly string[],
    coordinator: Coordinator,
  ): Promise<FunctionLibraries> {
    const found = new Map<string, CompiledLibrary>();
    for (const name of names) {
      const value = await this.#readSource(name, coordinator);
      if (value === undefined) continue;
      const source = value.bytes;
      const cached = this.#libraries.get(name);
      const isUnchanged = cached?.source.equals(source) === true;
      // No time limit applies: the library met it in FUNCTION LOAD, and must also load on a busy
      // node.
      found.set(name, isUnchanged ? cached : { source, library: loadLibrary(source, noop) });
    }
    return found;
  }

  async #readSource(name: string, coordinator: Coordinator): Promise<VisibleValue | undefined> {
    try {
      const value = await coordinator.read(functionsDb, Buffer.from(name, 'latin1'));
      this.corrupt.delete(name);
      return value;
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
      this.corrupt.add(name);
      return undefined;
    }
  }
}

/**
 * Finds the library that defines the function `name` (lowercase). Concurrent loads can leave two
 * libraries with the same function; every node then picks the library whose name sorts first.
 */
export function findLibraryByFunction(
  libraries: FunctionLibraries | undefined,
  name: string | undefined,
): FunctionLibrary | undefined {
  if (name === undefined) return undefined;
  let found: FunctionLibrary | undefined;
  for (const { library } of libraries?.values() ?? []) {
    const isBefore = found === undefined || library.name < found.name;
    if (isBefore && library.functions.has(name)) found = library;
  }
  return found;
}

export async function scanLibraryNames(coordinator: Coordinator): Promise<readonly string[]> {
  const names: string[] = [];
  let cursor = 0n;
  do {
    const page = await coordinator.scan(functionsDb, cursor, maxScanPageKeys);
    names.push(...page.keys.map((key) => key.toString('latin1')));
    cursor = page.cursor;
  } while (cursor !== 0n);
  return names;
}

export function compileLibraryWithTimeout(source: Buffer, clock: Clock): CompiledLibrary {
  const endAtMs = clock.monotonicMs() + loadTimeoutMs;
  const checkLimits = (): void => {
    if (clock.monotonicMs() > endAtMs) throw new RedisError(loadTimeoutError);
  };
  return { source, library: loadLibrary(source, checkLimits) };
}
