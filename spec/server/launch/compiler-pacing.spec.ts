import { expect } from 'chai';
import { CompilerPacing } from '../../../lib/server/launch/compiler-pacing.ts';

/** Returns the verdict after each second, given the CPU time that it used. */
function verdicts(usedMs: readonly number[]): boolean[] {
  const pacing = new CompilerPacing();
  // The startup has used CPU time before the first sample.
  let cpuMs = 800;
  expect(pacing.isBusy({ atMs: 0, cpuMs })).to.equal(false);
  return usedMs.map((ms, at) => {
    cpuMs += ms;
    return pacing.isBusy({ atMs: 1000 * (at + 1), cpuMs });
  });
}

describe('CompilerPacing', () => {
  it('never counts a light load as busy, however long it lasts', () => {
    expect(verdicts(Array(100).fill(90))).not.to.include(true);
  });

  it('does not count a short burst as busy', () => {
    expect(verdicts([30, 800, 30, 30, 30])).not.to.include(true);
  });

  it('counts a steady load as busy once it has used a second', () => {
    expect(verdicts(Array(6).fill(200))).to.deep.equal([...Array(4).fill(false), true, true]);
  });

  it('stops counting a load as busy when it has left the window of ten seconds', () => {
    expect(verdicts([600, 600, ...Array(10).fill(0)])).to.deep.equal([
      false,
      ...Array(9).fill(true),
      false,
      false,
    ]);
  });

  it('counts work that prevented sampling for longer than the window', () => {
    const pacing = new CompilerPacing();
    pacing.isBusy({ atMs: 0, cpuMs: 0 });
    expect(pacing.isBusy({ atMs: 15_000, cpuMs: 14_000 })).to.equal(true);
  });
});
