import { expect } from 'chai';
import * as fc from 'fast-check';
import { scheduleRounds } from '../../../lib/server/live-import/schedule-core.ts';

const command = fc.record({
  lane: fc.constantFrom('x', 'y', undefined),
  keys: fc.option(fc.subarray([...'abcde'], { maxLength: 2 }), { nil: undefined }),
});

describe('scheduleRounds', () => {
  it('runs every command once, and conflicting commands in their original order', async () => {
    await fc.assert(
      fc.property(fc.array(command, { maxLength: 30 }), (given) => {
        const rounds = scheduleRounds(given.map((fields, index) => ({ ...fields, index })));
        const placed = rounds.flatMap((lanes, round) =>
          lanes.flatMap((queue) => queue.map((step, at) => ({ ...step, round, queue, at }))),
        );
        expect(placed.map(({ index }) => index)).to.have.members([...given.keys()]);
        for (const a of placed) {
          const conflicts = placed.filter(
            (b) =>
              b.index > a.index &&
              (!a.keys || !b.keys || a.keys.some((key) => b.keys?.includes(key))),
          );
          for (const b of conflicts)
            expect(a.queue === b.queue ? a.at < b.at : a.round < b.round).to.equal(true);
        }
      }),
    );
  });

  it('needs one round if each key stays in one lane', () => {
    const steps = [...'abab'].map((key) => ({ lane: key, keys: [key] }));
    expect(scheduleRounds(steps)).to.deep.equal([
      [
        [steps[0], steps[2]],
        [steps[1], steps[3]],
      ],
    ]);
  });
});
