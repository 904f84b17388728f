/**
 * Reads the CPU time and memory of processes from /proc (Linux only). Results are NaN for an empty
 * process list.
 */
import { readFileSync } from 'node:fs';

/** The unit in which the kernel reports CPU time, which is 1/100 s on all Linux systems. */
const tickMicros = 10_000;
const idleWindowMs = 100;
const maxIdleTicks = 2;
const idleTimeoutMs = 10_000;

/**
 * Returns the total user and system CPU time. Exited children are included, because Redis forks to
 * rewrite its AOF.
 */
export function cpuMicros(pids: readonly number[]): number {
  return total(pids, (pid) => {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    return fields.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks), 0) * tickMicros;
  });
}

export function residentBytes(pids: readonly number[]): number {
  return total(pids, (pid) => {
    const status = readFileSync(`/proc/${pid}/status`, 'utf8');
    return Number(/^VmRSS:\s+(\d+) kB/m.exec(status)?.[1]) * 1024;
  });
}

function total(pids: readonly number[], read: (pid: number) => number): number {
  return pids.length === 0 ? Number.NaN : pids.reduce((sum, pid) => sum + read(pid), 0);
}

/**
 * Waits until the processes are nearly idle, so that deferred work such as compaction is charged to
 * the workload that caused it.
 */
export async function waitUntilIdle(pids: readonly number[]): Promise<void> {
  const endMs = performance.now() + idleTimeoutMs;
  let before = cpuMicros(pids);
  while (performance.now() < endMs) {
    await new Promise((resolve) => setTimeout(resolve, idleWindowMs));
    const now = cpuMicros(pids);
    if (!(now - before > maxIdleTicks * tickMicros)) return;
    before = now;
  }
}
