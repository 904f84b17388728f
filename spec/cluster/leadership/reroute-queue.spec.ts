import { expect } from 'chai';
import { peerErrorTexts } from '../../../lib/base/error-codes.ts';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { RerouteQueue, type RerouteTicket } from '../../../lib/cluster/leadership/reroute-queue.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const timeoutMs = 5000;

function createHarness() {
  const time = new VirtualTime(1);
  const ring = { coordinator: 1 as number | undefined, layout: 1, isFilledSoon: true };
  const own = { isChanging: false, isWaking: false };
  const queue = new RerouteQueue({
    system: time.system(),
    coordinatorOf: () => ring.coordinator,
    layout: () => ring.layout,
    expectsCoordinator: () => ring.isFilledSoon,
    isChanging: () => own.isChanging,
    isResuming: () => own.isWaking,
    timeoutMs: () => timeoutMs,
  });
  const released: unknown[] = [];
  const wait = (ticket: RerouteTicket): void =>
    queue.waitToSend(ticket).listen(
      () => released.push(ticket.number),
      (error) => released.push((error as Error).message),
    );
  const send = (ticket: RerouteTicket): Deferred<void> => {
    const reply = new Deferred<void>();
    queue.track(ticket, reply);
    return reply;
  };
  return { time, ring, own, queue, released, wait, send };
}

describe('RerouteQueue', () => {
  for (const what of ['coordinator', 'layout'] as const) {
    it(`allows concurrent requests on a slot only while its ${what} is unchanged`, () => {
      const { ring, queue, send } = createHarness();
      const reply = send(queue.ticket([7]));
      const admits = (slot: number): boolean => queue.canSend(queue.ticket([slot]));
      expect(admits(7)).to.equal(true);
      ring[what] = 2;
      expect([admits(7), admits(8)]).to.deep.equal([false, true]);
      reply.resolve();
      expect(admits(7)).to.equal(true);
    });
  }

  it('holds writes during any leadership change, but batches only after a process pause', () => {
    const { own, queue } = createHarness();
    const admitted = () =>
      (['write', 'batch'] as const).filter((kind) => queue.canSend(queue.ticket([7], kind)));
    own.isChanging = true;
    expect(admitted()).to.deep.equal(['batch']);
    own.isWaking = true;
    expect(admitted()).to.deep.equal([]);
  });

  it('releases requests in arrival order, regardless of which was rejected first', async () => {
    const { time, queue, released, wait, send } = createHarness();
    const [first, second] = [queue.ticket([7]), queue.ticket([7])];
    const reply = send(first);
    wait(second);
    await time.advance(100);
    expect(released).to.deep.equal([]);
    reply.resolve();
    wait(first);
    await time.advance(100);
    expect(released).to.deep.equal([first.number, second.number]);
  });

  it('holds a request only if it shares a slot with an earlier waiting request', async () => {
    const { time, queue, released, wait, send } = createHarness();
    send(queue.ticket([7]));
    const earlier = queue.ticket([8]);
    wait(queue.ticket([7, 8]));
    const later = [8, 9].map((slot) => queue.ticket([slot]));
    expect([earlier, ...later].map((ticket) => queue.canSend(ticket))).to.deep.equal([
      true,
      false,
      true,
    ]);
    for (const ticket of later) wait(ticket);
    await time.advance(100);
    expect(released).to.deep.equal([later[1]?.number]);
  });

  it('holds a request for an expected coordinator only until the request times out', async () => {
    const { time, ring, queue, released, wait } = createHarness();
    ring.coordinator = undefined;
    wait(queue.ticket([7]));
    await time.advance(timeoutMs - 100);
    expect(released).to.deep.equal([]);
    await time.advance(200);
    expect(released).to.deep.equal([peerErrorTexts.notCoordinator]);
    ring.isFilledSoon = false;
    expect(queue.canSend(queue.ticket([7]))).to.equal(true);
  });
});
