/**
 * `npm run release-check [-- PREFIX ...]` runs the checks that are too long for CI, and writes
 * spec/release/report.md. It exits with status 1 unless every part has passed.
 *
 *   PREFIX      run only the parts whose names start with this, such as faults or trials/bullmq
 *   --list      list the parts and their results
 *   --restart   discard the earlier results
 *
 * Parts that have passed are not repeated until the server changes. Commit results.json to resume on
 * another machine. The checkout must have no other changes, and the machine should be otherwise idle.
 */

import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../support/root.ts';
import { exitWithUsageError, parseOptions } from '../support/script-options.ts';
import { parts } from './parts.ts';
import { formatReport, hasPassed, type Part, type Result } from './results.ts';
import { runPart } from './run-part.ts';

/** The files that determine the built server. */
const serverPaths = ['lib', 'scripts', 'package-lock.json'];
const resultsPath = join(import.meta.dirname, 'results.json');
const reportPath = join(import.meta.dirname, 'report.md');
/** The files that the check itself updates. */
const exemptPaths = [
  'spec/release/results.json',
  'spec/release/report.md',
  'spec/sim/mutant-detections.json',
];
const maxPartMs = 4 * 3600_000;
const directory = join(root, '.release-check');

const { values, positionals: prefixes } = parseOptions(
  import.meta.url,
  { list: { type: 'boolean', default: false }, restart: { type: 'boolean', default: false } },
  true,
);
for (const prefix of prefixes)
  if (!parts.some(({ id }) => id.startsWith(prefix)))
    exitWithUsageError(`no part starts with '${prefix}'; try --list`);
const chosen = parts.filter(
  ({ id }) => prefixes.length === 0 || prefixes.some((prefix) => id.startsWith(prefix)),
);
const commit = git('rev-parse', 'HEAD');
const server = git('rev-parse', ...serverPaths.map((path) => `HEAD:${path}`));
const results = values.restart ? {} : readResults();

if (values.list)
  for (const { id } of chosen) console.log(`${id.padEnd(44)}${results[id]?.status ?? 'not run'}`);
else {
  await runAll(chosen.filter((part) => !hasPassed(part, results)));
  const passed = parts.filter((part) => hasPassed(part, results)).length;
  console.log(`${passed} of ${parts.length} parts have passed; see ${reportPath}`);
  process.exitCode = passed === parts.length ? 0 : 1;
}

async function runAll(open: readonly Part[]): Promise<void> {
  requireUnchangedCheckout();
  mkdirSync(directory, { recursive: true });
  save();
  if (open.length > 0)
    execFileSync('npm', ['run', '--silent', 'build'], { cwd: root, stdio: 'inherit' });
  let running = new AbortController();
  let isInterrupted = false;
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'])
    process.on(name, () => {
      isInterrupted = true;
      running.abort();
    });
  for (const [at, part] of open.entries()) {
    process.stdout.write(`[${at + 1}/${open.length}] ${part.id}: `);
    const logPath = join(directory, `${part.id.replace('/', '-')}.log`);
    const startMs = performance.now();
    running = new AbortController();
    const timer = setTimeout(() => running.abort(), maxPartMs);
    const verdict = await runPart(part, logPath, running.signal);
    clearTimeout(timer);
    if (isInterrupted) {
      console.log('interrupted; run the same command to resume');
      return;
    }
    requireUnchangedCheckout();
    const seconds = Math.round((performance.now() - startMs) / 1000);
    results[part.id] = { ...verdict, commit, seconds };
    save();
    console.log(`${verdict.status} in ${seconds} s`);
    if (verdict.status !== 'passed') console.log(`  ${verdict.reason}`);
    if (verdict.status === 'failed') console.log(`  see ${logPath}`);
  }
}

/** Otherwise the report would name a commit other than the code that was checked. */
function requireUnchangedCheckout(): void {
  const changes = git(
    'status',
    '--porcelain',
    '--',
    '.',
    ...exemptPaths.map((path) => `:!${path}`),
  );
  if (changes !== '') exitWithUsageError(`commit these changes first:\n${changes}`);
  if (git('rev-parse', 'HEAD') !== commit)
    exitWithUsageError('the commit has changed; run this again');
}

function readResults(): Record<string, Result> {
  if (!existsSync(resultsPath)) return {};
  const saved = JSON.parse(readFileSync(resultsPath, 'utf8'));
  return saved.server === server ? saved.results : {};
}

function save(): void {
  const temporaryPath = join(directory, 'results.json');
  writeFileSync(temporaryPath, `${JSON.stringify({ server, results }, undefined, 2)}\n`);
  renameSync(temporaryPath, resultsPath);
  writeFileSync(reportPath, formatReport(commit, parts, results));
}

function git(...args: readonly string[]): string {
  return execFileSync('git', args, { cwd: root, encoding: 'utf8' }).trimEnd();
}
