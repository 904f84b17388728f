import { expect } from 'chai';
import {
  consumerGroupQueue,
  WaitQueues,
  type WaitTicket,
} from '../../../lib/replication/transactions/waiting-room.ts';

/** Creates wait queues whose ticks end only when the test calls `endTick`. */
function roomWith(...waiters: readonly Partial<WaitTicket>[]) {
  const later: (() => void)[] = [];
  const called: string[] = [];
  const room = new WaitQueues((run) => later.push(run));
  const ticket = (id: string, more: Partial<WaitTicket> = {}): WaitTicket => ({
    ...{ id, sinceMs: 0, queue: '', wake: () => called.push(id) },
    ...more,
  });
  for (const [index, more] of waiters.entries()) room.join('k', ticket(`w${index}`, more));
  const endTurn = (): string[] => {
    while (later.length > 0) later.shift()?.();
    return called.splice(0);
  };
  return { room, ticket, endTurn };
}

describe('WaitQueues', () => {
  it('wakes the longest-waiting client for each new element', () => {
    const { room, endTurn } = roomWith({ sinceMs: 3 }, { sinceMs: 1 }, { sinceMs: 2 });
    room.signalReady('k');
    room.signalReady('k');
    room.signalReady('other');
    expect(endTurn()).to.deep.equal(['w1', 'w2']);
  });

  it('passes a wakeup on when the woken client leaves without popping from the key', () => {
    const { room, endTurn } = roomWith({}, {}, {});
    room.signalReady('k');
    expect(endTurn()).to.deep.equal(['w0']);
    room.leave('k', 'w0', false);
    expect(endTurn()).to.deep.equal(['w1']);
    room.leave('k', 'w1', true);
    expect(endTurn()).to.deep.equal([]);
    room.leave('k', 'w2', false);
    expect(room.isEmpty).to.equal(true);
  });

  it('keeps the queue position of a client that was woken and found nothing', () => {
    const { room, ticket, endTurn } = roomWith({ sinceMs: 1 }, { sinceMs: 2 });
    room.signalReady('k');
    endTurn();
    room.join('k', ticket('w0', { sinceMs: 1 }));
    room.signalReady('k');
    expect(endTurn()).to.deep.equal(['w0']);
  });

  it('wakes a client again if an element arrived during its retry', () => {
    const { room, ticket, endTurn } = roomWith({});
    room.signalReady('k');
    endTurn();
    room.signalReady('k');
    expect(endTurn()).to.deep.equal([]);
    room.join('k', ticket('w0'));
    expect(endTurn()).to.deep.equal(['w0']);
    room.join('k', ticket('w0'));
    expect(endTurn()).to.deep.equal([]);
  });

  it('wakes all non-consuming readers and one client per queue', () => {
    const [reader, other] = [{ queue: undefined }, { queue: 'other' }];
    const { room, endTurn } = roomWith(reader, {}, other, reader, {}, other);
    room.signalReady('k');
    expect(endTurn()).to.have.members(['w0', 'w1', 'w2', 'w3']);
    room.leave('k', 'w2', false);
    expect(endTurn()).to.deep.equal(['w5']);
  });

  it('wakes a reader only once more, however many elements arrived during its retry', () => {
    const { room, ticket, endTurn } = roomWith({ queue: undefined });
    for (let element = 0; element < 5; element += 1) room.signalReady('k');
    expect(endTurn()).to.deep.equal(['w0']);
    for (let element = 0; element < 5; element += 1) room.signalReady('k');
    endTurn();
    room.join('k', ticket('w0', { queue: undefined }));
    expect(endTurn()).to.deep.equal(['w0']);
    room.join('k', ticket('w0', { queue: undefined }));
    expect(endTurn()).to.deep.equal([]);
  });

  it('wakes 30,000 clients of one key in order, one per element', () => {
    const { room, ticket, endTurn } = roomWith();
    const ids = Array.from({ length: 30_000 }, (_, at) => `w${at}`);
    // Register in swapped pairs, so that the second of each pair has waited longer.
    for (const at of ids.keys()) room.join('k', ticket(`w${at ^ 1}`, { sinceMs: at ^ 1 }));
    const called = ids.flatMap((id) => {
      room.signalReady('k');
      const next = endTurn();
      room.leave('k', id, true);
      return next;
    });
    expect(called).to.deep.equal(ids);
    expect(room.isEmpty).to.equal(true);
  });

  it('removes only the leaving client when several have the same start time', () => {
    const { room, endTurn } = roomWith({}, {}, {}, {});
    room.leave('k', 'w2', false);
    room.signalReady('k', Number.POSITIVE_INFINITY);
    expect(endTurn()).to.deep.equal(['w0', 'w1', 'w3']);
  });

  it('wakes clients after a flush only on keys with a blocked consumer group', () => {
    const pops = roomWith({ queue: 'list' }, {});
    pops.room.flushed();
    expect(pops.endTurn()).to.deep.equal([]);
    const consumers = roomWith(
      { queue: consumerGroupQueue('g') },
      { queue: consumerGroupQueue('g') },
    );
    consumers.room.flushed();
    expect(consumers.endTurn()).to.deep.equal(['w0', 'w1']);
  });

  it('passes on the wakeups of clients whose node has failed', () => {
    const { room, ticket, endTurn } = roomWith();
    room.join('k', ticket('n1:1'));
    room.join('k', ticket('n2:1'));
    room.signalReady('k');
    expect(endTurn()).to.deep.equal(['n1:1']);
    room.removeClients('n1:');
    expect(endTurn()).to.deep.equal(['n2:1']);
  });
});
