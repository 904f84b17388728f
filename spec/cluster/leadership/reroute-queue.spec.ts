import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { RerouteQueue, type RerouteTicket } from '../../../lib/cluster/leadership/reroute-queue.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const timeoutMs = 5000;

function createHarness() {
  const time = new VirtualTime(1);
  const ring = { coordinator: 1 as number | undefined, layout: 1, isFilledSoon: true };
  const own = { isChanging: false };
  const queue = new RerouteQueue({
    system: time.system(),
    layout: () => ring.layout,
    expectsCoordinator: () => ring.isFilledSoon,
    isChanging: () => own.isChanging,
    isResuming: () => false,
    cutoffMs: () => time.system().clock.monotonicMs() - timeoutMs,
  });
  const released: unknown[] = [];
  const wait = (ticket: RerouteTicket): void =>
    queue.enqueue(ticket, (isInTime) => released.push(isInTime ? ticket.sequence : 'timed out'));
  let sequence = 0;
  const ticketFor = (slots: readonly number[]): RerouteTicket => {
    sequence += 1;
    const coordinators = { isInDoubt: () => false, executorOf: () => ring.coordinator };
    return { coordinators, sequence, slots, sinceMs: time.system().clock.monotonicMs() };
  };
  const send = (ticket: RerouteTicket): Deferred<void> => {
    const reply = new Deferred<void>();
    queue.begin(ticket);
    void reply.then(() => queue.end(ticket));
    return reply;
  };
  return { time, ring, own, queue, released, wait, send, ticketFor };
}

describe('RerouteQueue', () => {
  for (const what of ['coordinator', 'layout'] as const) {
    it(`allows concurrent requests on a slot only while its ${what} is unchanged`, () => {
      const { ring, queue, send, ticketFor } = createHarness();
      const reply = send(ticketFor([7]));
      const admits = (slot: number): boolean => queue.canSend(ticketFor([slot]));
      expect(admits(7)).to.equal(true);
      ring[what] = 2;
      expect([admits(7), admits(8)]).to.deep.equal([false, true]);
      reply.resolve();
      expect(admits(7)).to.equal(true);
    });
  }

  it('holds requests during a leadership change', () => {
    const { own, queue, ticketFor } = createHarness();
    expect(queue.canSend(ticketFor([7]))).to.equal(true);
    own.isChanging = true;
    expect(queue.canSend(ticketFor([7]))).to.equal(false);
  });

  it('releases requests in arrival order, regardless of which was rejected first', async () => {
    const { time, released, wait, send, ticketFor } = createHarness();
    const [first, second] = [ticketFor([7]), ticketFor([7])];
    const reply = send(first);
    wait(second);
    await time.advance(100);
    expect(released).to.deep.equal([]);
    reply.resolve();
    wait(first);
    await time.advance(100);
    expect(released).to.deep.equal([first.sequence, second.sequence]);
  });

  it('holds a request only if it shares a slot with an earlier waiting request', async () => {
    const { time, queue, released, wait, send, ticketFor } = createHarness();
    send(ticketFor([7]));
    const earlier = ticketFor([8]);
    wait(ticketFor([7, 8]));
    const later = [8, 9].map((slot) => ticketFor([slot]));
    expect([earlier, ...later].map((ticket) => queue.canSend(ticket))).to.deep.equal([
      true,
      false,
      true,
    ]);
    for (const ticket of later) wait(ticket);
    await time.advance(100);
    expect(released).to.deep.equal([later[1]?.sequence]);
  });

  it('holds a request for an expected coordinator only until the request times out', async () => {
    const { time, ring, queue, released, wait, ticketFor } = createHarness();
    ring.coordinator = undefined;
    wait(ticketFor([7]));
    await time.advance(timeoutMs - 100);
    expect(released).to.deep.equal([]);
    await time.advance(200);
    expect(released).to.deep.equal(['timed out']);
    ring.isFilledSoon = false;
    expect(queue.canSend(ticketFor([7]))).to.equal(true);
  });
});
