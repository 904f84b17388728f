/** State of the currently running script, used by the `redis` library. */
import type { ScriptRun } from './host.ts';

export interface ScriptSession {
  readonly run: ScriptRun;
  /** The RESP version selected with `redis.setresp`. */
  protocol: 2 | 3;
}

let current: ScriptSession | undefined;

export function openScriptSession(run: ScriptRun): ScriptSession {
  current = { run, protocol: 2 };
  return current;
}

export function currentScriptSession(): ScriptSession {
  if (current === undefined) throw new Error('no script is running');
  return current;
}
