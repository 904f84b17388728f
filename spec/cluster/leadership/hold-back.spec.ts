import { expect } from 'chai';
import { wireText } from '../../../lib/base/error-codes.ts';
import { Deferred } from '../../../lib/base/later.ts';
import { RerouteQueue, type RerouteTicket } from '../../../lib/cluster/leadership/hold-back.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const timeoutMs = 5000;

function rig() {
  const time = new VirtualTime(1);
  const ring = { coordinator: 1 as number | undefined, layout: 1, isFilledSoon: true };
  const own = { isChanging: false, isWaking: false };
  const holdBack = new RerouteQueue({
    system: time.system(),
    coordinatorOf: () => ring.coordinator,
    layout: () => ring.layout,
    expectsCoordinator: () => ring.isFilledSoon,
    isChanging: () => own.isChanging,
    isResuming: () => own.isWaking,
    timeoutMs: () => timeoutMs,
  });
  const left: unknown[] = [];
  const wait = (ticket: RerouteTicket): void =>
    holdBack.waitToSend(ticket).listen(
      () => left.push(ticket.number),
      (error) => left.push((error as Error).message),
    );
  const send = (ticket: RerouteTicket): Deferred<void> => {
    const answer = new Deferred<void>();
    holdBack.track(ticket, answer);
    return answer;
  };
  return { time, ring, own, holdBack, left, wait, send };
}

describe('RerouteQueue', () => {
  for (const what of ['coordinator', 'layout'] as const) {
    it(`allows concurrent requests on a slot only while its ${what} is unchanged`, () => {
      const { ring, holdBack, send } = rig();
      const answer = send(holdBack.ticket([7]));
      const admits = (slot: number): boolean => holdBack.canSend(holdBack.ticket([slot]));
      expect(admits(7)).to.equal(true);
      ring[what] = 2;
      expect([admits(7), admits(8)]).to.deep.equal([false, true]);
      answer.resolve();
      expect(admits(7)).to.equal(true);
    });
  }

  it('holds writes during any leadership change, but batches only after a process pause', () => {
    const { own, holdBack } = rig();
    const admitted = () =>
      (['write', 'batch'] as const).filter((kind) => holdBack.canSend(holdBack.ticket([7], kind)));
    own.isChanging = true;
    expect(admitted()).to.deep.equal(['batch']);
    own.isWaking = true;
    expect(admitted()).to.deep.equal([]);
  });

  it('releases requests in arrival order, regardless of which was rejected first', async () => {
    const { time, holdBack, left, wait, send } = rig();
    const [first, second] = [holdBack.ticket([7]), holdBack.ticket([7])];
    const answer = send(first);
    wait(second);
    await time.advance(100);
    expect(left).to.deep.equal([]);
    answer.resolve();
    wait(first);
    await time.advance(100);
    expect(left).to.deep.equal([first.number, second.number]);
  });

  it('holds a request only if it shares a slot with an earlier waiting request', async () => {
    const { time, holdBack, left, wait, send } = rig();
    send(holdBack.ticket([7]));
    const earlier = holdBack.ticket([8]);
    wait(holdBack.ticket([7, 8]));
    const later = [8, 9].map((slot) => holdBack.ticket([slot]));
    expect([earlier, ...later].map((one) => holdBack.canSend(one))).to.deep.equal([
      true,
      false,
      true,
    ]);
    for (const ticket of later) wait(ticket);
    await time.advance(100);
    expect(left).to.deep.equal([later[1]?.number]);
  });

  it('holds a request for an expected coordinator only until the request times out', async () => {
    const { time, ring, holdBack, left, wait } = rig();
    ring.coordinator = undefined;
    wait(holdBack.ticket([7]));
    await time.advance(timeoutMs - 100);
    expect(left).to.deep.equal([]);
    await time.advance(200);
    expect(left).to.deep.equal([wireText.notCoordinator]);
    ring.isFilledSoon = false;
    expect(holdBack.canSend(holdBack.ticket([7]))).to.equal(true);
  });
});
