/** The settings of operations over the ring, from the directives and the current ring. */

import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { ringStringBytesMax } from '../../model/strings/apply.ts';
import type { OperationSettings, Quorum } from '../../replication/coordinator/common/parts.ts';
import type { Config } from '../config/config.ts';
import { databaseQuorums } from '../config/database-quorums.ts';

/** The parts of the ring that the settings depend on. */
type Shape = Pick<RingView, 'n' | 'layouts' | 'onChange'>;

/** A class, so that what asks it with every operation stays compiled when the ring changes. */
class Settings implements OperationSettings {
  readonly timeoutMs: number;
  readonly strict: boolean;
  readonly limits: OperationSettings['limits'];
  readonly #usual: Quorum;
  readonly #byDb: ReadonlyMap<number, Quorum>;

  constructor(config: Config, ring: Shape, copies: number) {
    this.timeoutMs = config.number('request-timeout-ms');
    this.strict = config.flag('quorum-strict');
    const stringBytesMax = config.number('proto-max-bulk-len');
    this.limits = {
      stringBytesMax: ring.n > 1 ? Math.min(stringBytesMax, ringStringBytesMax) : stringBytesMax,
      siblingLimit: config.number('sibling-limit'),
    };
    this.#usual = capped(defaultQuorum(config, copies), ring);
    this.#byDb = new Map(
      [...databaseQuorums(config)].map(([db, quorum]) => [db, capped(quorum, ring)]),
    );
  }

  quorum(db: number): Quorum {
    return this.#byDb.get(db) ?? this.#usual;
  }
}

/**
 * Asked for with every operation, so the directives are read when they or the ring change.
 * `copies`: the N that the ring was founded with.
 */
export function followSettings(
  config: Config,
  ring: Shape,
  copies: number,
): () => OperationSettings {
  let settings = new Settings(config, ring, copies);
  const again = (): void => {
    settings = new Settings(config, ring, copies);
  };
  for (const name of followed) config.onChange(name, again);
  ring.onChange(again);
  return () => settings;
}

const followed = ['request-timeout-ms', 'quorum-strict', 'proto-max-bulk-len', 'sibling-limit'];

/** The lowest W of all databases: how many owners hold each acknowledged write. */
export function leastW(config: Config, copies: number): number {
  const others = [...databaseQuorums(config).values()].map(({ w }) => w);
  return Math.min(defaultQuorum(config, copies).w, ...others);
}

/**
 * A node that has joined a ring with more copies than usual need not be told: without a directive
 * of its own it takes the majority of them, so that what it reads is the newest.
 */
function defaultQuorum(config: Config, copies: number): Pick<Quorum, 'r' | 'w'> {
  const [n, r = 1, w = 1] = config.text('quorum').split(' ').map(Number);
  if (n === copies || config.isGiven('quorum')) return { r, w };
  const majority = Math.floor(copies / 2) + 1;
  return { r: majority, w: majority };
}

/**
 * R and W are capped by N, and N by the members. While the ring grows, W is that of the larger
 * layout; in the smaller one it is as many as there are.
 */
function capped({ r, w }: Pick<Quorum, 'r' | 'w'>, { n, layouts }: Shape): Quorum {
  const most = Math.max(...layouts.map((layout) => layout.n));
  return { n, r: Math.min(r, n), w: Math.min(w, most), wanted: w };
}
