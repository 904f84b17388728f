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
 * A write also waits for earlier reads on the same path. If their replies are lost, the write is
 * answered from its receipt or reported as uncertain, but a read runs again and would see the write.
 *
 * Keys are compared by hash. A collision only causes unnecessary waiting.
 */

import { ChainedHashTable, type HashTableItem } from '../../base/chained-hash-table.ts';
import { addListener, Deferred, type Listener } from '../../base/maybe-promise.ts';
import type { KeyPlacement } from '../../model/ring/key-placement.ts';
import type { AccessPath } from '../metadata/command-metadata.ts';

/** Commands with the same access path and routing version cannot overtake each other. */
export interface OrderingClass {
  readonly path: AccessPath;
  /** See `ClusterDeps.routingVersion`. */
  readonly routingVersion: number;
  /** True if the command can overtake, or be overtaken by, any other one on its keys. */
  readonly isUnique?: boolean;
  readonly isRead?: boolean;
}

interface RoutedCommand {
  readonly isScript: boolean;
  readonly mayWrite: boolean;
  pathOf(args: readonly Buffer[]): AccessPath;
}

interface Routing {
  readonly placement: KeyPlacement;
  routingVersion(): number;
}

export function orderingClassOf(
  entry: RoutedCommand,
  args: readonly Buffer[],
  keys: readonly Buffer[],
  routing: Routing,
  isStrict: boolean,
): OrderingClass {
  const { placement } = routing;
  const routingVersion = routing.routingVersion();
  const path = entry.isScript ? 'transaction' : entry.pathOf(args);
  // Concurrent quorum reads can ask different owners, so the later one can return the older value.
  if (path === 'read') return { path, routingVersion, isUnique: isStrict, isRead: true };
  // A refused MSET or DEL is repeated key by key, and later commands must stay behind that too.
  if (keys.length > 1 && (path === 'overwrite' || path === 'change'))
    return { path, routingVersion, isUnique: true, isRead: false };
  const [first] = keys;
  // The route of a command on several slots depends on all of them.
  const slot = first !== undefined && keys.length > 1 ? placement.slotOf(first) : undefined;
  const isUnique = slot !== undefined && keys.some((key) => placement.slotOf(key) !== slot);
  return { path, routingVersion, isUnique, isRead: !entry.mayWrite };
}

/**
 * Maximum total size of a connection's requests that are waiting for earlier commands on their
 * keys.
 */
const maxWaitingBytes = 1024 * 1024;
/**
 * Maximum total argument count of the expensive commands in flight. A command's timeout runs from
 * its start, and an owner processes about 10,000 elements per second, so most of a thousand large
 * SADDs would otherwise time out.
 */
const maxInFlightArguments = 4000;
/** A command with more arguments than this counts as expensive. */
const maxCheapArguments = 10;
/**
 * Minimum weight of a transaction, in arguments. Transactions read before they write, so on busy
 * machines many of a thousand concurrent HSETs would time out.
 */
const minTransactionWeight = 12;

/**
 * A group of concurrent commands with the same key and route. The next group starts once all of
 * them have completed.
 */
class InFlightGroup implements HashTableItem<InFlightGroup>, Listener<unknown> {
  readonly hash32: number;
  readonly route: OrderingClass;
  next: InFlightGroup | undefined;
  readonly #all: ChainedHashTable<InFlightGroup>;
  /** The barrier of the most recent command that had to wait. Cleared when that command starts. */
  #barrier: Deferred<void> | undefined;
  #drained: Deferred<void> | undefined;
  #pendingCount = 0;
  #hasReads = false;

  constructor(hash32: number, route: OrderingClass, all: ChainedHashTable<InFlightGroup>) {
    this.hash32 = hash32;
    this.route = route;
    this.#all = all;
  }

  /**
   * Returns the barrier that the next command on `route` must wait for, if any. Commands that share
   * a barrier start in the same tick, so they are routed identically.
   */
  barrierFor(route: OrderingClass): Deferred<void> | undefined {
    if (this.admits(route)) return this.#barrier;
    this.#drained ??= new Deferred();
    return this.#drained;
  }

