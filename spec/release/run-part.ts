/** Runs one part of a release check in its own process group, with its output in a file. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { root } from '../support/root.ts';
import { judge, type Part, type Verdict } from './results.ts';

/** Ends the part and all its servers when `signal` is aborted. */
export async function runPart(part: Part, logPath: string, signal: AbortSignal): Promise<Verdict> {
  const missing = part.missing?.() ?? [];
  if (missing.length > 0) return { status: 'skipped', counts: [], reason: missing.join(', ') };
  const log = openSync(logPath, 'w');
  const child = spawn(process.execPath, part.args, {
    cwd: root,
    detached: true,
    env: { ...process.env, ...part.env },
    stdio: ['ignore', log, log],
  });
  closeSync(log);
  const kill = (): void => killGroup(child.pid);
  signal.addEventListener('abort', kill);
  const [code] = await once(child, 'exit');
  signal.removeEventListener('abort', kill);
  // A part that has crashed may have left servers behind.
  kill();
  const verdict = judge(part.group, code === 0, readFileSync(logPath, 'utf8'));
  return code !== 0 && signal.aborted ? { ...verdict, reason: 'did not finish in time' } : verdict;
}

function killGroup(leader: number | undefined): void {
  try {
    if (leader !== undefined) process.kill(-leader, 'SIGKILL');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}
