import { expect } from 'chai';
import { Deferred, nothing } from '../../../lib/base/later.ts';
import { SlotTurns } from '../../../lib/replication/transactions/slot-turns.ts';

interface Named {
  readonly name: string;
  readonly slots: readonly number[];
  readonly fail: () => void;
}

/** Serves nobody before `goOn`; `has` are the slots that each service gets for itself at once. */
function startTurns(has: readonly number[] = []) {
  const served: string[] = [];
  const over = new Deferred<void>();
  const turns = new SlotTurns<Named>(async (some, claim) => {
    served.push(some.map(({ name }) => name).join(' '));
    claim(has);
    await over;
    return [];
  });
  return {
    served,
    join: (name: string, ...slots: number[]) => turns.join({ name, slots, fail: nothing }),
    goOn: async () => {
      over.settle();
      await new Promise(setImmediate);
    },
  };
}

describe('units that take turns', () => {
  it('share the next one if they want the first slot of that under way, and wait for no other', async () => {
    const { served, join, goOn } = startTurns();
    join('first', 1, 2);
    join('second', 1);
    join('third', 3, 1);
    join('elsewhere', 2);
    expect(served).to.deep.equal(['first', 'elsewhere']);
    await goOn();
    expect(served).to.deep.equal(['first', 'elsewhere', 'second third']);
  });

  it('share the next one if they want any slot that one under way has for itself', async () => {
    const { served, join, goOn } = startTurns([1, 2]);
    join('first', 1, 2);
    join('second', 3, 2);
    join('third', 4, 2);
    join('elsewhere', 3);
    expect(served).to.deep.equal(['first', 'elsewhere']);
    await goOn();
    expect(served).to.deep.equal(['first', 'elsewhere', 'second third']);
    join('free again', 2);
    expect(served).to.deep.equal(['first', 'elsewhere', 'second third', 'free again']);
  });
});