  admits({ path, routingVersion, isUnique, isRead }: OrderingClass): boolean {
    if (isUnique === true || this.route.isUnique === true) return false;
    if (this.#hasReads && isRead !== true) return false;
    return path === this.route.path && routingVersion === this.route.routingVersion;
  }

  join(
    route: OrderingClass,
    reply: PromiseLike<unknown>,
    barrier: Deferred<void> | undefined,
  ): void {
    this.#hasReads ||= route.isRead === true;
    this.#pendingCount += 1;
    addListener(reply, this);
    if (barrier === undefined || barrier === this.#barrier) return;
    this.#barrier = barrier;
    void barrier.then(() => {
      if (this.#barrier === barrier) this.#barrier = undefined;
    });
  }

  onValue(): void {
    this.#pendingCount -= 1;
    if (this.#pendingCount > 0) return;
    this.#all.remove(this);
    const drained = this.#drained;
    // Resolve in a microtask, so that a long chain of waiting commands does not overflow the stack.
    if (drained !== undefined) void Promise.resolve().then(() => drained.resolve());
  }

  onError(): void {
    this.onValue();
  }
}

export class KeysInFlight {
  /** The most recent command group of each key. */
  readonly #groups = new ChainedHashTable<InFlightGroup>();
  /** Total size of the commands that are waiting for earlier ones. */
  waitingBytes = 0;
  /** Total argument count of the expensive commands in flight. */
  #argumentCount = 0;

  get isEmpty(): boolean {
    return this.#groups.size === 0;
  }

  /** True if a limit is exceeded, so the next command must wait for all pending replies. */
  get isSaturated(): boolean {
    return this.waitingBytes > maxWaitingBytes || this.#argumentCount > maxInFlightArguments;
  }

  /**
   * Returns a barrier that resolves once a command can start without overtaking another, or
   * undefined if it can start now.
   */
  barrierFor(route: OrderingClass, keys: readonly Buffer[]): Deferred<void> | undefined {
    if (this.isEmpty) return undefined;
    let first: Deferred<void> | undefined;
    let others: Set<Deferred<void>> | undefined;
    for (const key of keys) {
      const barrier = this.#latest(hashOf(key))?.barrierFor(route);
      first ??= barrier;
      if (barrier === undefined || barrier === first) continue;
      others ??= new Set();
      others.add(barrier);
    }
    if (others === undefined) return first;
    const all = new Deferred<void>();
    void Promise.all([first, ...others]).then(() => all.resolve());
    return all;
  }

  /** Tracks a command until its reply is ready. `barrier` is the result of `barrierFor`. */
  add(
    route: OrderingClass,
    keys: readonly Buffer[],
    reply: PromiseLike<unknown>,
    barrier: Deferred<void> | undefined,
  ): void {
    for (const key of keys) {
      const hash32 = hashOf(key);
      const latest = this.#latest(hash32);
      const group =
        latest?.admits(route) === true ? latest : this.#startGroup(hash32, route, latest);
      group.join(route, reply, barrier);
    }
  }

  /** Charges a command's argument count against the in-flight limit until its reply is ready. */
  addWeight(path: AccessPath, argumentCount: number, reply: PromiseLike<unknown>): void {
    const weight =
      path === 'transaction' ? Math.max(argumentCount, minTransactionWeight) : argumentCount;
    if (weight <= maxCheapArguments) return;
    this.#argumentCount += weight;
    const end = (): void => {
      this.#argumentCount -= weight;
    };
    addListener(reply, { onValue: end, onError: end });
  }

  #latest(hash32: number): InFlightGroup | undefined {
    return this.#groups.find(hash32, always, undefined);
  }

  #startGroup(
    hash32: number,
    route: OrderingClass,
    before: InFlightGroup | undefined,
  ): InFlightGroup {
    const group = new InFlightGroup(hash32, route, this.#groups);
    if (before !== undefined) this.#groups.remove(before);
    this.#groups.add(group);
    return group;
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
