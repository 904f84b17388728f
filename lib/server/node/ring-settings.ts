/**
 * Derives the quorums, timeout and size limits of replicated operations from the configuration and
 * the current ring.
 */

import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { maxRingStringBytes } from '../../model/strings/apply-update.ts';
import type { FailureSettings, Quorum } from '../../replication/operations/quorum-policy.ts';
import type { OperationSettings } from '../../replication/quorum/deps.ts';
import type { Config } from '../config/config.ts';
import { databaseFlags, databaseQuorums } from '../config/database-quorums.ts';

/** The parts of the ring that the settings depend on. */
type RingShape = Pick<RingView, 'n' | 'layouts' | 'onChange'>;

/**
 * A class keeps the object shape stable, so that V8 does not deoptimize the hot path when the
 * settings are rebuilt.
 */
class Settings implements OperationSettings {
  readonly timeoutMs: number;
  readonly limits: OperationSettings['limits'];
  readonly hasMemoryLimit: boolean;
  readonly #defaultQuorum: Quorum;
  readonly #byDb: ReadonlyMap<number, Quorum>;

  constructor(config: Config, ring: RingShape, replicationFactor: number) {
    this.timeoutMs = config.number('request-timeout-ms');
    const maxStringBytes = config.number('proto-max-bulk-len');
    this.limits = {
      maxStringBytes: ring.n > 1 ? Math.min(maxStringBytes, maxRingStringBytes) : maxStringBytes,
      siblingLimit: config.number('sibling-limit'),
    };
    this.hasMemoryLimit = config.number('maxmemory') > 0;
    const sizes = databaseQuorums(config);
    const strict = databaseFlags(config, 'quorum-strict-db');
    const increments = databaseFlags(config, 'sloppy-increments-db');
    const reads = databaseFlags(config, 'sloppy-reads-db');
    const quorumOf = (db: number): Quorum =>
      capQuorum(sizes.get(db) ?? defaultQuorum(config, replicationFactor), ring, {
        strict: strict.get(db) ?? config.flag('quorum-strict'),
        sloppyIncrements: increments.get(db) ?? config.flag('sloppy-increments'),
        sloppyReads: reads.get(db) ?? config.flag('sloppy-reads'),
      });
    this.#defaultQuorum = quorumOf(-1);
    const overridden = [...sizes.keys(), ...strict.keys(), ...increments.keys(), ...reads.keys()];
    this.#byDb = new Map(overridden.map((db) => [db, quorumOf(db)]));
  }

  quorum(db: number): Quorum {
    return this.#byDb.get(db) ?? this.#defaultQuorum;
  }
}

/**
 * Returns a getter for the current settings. Every operation calls it, so the settings are cached
 * and rebuilt only when a directive or the ring changes. `replicationFactor` is the N with which
 * the ring was created.
 */
export function watchOperationSettings(
  config: Config,
  ring: RingShape,
  replicationFactor: number,
): () => OperationSettings {
  let settings = new Settings(config, ring, replicationFactor);
  const rebuild = (): void => {
    settings = new Settings(config, ring, replicationFactor);
  };
  for (const name of watchedDirectives) config.onChange(name, rebuild);
  ring.onChange(rebuild);
  return () => settings;
}

const watchedDirectives = [
  'request-timeout-ms',
  'maxmemory',
  'quorum-strict',
  'quorum-strict-db',
  'sloppy-increments',
  'sloppy-increments-db',
  'sloppy-reads',
  'sloppy-reads-db',
  'proto-max-bulk-len',
  'sibling-limit',
];

/**
 * Returns the lowest W of all databases, which is the number of copies that every acknowledged
 * write is guaranteed to have.
 */
export function minWriteQuorum(config: Config, replicationFactor: number): number {
  const others = [...databaseQuorums(config).values()].map(({ w }) => w);
  return Math.min(defaultQuorum(config, replicationFactor).w, ...others);
}

/**
 * Returns the default R and W. If `quorum` is not set and the ring has a non-default N, both are a
 * majority of N, so that reads still see the latest write.
 */
function defaultQuorum(config: Config, replicationFactor: number): Pick<Quorum, 'r' | 'w'> {
  const [n, r = 1, w = 1] = config.text('quorum').split(' ').map(Number);
  if (n === replicationFactor || config.isExplicitlySet('quorum')) return { r, w };
  const majority = Math.floor(replicationFactor / 2) + 1;
  return { r: majority, w: majority };
}

/**
 * Caps R and W at N, which is itself capped at the number of members. During a layout change, W
 * follows the larger layout; in the smaller one, a write needs at most as many owners as exist.
 */
function capQuorum(
  { r, w }: Pick<Quorum, 'r' | 'w'>,
  { n, layouts }: RingShape,
  { strict, sloppyIncrements, sloppyReads }: FailureSettings,
): Quorum {
  const largestN = Math.max(...layouts.map((layout) => layout.n));
  return {
    n,
    r: Math.min(r, n),
    w: Math.min(w, largestN),
    configuredW: w,
    strict,
    sloppyIncrements,
    sloppyReads,
  };
}
