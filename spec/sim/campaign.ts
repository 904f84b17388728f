/**
 * Runs many simulator seeds, with one worker per core. Workers are separate processes because a
 * mutant needs modified source files: a copy of lib/ and spec/ in a temporary directory.
 */
import { type ChildProcess, execFile, fork } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { root } from '../support/root.ts';
import { applyMutant } from './apply-mutant.ts';
import { isOfKind, type PlanKind } from './kinds.ts';
import type { SimOutcome } from './simulate.ts';

export interface CampaignOptions {
  readonly first: number;
  readonly runs: number;
  readonly mutant?: string | undefined;
  /** Runs only the seeds of this kind. */
  readonly only?: PlanKind | undefined;
  /** No further seeds are started after this many failures. */
  readonly maxFailures: number;
  /** Number of worker processes. Defaults to one per core. */
  readonly workers?: number;
}

export interface CampaignSummary {
  readonly runs: number;
  readonly failed: number;
  readonly events: number;
  readonly virtualMs: number;
  readonly wallMs: number;
  readonly counts: ReadonlyMap<string, number>;
}

/** The message that asks a worker to run one seed. */
export interface WorkerRequest {
  readonly seed: number;
  readonly kind: PlanKind | undefined;
}

/** The outcome that a worker sends back, with the `counts` map serialized as its entries. */
export interface WorkerReport extends Omit<SimOutcome, 'counts'> {
  readonly counts: readonly (readonly [string, number])[];
}

const workerPath = 'spec/sim/worker.ts';
const minLongCampaignRuns = 100;
/** Each worker has at most one core and allocates gigabytes of short-lived objects. */
const workerFlags = [
  '--single-threaded-gc',
  '--max-semi-space-size=64',
  '--no-allocation-site-pretenuring',
  '--always-sparkplug',
  '--enable-source-maps',
];

/**
 * Bundles the worker as scripts/bundle.sh does the server. It then starts at once, and needs about a
 * sixth less CPU time per run.
 */
async function bundleWorker(directory: string, outfile: string): Promise<void> {
  const entry = join(directory, workerPath);
  await build({
    entryPoints: [entry],
    outfile,
    bundle: true,
    sourcemap: true,
    packages: 'external',
    external: ['#console-files'],
    platform: 'node',
    format: 'cjs',
    target: 'node26',
    define: { 'import.meta.dirname': JSON.stringify(dirname(entry)) },
    logLevel: 'error',
  });
}

/** This takes a few seconds, which only a long campaign recovers. */
async function renamePrivateMembers(outfile: string): Promise<void> {
  await promisify(execFile)(process.execPath, [join(root, 'scripts/rename-private.mjs'), outfile]);
}

/** The bundle must lie within the package, so that its imports resolve. */
function createBundleDirectory(directory: string): string {
  const cache = join(directory, '.cache');
  mkdirSync(cache, { recursive: true });
  return mkdtempSync(join(cache, 'sim-'));
}

/** Returns the first line of the first failure, which may span many lines. */
export function firstLineOf([first = '']: readonly string[]): string {
  return first.split('\n', 1)[0] ?? '';
}

export class Campaign {
  readonly #options: CampaignOptions;
  readonly #counts = new Map<string, number>();
  readonly #workers: ChildProcess[] = [];
  #next: number;
  #assigned = 0;
  #runs = 0;
  #failed = 0;
  #events = 0;
  #virtualMs = 0;

  constructor(options: CampaignOptions) {
    this.#options = options;
    this.#next = options.first;
  }

  async run(onOutcome: (outcome: SimOutcome) => void): Promise<CampaignSummary> {
    const startMs = performance.now();
    const { mutant, runs, workers = availableParallelism() } = this.#options;
    const mutated = mutant === undefined ? undefined : await applyMutant(mutant);
    const directory = mutated?.directory ?? root;
    const bundleDirectory = createBundleDirectory(directory);
    try {
      const entry = join(bundleDirectory, 'worker.cjs');
      await bundleWorker(directory, entry);
      if (mutant === undefined && runs >= minLongCampaignRuns) await renamePrivateMembers(entry);
      const length = Math.min(runs, workers);
      await Promise.all(Array.from({ length }, () => this.#runWorker(directory, entry, onOutcome)));
    } finally {
      for (const worker of this.#workers) worker.kill();
      rmSync(bundleDirectory, { recursive: true });
      await mutated?.remove();
    }
    return {
      runs: this.#runs,
      failed: this.#failed,
      events: this.#events,
      virtualMs: this.#virtualMs,
      wallMs: performance.now() - startMs,
      counts: this.#counts,
    };
  }

  #runWorker(
    directory: string,
    entry: string,
    onOutcome: (outcome: SimOutcome) => void,
  ): Promise<void> {
    const worker = fork(entry, { cwd: directory, execArgv: workerFlags });
    this.#workers.push(worker);
    return new Promise((resolve, reject) => {
      let running: number | undefined;
      const next = (): void => {
        running = this.#assignSeed(worker);
        if (running === undefined) worker.disconnect();
      };
      worker.on('message', (report: WorkerReport) => {
        const outcome = { ...report, counts: new Map(report.counts) };
        this.#count(outcome);
        try {
          onOutcome(outcome);
        } catch (error) {
          reject(error);
          return;
        }
        next();
      });
      worker.on('error', reject);
      worker.on('exit', (code) => {
        if (running === undefined) resolve();
        else reject(new Error(`seed ${running}: the worker exited with code ${code}`));
      });
      next();
    });
  }

  /**
   * Sends the next seed to the worker and returns it, or returns undefined if the campaign is done.
   */
  #assignSeed(worker: ChildProcess): number | undefined {
    const { runs, maxFailures, only } = this.#options;
    if (this.#assigned >= runs || this.#failed >= maxFailures) return undefined;
    while (only !== undefined && !isOfKind(this.#next, only)) this.#next += 1;
    const seed = this.#next;
    this.#next += 1;
    this.#assigned += 1;
    const request: WorkerRequest = { seed, kind: only };
    worker.send(request);
    return seed;
  }

  #count(outcome: SimOutcome): void {
    this.#runs += 1;
    this.#events += outcome.events;
    this.#virtualMs += outcome.virtualMs;
    if (outcome.failures.length > 0) this.#failed += 1;
    for (const [name, count] of outcome.counts) {
      this.#counts.set(name, (this.#counts.get(name) ?? 0) + count);
    }
  }
}
