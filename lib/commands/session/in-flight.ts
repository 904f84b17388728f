/**
 * The keys of a connection's unanswered commands. On one node the replica keeps the order per key,
 * so commands may start while earlier ones are unanswered. Over a ring they take different ways (a
 * plain SET is stored at once, an INCR reads a quorum first, a GET asks the fastest), and one
 * could overtake another. So commands on one key overlap only if they use the same path, and no
 * other node has come to decide on keys between them. Any other command waits for them, while those
 * on other keys go on. A connection has one database in use while anything is in flight: SELECT
 * overlaps nothing.
 *
 * Keys are compared by a hash: two keys with the same hash wait for each other needlessly.
 */
import { type Chained, Chains } from '../../base/chains.ts';
import { Deferred, type Listener, tell } from '../../base/later.ts';
import type { AccessPath } from '../metadata/command-metadata.ts';

/** Commands go the same way as long as nothing of this changes. */
export interface Way {
  readonly path: AccessPath;
  /** See `ClusterPort.wayChanges`. */
  readonly changes: number;
}

/** The bytes of a connection's requests that may wait for earlier ones on their keys. */
const waitingBytesMax = 1024 * 1024;
/**
 * The arguments of slow commands in flight. Each has its deadline from its start, and an owner
 * takes a second for some 10,000 elements: of a thousand long SADDs most would end late.
 */
const argumentsMax = 4000;
/** More make any command slow. */
const fewArguments = 10;
/**
 * What a unit of work counts for at least. Each reads before it writes, so where the machines are
 * busy with other work, many of a thousand HSETs would end late.
 */
const unitArguments = 12;

/**
 * Overlapping commands on one key, which go the same way. The next ones begin when all of them
 * are answered.
 */
class Flight implements Chained<Flight>, Listener<unknown> {
  readonly hash32: number;
  readonly way: Way;
  next: Flight | undefined;
  readonly #all: Chains<Flight>;
  /** The turn of the latest command that had to wait, until it begins. */
  #turn: Deferred<void> | undefined;
  #over: Deferred<void> | undefined;
  #open = 0;

  constructor(hash32: number, way: Way, all: Chains<Flight>) {
    this.hash32 = hash32;
    this.way = way;
    this.#all = all;
  }

  /**
   * What the next command that goes this way must wait for. Those that wait for the same begin in
   * one turn, so by the same routes.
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
    tell(reply, this);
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
    // Not at once, or a thousand commands that wait for each other would make a deep stack.
    if (over !== undefined) void Promise.resolve().then(() => over.settle());
  }

  onError(): void {
    this.onValue();
  }
}

export class KeysInFlight {
  /** The latest flight of each key. */
  readonly #flights = new Chains<Flight>();
  /** The bytes of commands that wait for others. */
  waitingBytes = 0;
  /** The arguments of slow commands. */
  #argumentCount = 0;

  get isEmpty(): boolean {
    return this.#flights.size === 0;
  }

  /** The next command has to wait until all are answered. */
  get isCrowded(): boolean {
    return this.waitingBytes > waitingBytesMax || this.#argumentCount > argumentsMax;
  }

  /** Settles once a command would overtake nothing; undefined: it may start now. */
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
    void Promise.all([first, ...others]).then(() => all.settle());
    return all;
  }

  /** A command is in flight until its reply is here. `turn`: what it waits for, by `turnOf`. */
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

  /** What a command that is in flight has to do, by the number of its arguments. */
  weigh(path: AccessPath, argumentCount: number, reply: PromiseLike<unknown>): void {
    const mayBeUnit = path === 'unit' || path === 'edit';
    const weight = mayBeUnit ? Math.max(argumentCount, unitArguments) : argumentCount;
    if (weight <= fewArguments) return;
    this.#argumentCount += weight;
    const end = (): void => {
      this.#argumentCount -= weight;
    };
    tell(reply, { onValue: end, onError: end });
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

/** FNV-1a, with signed integers throughout, because larger numbers would make it slow. */
function hashOf(key: Buffer): number {
  let hash = 0x811c9dc5 | 0;
  for (let at = 0; at < key.length; at += 1) {
    hash = Math.imul(hash ^ (key[at] as number), 0x01000193);
  }
  return hash;
}
