/** State of the currently running script, used by the `redis` library. */

import { type RedisVersion, redis70 } from '../version.ts';
import type { ScriptRun } from './host.ts';
import type { Table } from './values/value.ts';

export interface ScriptSession {
  readonly run: ScriptRun;
  /** The RESP version selected with `redis.setresp`. */
  protocol: 2 | 3;
}

let current: ScriptSession | undefined;
let announced = redis70;
const redisTables: Table[] = [];

/** Keeps the version constants of a shared, read-only `redis` table equal to those of each run. */
export function withVersionConstants(table: Table): Table {
  redisTables.push(table);
  return table;
}

function announce(version: RedisVersion): void {
  announced = version;
  for (const table of redisTables) {
    table.isReadOnly = false;
    table.set('REDIS_VERSION', version.text);
    table.set('REDIS_VERSION_NUM', version.number);
    table.isReadOnly = true;
  }
}

export function openScriptSession(run: ScriptRun): ScriptSession {
  const { version = redis70 } = run;
  if (version !== announced) announce(version);
  current = { run, protocol: 2 };
  return current;
}

export function currentScriptSession(): ScriptSession {
  if (current === undefined) throw new Error('no script is running');
  return current;
}

export function currentRedisVersion(): RedisVersion {
  return announced;
}
