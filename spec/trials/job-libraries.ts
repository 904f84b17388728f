/** Job queues as applications use them, each behind the same few methods. */
import Bull from 'bull';
import { Queue, Worker } from 'bullmq';

export interface Address {
  readonly host: string;
  readonly port: number;
}

export interface Job {
  /** A job that is added again under its name is there once. */
  readonly name: string;
  /** The lowest comes first. */
  readonly priority: number;
  readonly delayMs: number;
}

export interface Closable {
  close(): Promise<unknown>;
}

export interface Producer extends Closable {
  add(job: Job): Promise<unknown>;
}

export interface JobLibrary {
  readonly name: string;
  producer(at: Address): Producer;
  /** Runs `concurrency` jobs at a time. */
  worker(at: Address, concurrency: number, run: (name: string) => void): Closable;
}

const queueName = 'jobs';
/** A job whose worker has not heard of it runs again after this time or twice that. */
const stalledMs = 5000;
/** A job may stall with each kill. */
const stalls = { stalledInterval: stalledMs, lockDuration: stalledMs, maxStalledCount: 10 };

/** Broken connections are expected. */
function ignore(): void {}

function optionsOf({ name, priority, delayMs }: Job) {
  return { jobId: name, priority, delay: delayMs };
}

export const jobLibraries: readonly JobLibrary[] = [
  {
    name: 'bullmq',
    producer({ host, port }) {
      const queue = new Queue(queueName, { connection: { host, port } }).on('error', ignore);
      return { add: (job) => queue.add('job', {}, optionsOf(job)), close: () => queue.close() };
    },
    worker({ host, port }, concurrency, run) {
      const options = { connection: { host, port }, concurrency, ...stalls };
      return new Worker(queueName, async ({ id = '' }) => run(id), options).on('error', ignore);
    },
  },
  {
    name: 'bull',
    producer({ host, port }) {
      const queue = new Bull(queueName, { redis: { host, port } }).on('error', ignore);
      return { add: (job) => queue.add({}, optionsOf(job)), close: () => queue.close() };
    },
    worker({ host, port }, concurrency, run) {
      const queue = new Bull(queueName, { redis: { host, port }, settings: stalls });
      queue.process(concurrency, async ({ id }) => run(String(id))).catch(ignore);
      return queue.on('error', ignore);
    },
  },
];
