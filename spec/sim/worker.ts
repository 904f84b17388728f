/** Simulator worker process. Runs the seeds that its parent sends and reports each outcome. */
import type { WorkerReport, WorkerRequest } from './campaign.ts';
import { simulateSeed } from './kinds.ts';

process.on('message', ({ seed, kind }: WorkerRequest) => {
  simulateSeed(seed, kind).then(
    (outcome) => {
      const report: WorkerReport = { ...outcome, counts: [...outcome.counts] };
      process.send?.(report);
    },
    (error: unknown) => {
      console.error(error);
      process.exit(1);
    },
  );
});
