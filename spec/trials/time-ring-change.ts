/** Runs one ring change under load and reports its duration and its effect on clients. */
import type { RingStatus } from '../support/ring-process.ts';
import { maxLatencyMs, type SteadyLoad, summarizeErrors } from '../support/steady-load.ts';
import type { TrialReport } from './trial.ts';

export async function timeRingChange(
  report: TrialReport,
  load: SteadyLoad,
  label: string,
  change: () => Promise<RingStatus>,
): Promise<void> {
  const fromMs = load.nowMs;
  const { version, members } = await change();
  const samples = load.samples.filter(({ atMs, ms }) => atMs + ms >= fromMs);
  const owned = members.map(({ name, partitions, first }) => `${name} ${partitions}/${first}`);
  report.log(
    `${label}: layout ${version} stable after ` +
      `${((load.nowMs - fromMs) / 1000).toFixed(1)} s; ${samples.length} operations, ` +
      `slowest ${maxLatencyMs(samples).toFixed(0)} ms, errors: ` +
      `${summarizeErrors(samples).join() || 0}; partitions/first: ${owned.join(', ')}`,
  );
}
