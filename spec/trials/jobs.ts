/**
 * Job queue trials with a producer and a worker on each node. While all nodes are up, every job
 * must run exactly once, in priority order, and not before its delay has elapsed. When nodes are
 * killed, no job may be lost, and jobs that ran twice are listed.
 */
import { type RingProcess, until } from '../support/ring-process.ts';
import { type Closable, type Job, type JobLibrary, jobLibraries } from './job-libraries.ts';
import { sleep } from './sleep.ts';
import { pickRandom, runConcurrently, type Trial, type TrialReport } from './trial.ts';
import type { TrialHarness } from './trial-harness.ts';

const jobs: readonly Job[] = Array.from({ length: 10_000 }, (_, index) => ({
  name: `j${index}`,
  priority: 1 + (index % 7),
  delayMs: index % 10 === 0 ? 2000 : 0,
}));
const jobByName = new Map(jobs.map((job) => [job.name, job]));
const addConcurrency = 12;
const addRetryMs = 100;
const maxAddTries = 100;
const busyConcurrency = 5;
const doneWithinMs = 300_000;
/** Time to wait at the end so that stalled jobs are retried. */
const stalledRetryWaitMs = 12_000;
const directives = ['--close-on-uncertain', 'yes'];

/** One execution of a job. */
interface Run {
  readonly name: string;
  readonly worker: number;
  readonly atMs: number;
}

/** Runs one library's producers and workers against a ring and records the job executions. */
class Application {
  readonly runs: Run[] = [];
  /** The names of the jobs that have run. */
  readonly done = new Set<string>();
  /** Earliest permitted start time of each job, by name. */
  readonly dueAtMs = new Map<string, number>();
  /** Errors that the library has reported. They are expected when nodes are killed. */
  readonly errors: string[] = [];
  readonly #library: JobLibrary;
  readonly #ring: RingProcess;
  readonly #open: Closable[] = [];

  constructor(library: JobLibrary, ring: RingProcess) {
    this.#library = library;
    this.#ring = ring;
  }

  readonly #onError = ({ message }: Error): void => void this.errors.push(message);

  /** Adds all jobs, making up to `tries` attempts for each. */
  async produce(tries: number): Promise<void> {
    const producers = this.#ring.nodes.map((node) => this.#library.producer(node, this.#onError));
    this.#open.push(...producers);
    const add = (job: Job, left: number): Promise<unknown> =>
      pickRandom(producers)
        .add(job)
        .catch(async (error: unknown) => {
          if (left === 1) throw error;
          await sleep(addRetryMs);
          return add(job, left - 1);
        });
    await runConcurrently(jobs.length, addConcurrency, async (index) => {
      const job = jobs[index] as Job;
      this.dueAtMs.set(job.name, Date.now() + job.delayMs);
      await add(job, tries);
    });
  }

  work(concurrency: number): void {
    for (const [worker, node] of this.#ring.nodes.entries()) {
      const run = (name: string): void => {
        this.runs.push({ name, worker, atMs: Date.now() });
        this.done.add(name);
      };
      this.#open.push(this.#library.worker(node, concurrency, run, this.#onError));
    }
  }

  /** Waits until `count` distinct jobs have run. Returns normally on timeout. */
  async waitForJobs(count: number): Promise<void> {
    const isReached = async (): Promise<boolean> => this.done.size >= count;
    await until(`${count} jobs have run`, isReached, doneWithinMs, 0).catch(() => {});
  }

  async close(): Promise<void> {
    await Promise.all(this.#open.map((one) => one.close()));
  }

  get lost(): readonly string[] {
    return jobs.map(({ name }) => name).filter((name) => !this.done.has(name));
  }

  get repeated(): readonly string[] {
    const waiting = new Set(this.done);
    return this.runs.map(({ name }) => name).filter((name) => !waiting.delete(name));
  }

  get early(): readonly string[] {
    const isEarly = ({ name, atMs }: Run): boolean => atMs < (this.dueAtMs.get(name) ?? 0);
    return this.runs.filter(isEarly).map(({ name }) => name);
  }

  /** Undelayed jobs that a worker ran after a less urgent job. */
  get outOfOrder(): readonly string[] {
    const reached = new Map<number, number>();
    return this.runs.flatMap(({ name, worker }) => {
      const { priority, delayMs } = jobByName.get(name) as Job;
      if (delayMs > 0) return [];
      if (priority < (reached.get(worker) ?? 0)) return [name];
      reached.set(worker, priority);
      return [];
    });
  }
}

async function runHealthy(report: TrialReport, application: Application): Promise<void> {
  await application.produce(1);
  application.work(1);
  await application.waitForJobs(jobs.length);
  await application.close();
  report.checkNone('no job runs twice', application.repeated);
  report.checkNone('each worker receives jobs in priority order', application.outOfOrder);
}

async function runWithKills(
  report: TrialReport,
  application: Application,
  ring: RingProcess,
): Promise<void> {
  const killInTurn = async (): Promise<void> => {
    for (const [index, node] of ring.nodes.entries()) {
      await application.waitForJobs((jobs.length * (index + 1)) / (ring.nodes.length + 2));
      await node.kill();
      report.log(`${node.name} killed after ${application.done.size} jobs`);
      await ring.restart(index);
      await ring.waitUntilAllUp();
    }
  };
  application.work(busyConcurrency);
  await Promise.all([application.produce(maxAddTries), killInTurn()]);
  await application.waitForJobs(jobs.length);
  await sleep(stalledRetryWaitMs);
  await application.close();
  report.log(`ran twice: ${application.repeated.join(' ') || 'none'}`);
}

async function runWithResize(
  report: TrialReport,
  application: Application,
  ring: RingProcess,
): Promise<void> {
  const steps = ['join', 'join', 'join', 'leave', 'leave', 'leave'];
  const resize = async (): Promise<void> => {
    for (const [index, step] of steps.entries()) {
      await application.waitForJobs((jobs.length * (index + 1)) / (steps.length + 2));
      if (step === 'leave') await ring.leave(ring.node(ring.nodes.length - 1), doneWithinMs);
      else {
        await ring.add();
        await ring.waitUntilReady(ring.nodes.length - 1);
        await ring.waitUntilStable(doneWithinMs);
      }
      report.log(`${ring.nodes.length} nodes after ${application.done.size} jobs`);
    }
  };
  application.work(busyConcurrency);
  await Promise.all([application.produce(1), resize()]);
  await application.waitForJobs(jobs.length);
  report.checkNone('no error is reported', application.errors);
  await application.close();
  report.checkNone('no job runs twice', application.repeated);
}

const settings = [
  { name: '1', nodes: 1, summary: 'on one node', run: runHealthy },
  { name: '3', nodes: 3, summary: 'on three nodes', run: runHealthy },
  { name: 'kills', nodes: 3, summary: 'while each of three nodes is killed', run: runWithKills },
  { name: 'resize', nodes: 3, summary: 'while three nodes join and leave', run: runWithResize },
];

export function createJobTrials(library: JobLibrary): readonly Trial[] {
  return settings.map(({ name, nodes, summary, run }) => ({
    name: `${library.name}-${name}`,
    summary: `${jobs.length} jobs ${summary}`,

    async run(report: TrialReport, lab: TrialHarness) {
      const ring = await lab.start({ nodes, directives });
      const application = new Application(library, ring);
      await run(report, application, ring);
      report.checkNone('no job is lost', application.lost);
      report.checkNone('no delayed job runs early', application.early);
    },
  }));
}

export const jobTrials: readonly Trial[] = jobLibraries.flatMap(createJobTrials);
