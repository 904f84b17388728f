/** Runs each experiment in its own process, so that runs share no memory or network state. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createNamespaces, hubPrefix, removeNamespaces } from '../namespaces.ts';
import type { ExperimentOptions } from './experiment.ts';
import { type Fault, nodesCount } from './fault.ts';
import type { Operation } from './history.ts';
import type { FaultResult } from './report.ts';

const runner = join(import.meta.dirname, 'one.ts');

/** Runs one experiment. `entry` overrides the server script, which defaults to `dist/main.js`. */
export async function runInSubprocess(
  faults: readonly Fault[],
  options: ExperimentOptions,
  entry?: string,
): Promise<FaultResult> {
  const directory = mkdtempSync(join(tmpdir(), 'redynamo-faults-'));
  const hasCables = faults.some(({ fixtures = [] }) => fixtures.includes('cables'));
  const names = faults.map(({ name }) => name);
  const own = [
    process.execPath,
    ...process.execArgv,
    runner,
    directory,
    JSON.stringify(options),
    ...names,
  ];
  const [command = '', ...args] = hasCables ? [...hubPrefix, ...own] : own;
  if (hasCables) createNamespaces(nodesCount);
  const env = { ...process.env, ...(entry !== undefined && { REDYNAMO_ENTRY: entry }) };
  const child = spawn(command, args, { stdio: ['ignore', 'inherit', 'pipe'], env });
  let stderr = '';
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    stderr += text;
  });
  const [code] = await once(child, 'close');
  if (hasCables) removeNamespaces(nodesCount);
  const summary = faults.map((fault) => fault.summary).join('; ');
  const about = { name: names.join('+'), summary, directory };
  if (code !== 0) return { ...about, failure: findErrorLine(stderr) ?? `exit code ${code}` };
  const lines = readFileSync(join(directory, 'history.ndjson'), 'utf8').trimEnd().split('\n');
  const history = lines.map((line) => JSON.parse(line) as Operation);
  return {
    ...about,
    run: { ...JSON.parse(readFileSync(join(directory, 'run.json'), 'utf8')), history },
  };
}

/** Returns the line of stderr on which Node.js reported an uncaught error. */
function findErrorLine(stderr: string): string | undefined {
  return stderr.split('\n').find((line) => /^\S*Error\b/.test(line));
}
