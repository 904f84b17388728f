/** Adapters that give the Bull and BullMQ job queues a common interface. */
import Bull from 'bull';
import { Queue, Worker } from 'bullmq';

export interface Address {
  readonly host: string;
  readonly port: number;
}

export interface Job {
  /** The job id. Adding the same id again does not create a duplicate. */
  readonly name: string;
  /** Lower values run first. */
  readonly priority: number;
  readonly delayMs: number;
}

export interface Closable {
  close(): Promise<unknown>;
}

export interface Producer extends Closable {
  add(job: Job): Promise<unknown>;
}

type OnError = (error: Error) => void;

export interface JobLibrary {
  readonly name: string;
  producer(at: Address, onError: OnError): Producer;
  /** Runs `concurrency` jobs at a time. */
  worker(at: Address, concurrency: number, run: (name: string) => void, onError: OnError): Closable;
}

const queueName = 'jobs';
/** A job that never reached its worker is retried after one to two of these intervals. */
const stalledMs = 5000;
/** Allow many stalls, because every kill may stall the same job again. */
const stalls = { stalledInterval: stalledMs, lockDuration: stalledMs, maxStalledCount: 10 };

function optionsOf({ name, priority, delayMs }: Job) {
  return { jobId: name, priority, delay: delayMs };
}

export const jobLibraries: readonly JobLibrary[] = [
  {
    name: 'bullmq',
    producer({ host, port }, onError) {
      const queue = new Queue(queueName, { connection: { host, port } }).on('error', onError);
      return { add: (job) => queue.add('job', {}, optionsOf(job)), close: () => queue.close() };
    },
    worker({ host, port }, concurrency, run, onError) {
      const options = { connection: { host, port }, concurrency, ...stalls };
      return new Worker(queueName, async ({ id = '' }) => run(id), options).on('error', onError);
    },
  },
  {
    name: 'bull',
    producer({ host, port }, onError) {
      const queue = new Bull(queueName, { redis: { host, port } }).on('error', onError);
      return { add: (job) => queue.add({}, optionsOf(job)), close: () => queue.close() };
    },
    worker({ host, port }, concurrency, run, onError) {
      const queue = new Bull(queueName, { redis: { host, port }, settings: stalls });
      queue.process(concurrency, async ({ id }) => run(String(id))).catch(onError);
      return queue.on('error', onError);
    },
  },
];
