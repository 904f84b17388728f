import { expect } from 'chai';
import { CompilerPacing, samplePeriodMs } from '../../../lib/server/launch/compiler-pacing.ts';

describe('CompilerPacing', () => {
  const idle = { ticks: 200, earlyBytes: 0 };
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
  });

  function serve(perSecond: number, forMs: number) {
    for (let ms = 0; ms < forMs; ms += samplePeriodMs) {
      commands += (perSecond * samplePeriodMs) / 1000;
      pacing.sample(commands);
    }
  }

  it('optimizes nothing early for occasional bursts', () => {
    for (let burst = 0; burst < 5; burst += 1) {
      serve(4000, 750);
      serve(0, 1500);
    }
    expect(settings).to.deep.equal([idle]);
  });

  it('counts a node as busy if it works half of the time', () => {
    for (let burst = 0; burst < 10; burst += 1) {
      serve(8000, 500);
      serve(0, 500);
    }
    expect(settings).to.deep.equal([idle, busyWith(10)]);
  });

  it('optimizes only small functions early while the load is light', () => {
    serve(900, 60_000);
    serve(4000, 500);
    expect(settings).to.deep.equal([idle, quiet]);
  });

  it('optimizes large functions early once the node stays busy, and through short pauses', () => {
    serve(1200, 1500);
    expect(settings).to.deep.equal([idle, busy]);
    for (let pause = 0; pause < 5; pause += 1) {
      serve(0, 500);
      serve(1200, 1500);
    }
    expect(settings).to.deep.equal([idle, busy]);
  });

  it('defers optimization again when the load becomes light', () => {
    serve(2000, 1500);
    serve(100, 2000);
    expect(settings).to.deep.equal([idle, busy, quiet]);
  });

  it('raises the threshold with the load, up to a limit', () => {
    for (const perSecond of [2000, 8000, 16_000, 100_000]) serve(perSecond, 1500);
    expect(settings).to.deep.equal([idle, busy, busyWith(10), busyWith(20), busyWith(40)]);
  });

  it('lowers the threshold once the load has been lower for more than a second', () => {
    serve(16_000, 2000);
    serve(1000, 1000);
    expect(settings).to.deep.equal([idle, busyWith(20)]);
    serve(1000, samplePeriodMs);
    expect(settings).to.deep.equal([idle, busyWith(20), busy]);
  });

  it('optimizes early during a very long tick, and no longer', () => {
    pacing.onLongTick(199);
    expect(settings).to.deep.equal([idle]);
    pacing.onLongTick(200);
    serve(0, samplePeriodMs);
    expect(settings).to.deep.equal([idle, busyWith(10), idle]);
  });

  it('notices a load after the statistics were reset', () => {
    serve(100, 60_000);
    commands = 0;
    serve(100, samplePeriodMs);
    expect(settings).to.deep.equal([idle, quiet]);
    serve(1200, 1500);
    expect(settings).to.deep.equal([idle, quiet, busy]);
  });
});
