import { expect } from 'chai';
import {
  consumerGroupQueue,
  WaitQueues,
  type WaitTicket,
} from '../../../lib/replication/transactions/wait-queues.ts';

/** Creates wait queues whose ticks end only when the test calls `endTick`. */
function createQueues(...waiters: readonly Partial<WaitTicket>[]) {
  const deferred: (() => void)[] = [];
  const woken: string[] = [];
  const queues = new WaitQueues((run) => deferred.push(run));
  const ticket = (id: string, overrides: Partial<WaitTicket> = {}): WaitTicket => ({
    ...{ id, sinceMs: 0, queue: '', wake: () => woken.push(id) },
    ...overrides,
  });
  for (const [index, overrides] of waiters.entries())
    queues.join('k', ticket(`w${index}`, overrides));
  const endTick = (): string[] => {
    while (deferred.length > 0) deferred.shift()?.();
    return woken.splice(0);
  };
  return { queues, ticket, endTick };
}

describe('WaitQueues', () => {
  it('wakes the longest-waiting client for each new element', () => {
    const { queues, endTick } = createQueues({ sinceMs: 3 }, { sinceMs: 1 }, { sinceMs: 2 });
    queues.signalReady('k');
    queues.signalReady('k');
    queues.signalReady('other');
    expect(endTick()).to.deep.equal(['w1', 'w2']);
  });

  it('passes a wakeup on when the woken client leaves without popping from the key', () => {
    const { queues, endTick } = createQueues({}, {}, {});
    queues.signalReady('k');
    expect(endTick()).to.deep.equal(['w0']);
    queues.leave('k', 'w0', false);
    expect(endTick()).to.deep.equal(['w1']);
    queues.leave('k', 'w1', true);
    expect(endTick()).to.deep.equal([]);
    queues.leave('k', 'w2', false);
    expect(queues.isEmpty).to.equal(true);
  });

  it('keeps the queue position of a client that was woken and found nothing', () => {
    const { queues, ticket, endTick } = createQueues({ sinceMs: 1 }, { sinceMs: 2 });
    queues.signalReady('k');
    endTick();
    queues.join('k', ticket('w0', { sinceMs: 1 }));
    queues.signalReady('k');
    expect(endTick()).to.deep.equal(['w0']);
  });

  it('wakes a client again if an element arrived during its retry', () => {
    const { queues, ticket, endTick } = createQueues({});
    queues.signalReady('k');
    endTick();
    queues.signalReady('k');
    expect(endTick()).to.deep.equal([]);
    queues.join('k', ticket('w0'));
    expect(endTick()).to.deep.equal(['w0']);
    queues.join('k', ticket('w0'));
    expect(endTick()).to.deep.equal([]);
  });

  it('wakes all non-consuming readers and one client per queue', () => {
    const [reader, other] = [{ queue: undefined }, { queue: 'other' }];
    const { queues, endTick } = createQueues(reader, {}, other, reader, {}, other);
    queues.signalReady('k');
    expect(endTick()).to.have.members(['w0', 'w1', 'w2', 'w3']);
    queues.leave('k', 'w2', false);
    expect(endTick()).to.deep.equal(['w5']);
  });

  it('wakes a reader only once more, however many elements arrived during its retry', () => {
    const { queues, ticket, endTick } = createQueues({ queue: undefined });
    for (let element = 0; element < 5; element += 1) queues.signalReady('k');
    expect(endTick()).to.deep.equal(['w0']);
    for (let element = 0; element < 5; element += 1) queues.signalReady('k');
    endTick();
    queues.join('k', ticket('w0', { queue: undefined }));
    expect(endTick()).to.deep.equal(['w0']);
    queues.join('k', ticket('w0', { queue: undefined }));
    expect(endTick()).to.deep.equal([]);
  });

  it('wakes 30,000 clients of one key in order, one per element', () => {
    const { queues, ticket, endTick } = createQueues();
    const ids = Array.from({ length: 30_000 }, (_, at) => `w${at}`);
    // Register in swapped pairs, so that the second of each pair has waited longer.
    for (const at of ids.keys()) queues.join('k', ticket(`w${at ^ 1}`, { sinceMs: at ^ 1 }));
    const woken = ids.flatMap((id) => {
      queues.signalReady('k');
      const next = endTick();
      queues.leave('k', id, true);
      return next;
    });
    expect(woken).to.deep.equal(ids);
    expect(queues.isEmpty).to.equal(true);
  });

  it('removes only the leaving client when several have the same start time', () => {
    const { queues, endTick } = createQueues({}, {}, {}, {});
    queues.leave('k', 'w2', false);
    queues.signalReady('k', Number.POSITIVE_INFINITY);
    expect(endTick()).to.deep.equal(['w0', 'w1', 'w3']);
  });

  it('wakes clients after a flush only on keys with a blocked consumer group', () => {
    const pops = createQueues({ queue: 'list' }, {});
    pops.queues.flushed();
    expect(pops.endTick()).to.deep.equal([]);
    const consumers = createQueues(
      { queue: consumerGroupQueue('g') },
      { queue: consumerGroupQueue('g') },
    );
    consumers.queues.flushed();
    expect(consumers.endTick()).to.deep.equal(['w0', 'w1']);
  });

  it('passes on the wakeups of clients whose node has failed', () => {
    const { queues, ticket, endTick } = createQueues();
    queues.join('k', ticket('n1:1'));
    queues.join('k', ticket('n2:1'));
    queues.signalReady('k');
    expect(endTick()).to.deep.equal(['n1:1']);
    queues.removeClients('n1:');
    expect(endTick()).to.deep.equal(['n2:1']);
  });
});
