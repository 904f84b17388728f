import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { mutants } from '../sim/mutants.ts';
import { until } from '../support/ring-process.ts';
import { root } from '../support/root.ts';
import { formatTotals } from '../trials/faults/report.ts';
import { parts } from './parts.ts';
import { formatReport, type Group, judge, type Part, type Result } from './results.ts';
import { runPart } from './run-part.ts';

const group: Group = { name: 'g', summary: /^(\d+) runs, (\d+) failed/, units: ['runs', 'failed'] };
const partOf = (id: string, script = ''): Part => ({ id, group, args: ['-e', script] });
const passed: Result = { status: 'passed', counts: [5, 0], reason: '', commit: 'abc', seconds: 60 };

describe('the release check', () => {
  it('has uniquely named parts whose scripts exist, and tries every mutant once', () => {
    expect(new Set(parts.map(({ id }) => id)).size).to.equal(parts.length);
    const scripts = parts.flatMap(({ args }) => args.filter((arg) => /\.[jt]s$/.test(arg)));
    expect(scripts.filter((script) => !existsSync(join(root, script)))).to.deep.equal([]);
    const tried = parts
      .filter(({ args }) => args.includes('--mutants'))
      .flatMap(({ args }) => args.at(-1)?.split(','));
    expect(tried).to.deep.equal(mutants.map(({ name }) => name));
  });

  it('takes the counts of a part from its last summary', () => {
    const output = '1000 runs, 0 failed\n2000 runs, 3 failed; 5 s\n';
    expect(judge(group, false, output)).to.deep.equal({
      status: 'failed',
      counts: [2000, 3],
      reason: '2000 runs, 3 failed; 5 s',
    });
  });

  it('does not pass a part that exits normally without having checked anything', () => {
    const faults = parts.find(({ id }) => id.startsWith('faults/')) as Part;
    expect(judge(faults.group, true, formatTotals([]))).to.deep.include({
      status: 'skipped',
      counts: [0, 0, 0, 0],
    });
    expect(judge(group, true, '')).to.include({ status: 'skipped', reason: 'no output' });
  });

  it('reports success only if every part has passed', () => {
    const both = [partOf('a'), partOf('b')];
    expect(formatReport('abc', both, { a: passed, b: passed }))
      .to.include('Commit abc has passed: 2 of 2 parts')
      .and.include('| g | 2 of 2 | 2 | 10 runs, 0 failed |');
    expect(formatReport('def', both, { a: passed }))
      .to.include('Commit def has **not passed**: 1 of 2 parts')
      .and.include('with the same server: abc.')
      .and.include('| b | not run |  |');
    for (const status of ['failed', 'skipped'] as const)
      expect(formatReport('abc', both, { a: passed, b: { ...passed, status, reason: 'x|<y>' } }))
        .to.include('**not passed**')
        .and.include(`| b | ${status} | x\\|\\<y> |`);
  });

  describe('running a part', () => {
    let directory: string;
    before(() => {
      directory = mkdtempSync(join(tmpdir(), 'redynamo-release-'));
    });
    after(() => rmSync(directory, { recursive: true }));
    const run = (part: Part, { signal } = new AbortController()) =>
      runPart(part, join(directory, part.id), signal);

    it('follows its exit status', async () => {
      const summary = 'console.log("7 runs, 0 failed");';
      expect(await run(partOf('ok', summary))).to.deep.include({
        status: 'passed',
        counts: [7, 0],
      });
      expect(await run(partOf('bad', `${summary} process.exit(1)`))).to.include({
        status: 'failed',
      });
    });

    it('skips it if a prerequisite is missing', async () => {
      const part = { ...partOf('root', 'process.exit(1)'), missing: () => ['needs root'] };
      expect(await run(part)).to.include({ status: 'skipped', reason: 'needs root' });
    });

    it('fails it when it is aborted', async () => {
      const controller = new AbortController();
      const verdict = run(
        partOf('slow', 'console.log("7 runs, 0 failed"); setTimeout(() => {}, 60_000)'),
        controller,
      );
      await until(
        'the part has started',
        async () => readFileSync(join(directory, 'slow'), 'utf8') !== '',
      );
      controller.abort();
      expect(await verdict).to.include({ status: 'failed', reason: 'did not finish in time' });
    });
  });
});
