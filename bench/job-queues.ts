/** Runs empty jobs through BullMQ and Sidekiq. Each endpoint gets one producer and one worker. */
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { Queue, Worker } from 'bullmq';
import { Child } from '../spec/support/server-process.ts';
import type { Endpoint } from './load-connection.ts';

export interface JobQueue {
  /** Enqueues `count` jobs on each endpoint, and resolves once all have finished. */
  run(count: number): Promise<void>;
  close(): Promise<unknown>;
}

export type OpenQueue = (endpoints: readonly Endpoint[]) => Promise<JobQueue>;

const concurrency = 5;
const timeoutMs = 600_000;
const sidekiqJob = fileURLToPath(new URL('sidekiq-job.rb', import.meta.url));

async function untilFinished(isFinished: () => boolean): Promise<void> {
  for (const endMs = performance.now() + timeoutMs; !isFinished(); await sleep(20))
    if (performance.now() > endMs) throw new Error('the jobs did not finish in time');
}

export const openBullMq: OpenQueue = async (endpoints) => {
  let unfinished = 0;
  let failure: Error | undefined;
  const fail = (error: Error): void => {
    failure ??= error;
  };
  const queues = endpoints.map((connection) => new Queue('jobs', { connection }).on('error', fail));
  const workers = endpoints.map((connection) =>
    new Worker('jobs', async () => {}, { connection, concurrency })
      .on('error', fail)
      .on('completed', () => {
        unfinished -= 1;
      }),
  );
  await Promise.all(workers.map((worker) => worker.waitUntilReady()));
  return {
    async run(count) {
      unfinished += count * queues.length;
      const produce = async (queue: Queue): Promise<void> => {
        for (let at = 0; at < count; at += 1)
          await queue.add('job', { at }, { removeOnComplete: true });
      };
      await Promise.all(queues.map(produce));
      await untilFinished(() => unfinished <= 0 || failure !== undefined);
      if (failure !== undefined) throw failure;
    },
    close: () => Promise.all([...workers, ...queues].map((one) => one.close())),
  };
};

export const openSidekiq: OpenQueue = async (endpoints) => {
  const start = ({ host, port }: Endpoint, ...command: readonly string[]): Child =>
    new Child('env', [`REDIS_URL=redis://${host}:${port}`, ...command]);
  const workers = endpoints.map((at) =>
    start(at, 'sidekiq', '-r', sidekiqJob, '-c', `${concurrency}`, '-e', 'production'),
  );
  let enqueued = 0;
  const isDrained = (): boolean => {
    const dead = workers.find(({ process }) => process.exitCode !== null);
    if (dead !== undefined) throw new Error(`a Sidekiq worker has exited: ${dead.stderr}`);
    return (
      workers.reduce((sum, { stdout }) => sum + stdout.split('done\n').length - 1, 0) >= enqueued
    );
  };
  return {
    async run(count) {
      enqueued += count * endpoints.length;
      const producers = endpoints.map((at) => start(at, 'ruby', sidekiqJob, `${count}`).exited);
      for (const { code, stderr } of await Promise.all(producers))
        if (code !== 0) throw new Error(`a Sidekiq producer has failed: ${stderr}`);
      await untilFinished(isDrained);
    },
    close: () => Promise.all(workers.map((worker) => worker.kill('SIGKILL'))),
  };
};
