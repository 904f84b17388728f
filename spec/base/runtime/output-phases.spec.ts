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

  describe('after a socket read', () => {
    const read = () => phases.handleRead(() => add('propose', () => add('send')));

    /** Runs an iteration with this many reads, and returns whether each flushed its own output. */
    async function readInOneIteration(count: number) {
      const flushed = Array.from({ length: count }, () => {
        read();
        return seen.splice(0).join() === 'propose,send';
      });
      const later = flushed.filter((isFlushed) => !isFlushed).length;
      expect(await iterate()).to.have.length(2 * later);
      return flushed;
    }

    async function readAlone(count: number) {
      const flushed: boolean[] = [];
      for (let at = 0; at < count; at += 1) flushed.push(...(await readInOneIteration(1)));
      return flushed;
    }

    it('flushes at once if reads have been arriving alone, except for occasional checks', async () => {
      expect(await readAlone(16)).to.not.include(true);
      expect((await readAlone(130)).filter((isFlushed) => !isFlushed)).to.have.length(2);
    });

    it('shares the output again once reads arrive together', async () => {
      await readAlone(16);
      for (let at = 0; at < 22; at += 1) await readInOneIteration(3);
      for (let at = 0; at < 20; at += 1) expect(await readInOneIteration(3)).to.not.include(true);
    });

    it('leaves work for a phase that has started to the next iteration', async () => {
      await readAlone(16);
      phases.handleRead(() => add('append', () => add('propose')));
      expect(seen.splice(0)).to.deep.equal(['append']);
      expect(await iterate()).to.deep.equal(['propose']);
    });

    it('keeps working after a handler has thrown', async () => {
      await readAlone(16);
      const fail = () => {
        add('append');
        throw new Error('bug');
      };
      expect(() => phases.handleRead(fail)).to.throw('bug');
      expect(await iterate()).to.deep.equal(['append']);
    });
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
