/** State of the currently running script, used by the `redis` library. */
import type { ScriptRun } from './host.ts';

export interface Session {
  readonly run: ScriptRun;
  /** The RESP version selected with `redis.setresp`. */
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
