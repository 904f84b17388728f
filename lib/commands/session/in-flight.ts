/**
 * Preserves the per-key order of a connection's pipelined commands.
 *
 * On a single node the replica keeps that order, so commands can start while earlier ones are in
 * flight. In a ring they take different paths and could overtake each other: a plain SET is stored
 * immediately, INCR reads a quorum first, and GET asks the fastest replicas. Commands on the same
 * key therefore overlap only if they use the same path and no coordinator has changed in between.
 * Otherwise the later command waits, while commands on other keys proceed. The database is not
 * tracked, because SELECT never overlaps other commands.
 *
 * Keys are compared by hash. A collision only causes unnecessary waiting.
 */
import { ChainedHashTable, type HashTableItem } from '../../base/chains.ts';
import { addListener, Deferred, type Listener } from '../../base/later.ts';
import type { AccessPath } from '../metadata/command-metadata.ts';

/** Commands with the same access path and routing version cannot overtake each other. */
export interface Way {
  readonly path: AccessPath;
  /** See `ClusterPort.wayChanges`. */
  readonly changes: number;
}

/**
 * Maximum total size of a connection's requests that are waiting for earlier commands on their
 * keys.
 */
const waitingBytesMax = 1024 * 1024;
/**
 * Maximum total argument count of the expensive commands in flight. A command's timeout runs from
 * its start, and an owner processes about 10,000 elements per second, so most of a thousand large
 * SADDs would otherwise time out.
 */
const argumentsMax = 4000;
/** A command with more arguments than this counts as expensive. */
const fewArguments = 10;
/**
 * Minimum weight of a transaction, in arguments. Transactions read before they write, so on busy
 * machines many of a thousand concurrent HSETs would time out.
 */
const unitArguments = 12;

/**
 * A group of concurrent commands with the same key and route. The next group starts once all of
 * them have completed.
 */
class Flight implements HashTableItem<Flight>, Listener<unknown> {
  readonly hash32: number;
  readonly way: Way;
  next: Flight | undefined;
  readonly #all: ChainedHashTable<Flight>;
  /** The barrier of the most recent command that had to wait. Cleared when that command starts. */
  #turn: Deferred<void> | undefined;
  #over: Deferred<void> | undefined;
  #open = 0;

  constructor(hash32: number, way: Way, all: ChainedHashTable<Flight>) {
    this.hash32 = hash32;
    this.way = way;
    this.#all = all;
  }

  /**
   * Returns the barrier that the next command on `route` must wait for, if any. Commands that share
   * a barrier start in the same tick, so they are routed identically.
   */
  turnOf(way: Way): Deferred<void> | undefined {
    if (this.goes(way)) return this.#turn;
    this.#over ??= new Deferred();
    return this.#over;
  }

  goes({ path, changes }: Way): boolean {
    return path === this.way.path && changes === this.way.changes;
  }

  join(reply: PromiseLike<unknown>, turn: Deferred<void> | undefined): void {
    this.#open += 1;
    addListener(reply, this);
    if (turn === undefined || turn === this.#turn) return;
    this.#turn = turn;
    void turn.then(() => {
      if (this.#turn === turn) this.#turn = undefined;
    });
  }

  onValue(): void {
    this.#open -= 1;
    if (this.#open > 0) return;
    this.#all.remove(this);
    const over = this.#over;
    // Resolve in a microtask, so that a long chain of waiting commands does not overflow the stack.
    if (over !== undefined) void Promise.resolve().then(() => over.resolve());
  }

  onError(): void {
    this.onValue();
  }
}

export class KeysInFlight {
  /** The most recent command group of each key. */
  readonly #flights = new ChainedHashTable<Flight>();
  /** Total size of the commands that are waiting for earlier ones. */
  waitingBytes = 0;
  /** Total argument count of the expensive commands in flight. */
  #argumentCount = 0;

  get isEmpty(): boolean {
    return this.#flights.size === 0;
  }

  /** True if a limit is exceeded, so the next command must wait for all pending replies. */
  get isCrowded(): boolean {
    return this.waitingBytes > waitingBytesMax || this.#argumentCount > argumentsMax;
  }

  /**
   * Returns a barrier that resolves once a command can start without overtaking another, or
   * undefined if it can start now.
   */
  turnOf(way: Way, keys: readonly Buffer[]): Deferred<void> | undefined {
    if (this.isEmpty) return undefined;
    let first: Deferred<void> | undefined;
    let others: Set<Deferred<void>> | undefined;
    for (const key of keys) {
      const turn = this.#latest(hashOf(key))?.turnOf(way);
      first ??= turn;
      if (turn === undefined || turn === first) continue;
      others ??= new Set();
      others.add(turn);
    }
    if (others === undefined) return first;
    const all = new Deferred<void>();
    void Promise.all([first, ...others]).then(() => all.resolve());
    return all;
  }

  /** Tracks a command until its reply is ready. `barrier` is the result of `barrierFor`. */
  add(
    way: Way,
    keys: readonly Buffer[],
    reply: PromiseLike<unknown>,
    turn: Deferred<void> | undefined,
  ): void {
    for (const key of keys) {
      const hash32 = hashOf(key);
      const latest = this.#latest(hash32);
      const flight = latest?.goes(way) === true ? latest : this.#begin(hash32, way, latest);
      flight.join(reply, turn);
    }
  }

  /** Charges a command's argument count against the in-flight limit until its reply is ready. */
  weigh(path: AccessPath, argumentCount: number, reply: PromiseLike<unknown>): void {
    const mayBeUnit = path === 'unit' || path === 'edit';
    const weight = mayBeUnit ? Math.max(argumentCount, unitArguments) : argumentCount;
    if (weight <= fewArguments) return;
    this.#argumentCount += weight;
    const end = (): void => {
      this.#argumentCount -= weight;
    };
    addListener(reply, { onValue: end, onError: end });
  }

  #latest(hash32: number): Flight | undefined {
    return this.#flights.find(hash32, always, undefined);
  }

  #begin(hash32: number, way: Way, before: Flight | undefined): Flight {
    const flight = new Flight(hash32, way, this.#flights);
    if (before !== undefined) this.#flights.remove(before);
    this.#flights.add(flight);
    return flight;
  }
}

function always(): boolean {
  return true;
}

/** FNV-1a hash. It uses only signed 32-bit integers, because larger numbers are slow. */
function hashOf(key: Buffer): number {
  let hash = 0x811c9dc5 | 0;
  for (let at = 0; at < key.length; at += 1) {
    hash = Math.imul(hash ^ (key[at] as number), 0x01000193);
  }
  return hash;
}
