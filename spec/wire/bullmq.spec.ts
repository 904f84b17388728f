/** Runs BullMQ end to end, exercising its scripts, lists, sorted sets and event stream. */
import { Queue, QueueEvents, Worker } from 'bullmq';
import { expect } from 'chai';
import { useServer } from '../support/server-process.ts';

describe('BullMQ', () => {
  const server = useServer();

  it('runs immediate, delayed and retried jobs and reports their completion', async () => {
    const connection = { host: '127.0.0.1', port: server().port, maxRetriesPerRequest: null };
    const queue = new Queue('jobs', { connection });
    const events = new QueueEvents('jobs', { connection });
    const failures = new Set<number>();
    const worker = new Worker(
      'jobs',
      async ({ data }) => {
        if (data.number % 3 === 0 && !failures.has(data.number)) {
          failures.add(data.number);
          throw new Error('the first attempt fails');
        }
        return data.number * 2;
      },
      { connection, concurrency: 3 },
    );
    const errors: string[] = [];
    const recordError = ({ message }: Error): unknown => errors.push(message);
    queue.on('error', recordError);
    events.on('error', recordError);
    worker.on('error', recordError);
    try {
      await events.waitUntilReady();
      const numbers = [1, 2, 3, 4, 5, 6];
      const jobs = await queue.addBulk(
        numbers.map((number) => ({
          name: 'double',
          data: { number },
          opts: { attempts: 2, ...(number % 2 === 0 && { delay: 50 }) },
        })),
      );
      const results = await Promise.all(jobs.map((job) => job.waitUntilFinished(events)));
      expect(results).to.deep.equal(numbers.map((number) => number * 2));
      expect(await queue.getJobCounts('completed', 'failed', 'waiting')).to.deep.equal({
        completed: numbers.length,
        failed: 0,
        waiting: 0,
      });
      expect(failures.size).to.equal(2);
      expect(errors).to.deep.equal([]);
    } finally {
      await worker.close();
      await events.close();
      await queue.close();
    }
  });
});
