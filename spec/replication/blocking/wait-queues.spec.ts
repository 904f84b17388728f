import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import {
  allClients,
  consumerGroupQueue,
  listQueue,
  maxOfferedClients,
  offerTimeoutMs,
  sortedSetQueue,
  WaitQueues,
  type WaitRegistration,
} from '../../../lib/replication/blocking/wait-queues.ts';
import { ManualTime } from '../../support/manual-time.ts';

function createQueues() {
  const time = new ManualTime();
  const queues = new WaitQueues(time.system());
  const events: string[] = [];
  /** Registers a node whose clients started waiting at these times. */
  const join = (id: string, clients: number[], overrides: Partial<WaitRegistration> = {}): void =>
    queues.join('k', {
      id,
      queue: listQueue,
      expiresAtMs: Number.POSITIVE_INFINITY,
      offer: (count) => clients.slice(0, count),
      wake: (count) => {
        events.push(`${id} wakes ${count}`);
        return count - clients.splice(0, count).length;
      },
      end: (count) => events.push(`${id} ends, waking ${count === allClients ? 'all' : count}`),
      ...overrides,
    });
  const settle = async (): Promise<string[]> => {
    for (let tick = 0; tick < 5; tick += 1) await new Promise(setImmediate);
    return events.splice(0);
  };
  const add = (count: number): Promise<string[]> => {
    for (let left = count; left > 0; left -= 1) queues.signalElement('k');
    return settle();
  };
  return { time, queues, join, settle, add };
}

describe('WaitQueues', () => {
  it('wakes the longest-waiting clients of all nodes, one for each element', async () => {
    const { join, add } = createQueues();
    join('a', [4, 5]);
    join('b', [1, 2, 6]);
    join('c', [3]);
    expect(await add(3)).to.deep.equal(['b wakes 2', 'c wakes 1']);
    expect(await add(1)).to.deep.equal(['a wakes 1']);
  });

  it('assigns an unused wakeup to the next client', async () => {
    const { join, add } = createQueues();
    const leaving = [1];
    join('a', leaving, { wake: () => leaving.splice(0).length });
    join('b', [2]);
    expect(await add(1)).to.deep.equal(['b wakes 1']);
  });

  it('ends the registration of a node that fails to wake its client, and wakes the next', async () => {
    const { join, add } = createQueues();
    join('a', [1], { wake: () => Promise.reject(new Error('lost')) });
    join('b', [2]);
    expect(await add(1)).to.deep.equal(['a ends, waking 0', 'b wakes 1']);
  });

  it('stops waiting for a node that does not offer its clients', async () => {
    const { time, join, add, settle } = createQueues();
    join('a', [], { offer: () => new Deferred() });
    join('b', [2, 3]);
    expect(await add(1)).to.deep.equal([]);
    await time.advance(offerTimeoutMs);
    expect(await settle()).to.have.members(['a ends, waking 0', 'b wakes 1']);
    expect(await add(1)).to.deep.equal(['b wakes 1']);
  });

  it('ends all registrations when there are more elements than clients', async () => {
    const { time, queues, join, add } = createQueues();
    join('a', [1]);
    join('b', []);
    expect(await add(2)).to.deep.equal(['a ends, waking all', 'b ends, waking all']);
    expect([queues.isEmpty, time.pendingTimers]).to.deep.equal([true, 0]);
  });

  it('collects no offers for more elements than the limit', async () => {
    const { join, add } = createQueues();
    join('a', [], { offer: () => new Deferred() });
    expect(await add(maxOfferedClients + 1)).to.deep.equal(['a ends, waking all']);
  });

  it('wakes all readers, and one client of each queue', async () => {
    const { join, add } = createQueues();
    join('reader', [1, 2], { queue: undefined });
    for (const group of ['g', 'h']) join(group, [1, 2], { queue: consumerGroupQueue(group) });
    expect(await add(1)).to.deep.equal(['reader ends, waking all', 'g wakes 1', 'h wakes 1']);
  });

  it('ends the registrations for other types when a key is created', async () => {
    const { queues, join, settle } = createQueues();
    join('list', [1]);
    join('scores', [1], { queue: sortedSetQueue });
    queues.signalType('k', 'list');
    expect(await settle()).to.deep.equal(['scores ends, waking 0']);
    queues.signalType('k', undefined);
    expect(await settle()).to.deep.equal(['list ends, waking 0']);
  });

  it('wakes only the readers of consumer groups after a flush', async () => {
    const { queues, join, settle } = createQueues();
    join('list', [1]);
    join('reader', [1], { queue: undefined });
    join('group', [1], { queue: consumerGroupQueue('g') });
    queues.flushed();
    expect(await settle()).to.deep.equal(['group ends, waking all']);
  });

  it('removes a registration that is not renewed', async () => {
    const { time, queues, join, settle } = createQueues();
    join('a', [], { expiresAtMs: time.monotonicMs() + 30_000 });
    await time.advance(29_000);
    expect(queues.isEmpty).to.equal(false);
    await time.advance(6000);
    expect(await settle()).to.deep.equal(['a ends, waking 0']);
    expect([queues.isEmpty, time.pendingTimers]).to.deep.equal([true, 0]);
  });
});
