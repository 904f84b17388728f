/** Parses and validates the directives that override quorum settings for individual databases. */

import { type Config, ConfigError } from './config.ts';

export function databaseQuorums(
  config: Config,
): ReadonlyMap<number, { readonly r: number; readonly w: number }> {
  const numbers = config.text('quorum-db').split(' ').map(Number);
  const quorums = new Map<number, { r: number; w: number }>();
  for (let at = 0; at + 2 < numbers.length; at += 3) {
    const [db = 0, r = 0, w = 0] = numbers.slice(at, at + 3);
    quorums.set(db, { r, w });
  }
  return quorums;
}

/**
 * Throws a `ConfigError` if a directive names a nonexistent database, or sets R or W above the
 * ring's N.
 */
export function checkDatabaseQuorums(
  config: Config,
  ring: { readonly n: number; readonly databases: number },
): void {
  const checkDatabase = (name: string, db: number): void => {
    if (db < ring.databases) return;
    throw new ConfigError(
      `bad value for '${name}': the databases are 0 to ${ring.databases - 1}, got ${db}`,
    );
  };
  for (const name of flagDirectives)
    for (const db of databaseFlags(config, name).keys()) checkDatabase(name, db);
  for (const [db, { r, w }] of databaseQuorums(config)) {
    checkDatabase('quorum-db', db);
    if (Math.max(r, w) <= ring.n) continue;
    const limits = `R and W must be between 1 and N (${ring.n})`;
    throw new ConfigError(`bad value for 'quorum-db': ${limits}, got '${db} ${r} ${w}'`);
  }
}

const flagDirectives = ['quorum-strict-db', 'sloppy-increments-db', 'sloppy-reads-db'] as const;

export function databaseFlags(
  config: Config,
  name: (typeof flagDirectives)[number],
): ReadonlyMap<number, boolean> {
  const pairs = config.text(name).matchAll(/(\d+) (yes|no)/g);
  return new Map([...pairs].map(([, db, value]) => [Number(db), value === 'yes']));
}
