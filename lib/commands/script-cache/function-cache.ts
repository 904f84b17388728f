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
import { noop } from '../../base/later.ts';
import type { Clock } from '../../base/runtime/ports.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import { loadLibrary } from '../../redis/lua/function-library.ts';
import type { FunctionLibrary } from '../../redis/lua/host.ts';
import {
  type Coordinator,
  maxScanPageKeys,
} from '../../replication/coordinator/common/coordinator.ts';

/**
 * The database that stores function libraries. Clients cannot select it unless `databases` is 256.
 */
export const functionsDb = 255;

const freshMs = 10_000;
/** Time limit for a library's top-level code, which registers its functions. */
const loadingMs = 500;
const loadTimeout = 'ERR Error registering functions: ERR FUNCTION LOAD timeout';

export interface KnownLibrary {
  readonly source: Buffer;
  readonly library: FunctionLibrary;
}

/** Persists the known library names across restarts. */
export interface KeptNames {
  readonly atStart: readonly string[];
  keep(names: Iterable<string>): void;
}

export type Libraries = ReadonlyMap<string, KnownLibrary>;

/** Whether to load only the libraries whose names are known, or all of them. */
type Extent = 'known' | 'all';

interface Reading {
  /** The cache version when the load started. */
  readonly changes: number;
  readonly libraries: Promise<Libraries>;
}

export class FunctionCache {
  /**
   * Libraries that a single-node ring skipped in the last load because their records are corrupt.
   */
  readonly corrupt: Set<string> = new Set();
  /** The result of the last load. */
  #libraries: Libraries = new Map();
  /** Names of libraries that were loaded earlier or announced in a change notification. */
  readonly #names: Set<string>;
  readonly #kept: KeptNames;
  #changes = 0;
  readonly #readings = new Map<Extent, Reading>();
  /** Scope of the last load. Undefined if the cache has been invalidated since. */
  #extent: Extent | undefined;
  #readAtMs = 0;
  #lastChange: Promise<void> = Promise.resolve();

  constructor(kept: KeptNames) {
    this.#kept = kept;
    this.#names = new Set(kept.atStart);
  }

  /**
   * Returns the cached libraries if they are still valid. With `functionName`, a partial load that
   * contains this function is sufficient.
   */
  current(clock: Clock, wanted?: string): Libraries | undefined {
    const isFresh = this.#extent !== undefined && clock.monotonicMs() - this.#readAtMs < freshMs;
    const isEnough = this.#extent === 'all' || libraryWith(this.#libraries, wanted) !== undefined;
    return isFresh && isEnough ? this.#libraries : undefined;
  }

  /** Runs a read-modify-write of the libraries after this node's earlier ones have finished. */
  inTurn<T>(change: () => Promise<T>): Promise<T> {
    const done = this.#lastChange.then(change);
    this.#lastChange = done.then(noop, noop);
    return done;
  }

  /** Returns the known library names, which may include deleted libraries. */
  names(): Iterable<string> {
    return this.#names;
  }

  /** Invalidates the cache after libraries were stored or deleted. `names` may be incomplete. */
  changed(names: Iterable<string>): void {
    this.#learn(names);
    this.#changes += 1;
    this.#extent = undefined;
  }

  #learn(names: Iterable<string>): void {
    for (const name of names) this.#names.add(name);
    this.#kept.keep(this.#names);
  }

  /** Loads the libraries from the ring. See `getCached` for `functionName`. */
  read(coordinator: Coordinator, clock: Clock, wanted?: string): Promise<Libraries> {
    if (wanted === undefined) return this.#shared('all', coordinator, clock);
    return this.#shared('known', coordinator, clock).then((known) =>
      libraryWith(known, wanted) === undefined ? this.read(coordinator, clock) : known,
    );
  }

  /** Concurrent callers share one load, unless the cache is invalidated in between. */
  #shared(extent: Extent, coordinator: Coordinator, clock: Clock): Promise<Libraries> {
    const changes = this.#changes;
    const begun = this.#readings.get(extent);
    if (begun?.changes === changes) return begun.libraries;
    const reading = { changes, libraries: this.#read(extent, coordinator, clock) };
    this.#readings.set(extent, reading);
    const over = (): void => {
      if (this.#readings.get(extent) === reading) this.#readings.delete(extent);
    };
    reading.libraries.then(over, over);
    return reading.libraries;
  }

  async #read(extent: Extent, coordinator: Coordinator, clock: Clock): Promise<Libraries> {
    const changes = this.#changes;
    const known = await this.#named([...this.#names], coordinator);
    const isEnough =
      extent === 'known' || known.size === (await coordinator.counts(functionsDb)).keys;
    const found = isEnough ? known : await this.#named(await searched(coordinator), coordinator);
    if (changes !== this.#changes) return found;
    if (extent === 'all') this.#names.clear();
    this.#learn(found.keys());
    this.#libraries = found;
    this.#extent = extent;
    this.#readAtMs = clock.monotonicMs();
    return found;
  }

  /** Reads and compiles the named libraries, skipping any that do not exist. */
  async #named(names: readonly string[], coordinator: Coordinator): Promise<Libraries> {
    const found = new Map<string, KnownLibrary>();
    for (const name of names) {
      const shown = await this.#sourceOf(name, coordinator);
      if (shown === undefined) continue;
      const source = shown.bytes;
      const same = this.#libraries.get(name);
      const isSame = same?.source.equals(source) === true;
      // No time limit applies: the library met it in FUNCTION LOAD, and must also load on a busy
      // node.
      found.set(name, isSame ? same : { source, library: loadLibrary(source, noop) });
    }
    return found;
  }

  async #sourceOf(name: string, coordinator: Coordinator): Promise<VisibleValue | undefined> {
    try {
      const shown = await coordinator.read(functionsDb, Buffer.from(name, 'latin1'));
      this.corrupt.delete(name);
      return shown;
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
export function libraryWith(
  libraries: Libraries | undefined,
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

async function searched(coordinator: Coordinator): Promise<readonly string[]> {
  const names: string[] = [];
  let cursor = 0n;
  do {
    const page = await coordinator.scan(functionsDb, cursor, maxScanPageKeys);
    names.push(...page.keys.map((key) => key.toString('latin1')));
    cursor = page.cursor;
  } while (cursor !== 0n);
  return names;
}

export function compiled(source: Buffer, clock: Clock): KnownLibrary {
  const endAtMs = clock.monotonicMs() + loadingMs;
  const checkpoint = (): void => {
    if (clock.monotonicMs() > endAtMs) throw new RedisError(loadTimeout);
  };
  return { source, library: loadLibrary(source, checkpoint) };
}
