/** Runs the benchmark script with a tiny load, and checks its output but no timings. */
import { join } from 'node:path';
import { expect } from 'chai';
import { root } from '../support/root.ts';
import { describeIfInstalled, run } from '../support/server-process.ts';

function runBench(options: string, ...more: readonly string[]) {
  const script = [join(root, 'bench/bench.ts')];
  const tiny = '--core --keys 50 --warm-up 50 --rounds 1 --seconds 0.2 --pipelines 4';
  return run(process.execPath, [...script, ...`${tiny} ${options}`.split(' '), ...more]);
}

describeIfInstalled('redis-server', 'npm run bench -- --core', () => {
  it('compares a ring with replicated Redis and with another build', async () => {
    const { code, stdout, stderr } = await runBench(
      '--targets ring,redis-replicas --workloads limiter --counters --build',
      `old=${join(root, 'dist/main.js')}`,
    );
    expect(code, stdout + stderr).to.equal(0);
    const [, titles = [], ...rows] = stdout.split('\n').map((line) => line.split(/ {2,}/));
    const read = (server: string, title: string): number =>
      Number(rows.find((row) => row[1] === server)?.[titles.indexOf(title)]);
    const ratio = (server: string, title: string) => read('ring', title) / read(server, title);
    expect(read('ring', 'CPU share')).to.be.closeTo(ratio('ring@old', 'CPU us/op'), 0.02);
    expect(read('ring', 'x ops/s')).to.be.closeTo(ratio('redis-replicas', 'ops/s'), 0.02);
    expect(read('ring', 'KB/op')).to.be.above(0);
    expect(read('ring', 'frames/op')).to.be.above(0);
  });

  for (const [options, message] of [
    ['--targets kvrocks --kvrocks ./missing', 'kvrocks is unavailable: cannot run ./missing'],
    ['--workloads SET,HSTE', '--workloads takes any of SET, GET'],
    ['--build no-such-commit', '--build takes a commit or the path'],
  ] as const) {
    it(`rejects ${options}`, async () => {
      const { code, stderr } = await runBench(options);
      expect(code).not.to.equal(0);
      expect(stderr).to.include(message);
    });
  }
});
