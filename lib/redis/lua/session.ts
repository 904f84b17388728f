/** What the library `redis` knows of the run in progress. */
import type { ScriptRun } from './host.ts';

export interface Session {
  readonly run: ScriptRun;
  /** What `redis.setresp` chose. */
  protocol: 2 | 3;
}

let current: Session | undefined;

export function openSession(run: ScriptRun): Session {
  current = { run, protocol: 2 };
  return current;
}

export function session(): Session {
  if (current === undefined) throw new Error('no script is running');
  return current;
}
