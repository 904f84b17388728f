import { expect } from 'chai';
import { Deferred, noop } from '../../../../lib/base/maybe-promise.ts';
import { SlotQueues } from '../../../../lib/replication/pipeline/lock/slot-queues.ts';

interface Named {
  readonly name: string;
  readonly slots: readonly number[];
  readonly fail: () => void;
}

/** Batches block until `resume` is called. Each batch immediately claims the `claimed` slots. */
function createQueues(claimed: readonly number[] = []) {
  const served: string[] = [];
  const resumed = new Deferred<void>();
  const queues = new SlotQueues<Named>(async (batch, claim) => {
    served.push(batch.map(({ name }) => name).join(' '));
    claim(claimed);
    await resumed;
    return [];
  });
  return {
    served,
    join: (name: string, ...slots: number[]) => queues.join([{ name, slots, fail: noop }]),
    resume: async () => {
      resumed.resolve();
      await new Promise(setImmediate);
    },
  };
}

describe('SlotQueues', () => {
  it('batches transactions that need the first slot of a running one, and starts others immediately', async () => {
    const { served, join, resume } = createQueues();
    join('first', 1, 2);
    join('second', 1);
    join('third', 3, 1);
    join('elsewhere', 2);
    expect(served).to.deep.equal(['first', 'elsewhere']);
    await resume();
    expect(served).to.deep.equal(['first', 'elsewhere', 'second third']);
  });

  it('batches transactions that need any slot claimed by a running one', async () => {
    const { served, join, resume } = createQueues([1, 2]);
    join('first', 1, 2);
    join('second', 3, 2);
    join('third', 4, 2);
    join('elsewhere', 3);
    expect(served).to.deep.equal(['first', 'elsewhere']);
    await resume();
    expect(served).to.deep.equal(['first', 'elsewhere', 'second third']);
    join('free again', 2);
    expect(served).to.deep.equal(['first', 'elsewhere', 'second third', 'free again']);
  });
});
