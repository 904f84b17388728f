import { expect } from 'chai';
import { CompilerPacing, samplePeriodMs } from '../../../lib/server/launch/compiler-pacing.ts';

describe('CompilerPacing', () => {
  const quiet = { ticks: 40, earlyBytes: 250 };
  const busyWith = (ticks: number) => ({ ticks, earlyBytes: 0 });
  const busy = busyWith(3);
  let settings: unknown[];
  let pacing: CompilerPacing;
  let commands: number;

  beforeEach(() => {
    settings = [];
    commands = 0;
    pacing = new CompilerPacing((thresholds) => settings.push(thresholds));
    serve(500, 20_000);
    settings.shift();
  });

  it('optimizes nothing early during the first commands, even in a burst', () => {
    settings = [];
    commands = 0;
    pacing = new CompilerPacing((thresholds) => settings.push(thresholds));
    serve(8000, 1000);
    expect(settings).to.deep.equal([{ ticks: 200, earlyBytes: 0 }]);
    serve(8000, samplePeriodMs);
    expect(settings.at(-1)).to.deep.equal(busyWith(10));
  });

  function serve(perSecond: number, forMs: number) {
    for (let ms = 0; ms < forMs; ms += samplePeriodMs) {
      commands += (perSecond * samplePeriodMs) / 1000;
      pacing.sample(commands);
    }
  }

  it('optimizes only small functions early while the load is light', () => {
    serve(900, 60_000);
    expect(settings).to.deep.equal([quiet]);
  });

  it('optimizes large functions early from the first busy sample, and through short pauses', () => {
    serve(1200, samplePeriodMs);
    expect(settings).to.deep.equal([quiet, busy]);
    for (let burst = 0; burst < 5; burst += 1) {
      serve(0, 1500);
      serve(1200, samplePeriodMs);
    }
    expect(settings).to.deep.equal([quiet, busy]);
  });

  it('defers optimization again two seconds after a burst', () => {
    serve(2000, 1000);
    serve(100, 2000);
    expect(settings).to.deep.equal([quiet, busy, quiet]);
  });

  it('raises the threshold with the load, up to a limit', () => {
    for (const perSecond of [2000, 8000, 16_000, 100_000]) serve(perSecond, 1000);
    expect(settings).to.deep.equal([quiet, busy, busyWith(10), busyWith(20), busyWith(40)]);
  });

  it('lowers the threshold two seconds after the load has dropped', () => {
    serve(16_000, 1000);
    serve(1000, 2000 - samplePeriodMs);
    expect(settings).to.deep.equal([quiet, busyWith(20)]);
    serve(1000, samplePeriodMs);
    expect(settings).to.deep.equal([quiet, busyWith(20), busy]);
  });

  it('notices a burst after the statistics were reset', () => {
    serve(100, 60_000);
    commands = 0;
    serve(100, samplePeriodMs);
    expect(settings).to.deep.equal([quiet]);
    serve(1200, samplePeriodMs);
    expect(settings).to.deep.equal([quiet, busy]);
  });
});
