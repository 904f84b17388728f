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
    expect(verdicts(Array(1000).fill(80))).not.to.include(true);
  });

  it('does not count a few short bursts on an otherwise idle node as busy', () => {
    expect(verdicts([40, 600, 40, 300, 40, 600, 40])).not.to.include(true);
  });

  it('counts a load as busy the sooner, the heavier it is', () => {
    const secondsUntilBusy = (ms: number) => verdicts(Array(100).fill(ms)).indexOf(true) + 1;
    expect([1000, 280, 120].map(secondsUntilBusy)).to.deep.equal([2, 8, 38]);
  });

  it('is not delayed by an idle period before the load', () => {
    expect(verdicts([...Array(100).fill(0), 1000, 1000]).at(-1)).to.equal(true);
  });

  it('stops counting a node as busy some seconds after even a long load', () => {
    const after = verdicts([...Array(100).fill(1000), ...Array(20).fill(20)]).slice(100);
    expect(after).to.deep.equal([...Array(8).fill(true), ...Array(12).fill(false)]);
  });

  it('counts work that prevented sampling for a long time', () => {
    const pacing = new CompilerPacing();
    pacing.isBusy({ atMs: 0, cpuMs: 0 });
    expect(pacing.isBusy({ atMs: 15_000, cpuMs: 14_000 })).to.equal(true);
  });
});
