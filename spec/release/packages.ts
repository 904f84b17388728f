/** Installs the committed code in each supported way outside the checkout, and runs a ring from it. */

import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { RingProcess } from '../support/ring-process.ts';
import { root } from '../support/root.ts';
import { createTempDirectory, removeDirectories } from '../support/server-process.ts';
import { TrialReport } from '../trials/trial.ts';

const report = new TrialReport();
const directory = createTempDirectory();
const runIn = (cwd: string, command: string, ...args: readonly string[]): string =>
  execFileSync(command, args, { cwd, encoding: 'utf8' }).trim();

function pack(): string {
  const clone = join(directory, 'clone');
  runIn(directory, 'git', 'clone', '--quiet', root, clone);
  return join(clone, runIn(clone, 'npm', 'pack', '--silent').split('\n').at(-1) ?? '');
}

async function checkRing(name: string, source: string): Promise<void> {
  const application = join(directory, name);
  mkdirSync(application);
  writeFileSync(join(application, 'package.json'), '{}');
  runIn(application, 'npm', 'install', '--no-audit', '--no-fund', source);
  const program = join(application, 'node_modules/.bin/redynamo');
  const ring = await RingProcess.start({ nodes: 3, program: () => program });
  try {
    await ring.node(0).client.set('installed from', name);
    const value = await ring.node(2).client.get('installed from');
    report.check(value === name, `a ring from the ${name} serves a write on another node`, value);
  } finally {
    await ring.remove();
  }
}

try {
  await checkRing('tarball', pack());
  await checkRing(
    'repository',
    `git+${pathToFileURL(root)}#${runIn(root, 'git', 'rev-parse', 'HEAD')}`,
  );
} finally {
  removeDirectories();
}
console.log(`packages: ${report.checks} checks, ${report.violations} failed`);
process.exitCode = report.violations === 0 ? 0 : 1;
