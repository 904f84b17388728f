/**
 * The function libraries of the ring, compiled. They are stored as records of a database that no
 * client can select, so they are replicated and repaired like data, and FLUSHALL leaves them. What
 * is compiled here lasts until a member says that the libraries have changed, or for some seconds.
 *
 * Records lie in the order of their slots, so to search a database for names takes as long as to
 * read all keys of all databases. The names that are known are asked for instead, and the search is
 * left for when these are not as many as the ring counts. While a node is down that count is an
 * estimate, so a call does not look at it if its function is among the known ones.
 */
import { RedisError, StoreError } from '../../base/errors.ts';
import { nothing } from '../../base/later.ts';
import type { Clock } from '../../base/runtime/ports.ts';
import type { Visible } from '../../model/strings/update.ts';
import { loadLibrary } from '../../redis/lua/function-library.ts';
import type { FunctionLibrary } from '../../redis/lua/host.ts';
import { type Coordinator, pageKeysMax } from '../../replication/coordinator/common/coordinator.ts';

/** Databases of clients are numbered below it, unless there are 256. */
export const functionsDb = 255;

const freshMs = 10_000;
/** The code that registers functions may run so long. */
const loadingMs = 500;
const loadTimeout = 'ERR Error registering functions: ERR FUNCTION LOAD timeout';

export interface KnownLibrary {
  readonly source: Buffer;
  readonly library: FunctionLibrary;
}

/** Where a node keeps the names that it knows, for its next start. */
export interface KeptNames {
  readonly atStart: readonly string[];
  keep(names: Iterable<string>): void;
}

export type Libraries = ReadonlyMap<string, KnownLibrary>;

/** Which libraries are read: those whose names are known, or all. */
type Extent = 'known' | 'all';

interface Reading {
  /** How many changes this node had heard of when it began. */
  readonly changes: number;
  readonly libraries: Promise<Libraries>;
}

export class FunctionCache {
  /** Libraries that a node alone has passed over when it last read them. */
  readonly corrupt: Set<string> = new Set();
  /** What was read last. */
  #libraries: Libraries = new Map();
  /** Libraries that were there or have been spoken of. */
  readonly #names: Set<string>;
  readonly #kept: KeptNames;
  #changes = 0;
  readonly #readings = new Map<Extent, Reading>();
  /** Of what was read last; undefined: there has been a change since. */
  #extent: Extent | undefined;
  #readAtMs = 0;
  #lastChange: Promise<void> = Promise.resolve();

  constructor(kept: KeptNames) {
    this.#kept = kept;
    this.#names = new Set(kept.atStart);
  }

  /** What is compiled, if it still counts. `wanted`: the one function that is needed. */
  current(clock: Clock, wanted?: string): Libraries | undefined {
    const isFresh = this.#extent !== undefined && clock.monotonicMs() - this.#readAtMs < freshMs;
    const isEnough = this.#extent === 'all' || libraryWith(this.#libraries, wanted) !== undefined;
    return isFresh && isEnough ? this.#libraries : undefined;
  }

  /** Runs what looks at the libraries and then stores some, behind this node's earlier changes. */
  inTurn<T>(change: () => Promise<T>): Promise<T> {
    const done = this.#lastChange.then(change);
    this.#lastChange = done.then(nothing, nothing);
    return done;
  }

  /** Of libraries that are there, and of some that were. */
  names(): Iterable<string> {
    return this.#names;
  }

  /** These libraries have been stored or deleted, and perhaps others. */
  changed(names: Iterable<string>): void {
    this.#learn(names);
    this.#changes += 1;
    this.#extent = undefined;
  }

  #learn(names: Iterable<string>): void {
    for (const name of names) this.#names.add(name);
    this.#kept.keep(this.#names);
  }

  /** As they are stored now; `wanted` as above. */
  read(coordinator: Coordinator, clock: Clock, wanted?: string): Promise<Libraries> {
    if (wanted === undefined) return this.#shared('all', coordinator, clock);
    return this.#shared('known', coordinator, clock).then((known) =>
      libraryWith(known, wanted) === undefined ? this.read(coordinator, clock) : known,
    );
  }

  /** Callers share one reading while nothing changes. */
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

  /** Those of these names that are there. */
  async #named(names: readonly string[], coordinator: Coordinator): Promise<Libraries> {
    const found = new Map<string, KnownLibrary>();
    for (const name of names) {
      const shown = await this.#sourceOf(name, coordinator);
      if (shown === undefined) continue;
      const source = shown.bytes;
      const same = this.#libraries.get(name);
      const isSame = same?.source.equals(source) === true;
      // It has been loaded in time once, and does the same again, however busy this node is.
      found.set(name, isSame ? same : { source, library: loadLibrary(source, nothing) });
    }
    return found;
  }

  async #sourceOf(name: string, coordinator: Coordinator): Promise<Visible | undefined> {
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
 * `name`: of a function, in lower case. Two libraries have it if they were loaded at the same time:
 * then it is that of the first by name, at every node.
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
    const page = await coordinator.scan(functionsDb, cursor, pageKeysMax);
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
