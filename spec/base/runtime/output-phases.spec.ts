import { expect } from 'chai';
import { type OutputPhase, OutputPhases } from '../../../lib/base/runtime/output-phases.ts';

describe('OutputPhases', () => {
  let phases: OutputPhases;
  let immediates: (() => void)[];
  let seen: string[];

  beforeEach(() => {
    immediates = [];
    seen = [];
    phases = new OutputPhases((run) => immediates.push(run));
  });

  const add = (phase: OutputPhase, next?: () => void) =>
    phases.add(phase, () => {
      seen.push(phase);
      next?.();
    });

  /** Runs one iteration of the event loop, and returns the phases of its callbacks. */
  async function iterate() {
    for (const run of immediates.splice(0)) await run();
    return seen.splice(0);
  }

  it('runs callbacks in the order of their phases, and then schedules nothing', async () => {
    for (const phase of ['send', 'append', 'propose', 'send'] as const) add(phase);
    expect(await iterate()).to.deep.equal(['propose', 'append', 'send', 'send']);
    expect(immediates).to.deep.equal([]);
  });

  it('sends the result of an append in the same iteration', async () => {
    add('propose', () => add('append', () => queueMicrotask(() => add('send'))));
    expect(await iterate()).to.deep.equal(['propose', 'append', 'send']);
  });

  for (const [running, added] of [
    ['propose', 'propose'],
    ['append', 'propose'],
    ['append', 'append'],
    ['send', 'append'],
    ['send', 'send'],
  ] as const) {
    it(`leaves ${added} work that is added during ${running} to the next iteration`, async () => {
      add(running, () => add(added));
      expect(await iterate()).to.deep.equal([running]);
      expect(await iterate()).to.deep.equal([added]);
    });
  }
});
