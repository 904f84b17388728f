/**
 * Applies the `databases` directive to existing data.
 *
 * All members serve the same number of databases, because FLUSHALL and SAVE on any member must
 * cover every key. A member configured with more raises the count, and the others adopt it from its
 * pings. Each member stores the count in its identity. Only a single node can lower it, at startup:
 * a member of a ring cannot know that an unreachable peer has no keys in the removed databases.
 *
 * Invariant: every database that holds keys can be selected.
 */

import { RedisError, StoreError } from '../../base/errors.ts';
import { type MaybePromise, noop } from '../../base/maybe-promise.ts';
import type { Log, System } from '../../base/runtime/interfaces.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import { functionsDb } from '../../commands/script-cache/function-cache.ts';
import type { Store } from '../../storage/engine/store.ts';
import { hintsCounter, liveKeysCounter } from '../../storage/records/counters.ts';
import { maxDatabases } from '../../storage/records/flush-timestamps.ts';
import { encodeFlushTimestampRows } from '../../storage/replica/flush-manager.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { type Config, ConfigError } from '../config/config.ts';
import { checkDatabaseQuorums } from '../config/database-quorums.ts';

interface DatabaseCountDeps {
  readonly system: System;
  readonly config: Config;
  readonly store: Store;
  readonly replica: Replica;
  readonly topology: Topology;
}

/** Validates the directive at startup and lowers the count if possible. Throws a ConfigError. */
export function openDatabases(config: Config, topology: Topology, store: Store): void {
  const { databases: stored, n } = topology.identity;
  const requested = requestedCount(config, topology);
  const lowers =
    requested < stored && topology.isOnlyDataHolder && store.counter(hintsCounter) === 0;
  const used = usedCount(store, stored);
  if (lowers && used > requested) {
    throw new ConfigError(
      `databases is ${requested} in the configuration, but database ${used - 1} has keys: ` +
        `start with databases ${used} or more, and move or delete them first`,
    );
  }
  checkDatabaseQuorums(config, { n, databases: lowers ? requested : Math.max(requested, stored) });
  if (lowers) topology.setDatabases(requested);
}

/** The directive's default never lowers the count, and never changes that of a whole ring. */
function requestedCount(config: Config, { identity, isOnlyDataHolder }: Topology): number {
  const configured = Number(config.configured('databases'));
  if (config.isExplicitlySet('databases')) return configured;
  return isOnlyDataHolder ? Math.max(configured, identity.databases) : identity.databases;
}

/** The smallest count that covers all keys on this node. Function libraries are not keys. */
function usedCount(store: Store, databases: number): number {
  let count = Math.max(databases, functionsDb);
  while (count > 0 && store.counter(liveKeysCounter(count - 1)) <= 0) count -= 1;
  return count;
}

export interface RingQueries {
  /** Counts the keys of a database on all members. */
  countKeys(db: number): MaybePromise<{ readonly keys: number; readonly mayBeMore?: boolean }>;
}

/** Raises the count of a running node, and publishes it as the effective value of `databases`. */
export class DatabaseCount {
  readonly #node: DatabaseCountDeps;
  readonly #warnings = new Set<string>();
  #requested: number;
  #isCountingFunctions = false;

  constructor(node: DatabaseCountDeps) {
    this.#node = node;
    this.#requested = requestedCount(node.config, node.topology);
    this.#publish(this.current);
  }

  get current(): number {
    return this.#node.topology.identity.databases;
  }

  /**
   * Raises the database count if `count` is higher. The new count reaches the commit log before any
   * write to a new database.
   */
  raiseTo(count: number): void {
    if (count <= this.current) return;
    const { replica, store, system, topology } = this.#node;
    system.log.notice('raised the number of databases', { from: this.current, to: count });
    store.write(encodeFlushTimestampRows(replica.flushed, system)).listen(noop, noop);
    topology.setDatabases(count);
    this.#publish(count);
  }

  /** Applies the directive once the ring allows it. Call before serving, and then periodically. */
  async reconcile(ring: RingQueries): Promise<void> {
    // Earlier versions let a node without the directive write beyond the count of its ring.
    const used = usedCount(this.#node.store, this.current);
    const target = Math.max(this.#requested, used);
    if (target <= this.current) return;
    this.raiseTo(Math.min(target, functionsDb));
    if (target > functionsDb && !this.#isCountingFunctions) await this.#addLastDatabase(ring);
  }

  /** Function libraries are stored in the last database, so clients get it only if it is empty. */
  async #addLastDatabase(ring: RingQueries): Promise<void> {
    this.#isCountingFunctions = true;
    try {
      const { keys, mayBeMore } = await ring.countKeys(functionsDb);
      if (keys > 0) {
        this.#requested = functionsDb;
        this.#warnOnce(`databases is limited to ${functionsDb} because functions are stored`);
      } else if (mayBeMore !== true) this.raiseTo(maxDatabases);
    } catch (error) {
      // The next call tries again.
      if (!(error instanceof RedisError || error instanceof StoreError)) throw error;
    } finally {
      this.#isCountingFunctions = false;
    }
  }

  #publish(count: number): void {
    const { config } = this.#node;
    config.override('databases', String(count));
    if (config.isExplicitlySet('databases') && this.#requested < count) {
      this.#warnOnce('the ring has more databases than configured; this node serves all of them');
    }
  }

  #warnOnce(message: string): void {
    if (this.#warnings.has(message)) return;
    this.#warnings.add(message);
    const { config, system } = this.#node;
    const configured = Number(config.configured('databases'));
    system.log.warning(message, { configured, databases: config.number('databases') });
  }
}

/**
 * Logs a warning if `cluster-enabled yes`, which exposes only database 0, makes stored keys
 * unreachable. The check runs after the startup scan has counted the keys.
 */
export function warnOfHiddenKeys(config: Config, databases: number, store: Store, log: Log): void {
  if (!config.flag('cluster-enabled')) return;
  const warn = (): void => {
    const keys: { [database: string]: number } = {};
    for (let db = 1; db < databases; db += 1) {
      const count = store.counter(liveKeysCounter(db));
      if (count > 0) keys[`db${db}`] = count;
    }
    if (Object.keys(keys).length === 0) return;
    log.warning(
      'keys outside database 0 are unreachable with cluster-enabled yes; start with ' +
        'cluster-enabled no and move them to database 0',
      { keys },
    );
  };
  store.verified.listen(warn, () => {});
}
