/** Runs one ring change under load and reports its duration and its effect on clients. */
import type { RingStatus } from '../support/ring-process.ts';
import { errorsOf, type SteadyLoad, slowest } from '../support/steady-load.ts';
import type { Report } from './trial.ts';

export async function timed(
  report: Report,
  load: SteadyLoad,
  what: string,
  change: () => Promise<RingStatus>,
): Promise<void> {
  const fromMs = load.nowMs;
  const { version, members } = await change();
  const samples = load.samples.filter(({ atMs, ms }) => atMs + ms >= fromMs);
  const owned = members.map(({ name, partitions, first }) => `${name} ${partitions}/${first}`);
  report.note(
    `${what}: layout ${version} stable after ` +
      `${((load.nowMs - fromMs) / 1000).toFixed(1)} s; ${samples.length} operations, ` +
      `slowest ${slowest(samples).toFixed(0)} ms, errors: ` +
      `${errorsOf(samples).join() || 0}; partitions/first: ${owned.join(', ')}`,
  );
}
