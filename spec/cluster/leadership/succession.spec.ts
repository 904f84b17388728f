import { expect } from 'chai';
import { emptyBytes } from '../../../lib/base/bytes.ts';
import { wireText } from '../../../lib/base/error-codes.ts';
import { Deferred, outcomeOf } from '../../../lib/base/later.ts';
import { Succession } from '../../../lib/cluster/leadership/succession.ts';
import { Terms } from '../../../lib/cluster/leadership/terms.ts';
import { UnderWay } from '../../../lib/cluster/leadership/under-way.ts';
import {
  type Handler,
  PeerError,
  type PeerId,
  type Transport,
} from '../../../lib/cluster/transport/transport.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const names: readonly PeerId[] = ['a', 'b', 'c'].map((name) => name.repeat(40));
const wayMs = 1;

interface Member {
  readonly succession: Succession;
  readonly terms: Terms;
  readonly underWay: UnderWay;
}

/** The turn that the members are in: how long it has taken, and how often they have shown life. */
interface LongTurn {
  ms: number;
  lifeSigns: number;
  /** The member that is far from the others. */
  remote?: string | undefined;
  /** The member that has to catch up after its start. */
  behind?: string | undefined;
  /** The member of the first release, and whether it sees the others. */
  older?: string | undefined;
  olderSees?: boolean;
}

/** Members that have taken over, and hear each other at once. */
async function members(
  time: VirtualTime,
  turn: LongTurn = { ms: 0, lifeSigns: 0 },
  inTurn: readonly string[] = ['a', 'b', 'c'],
  copies = 3,
): Promise<ReadonlyMap<PeerId, Member>> {
  const handlers = new Map<PeerId, Map<number, Handler>>();
  const transportOf = (from: PeerId): Pick<Transport, 'call' | 'handle' | 'showLife'> => ({
    showLife: () => {
      turn.lifeSigns += 1;
    },
    handle: (kind, handler) => handlers.get(from)?.set(kind, handler),
    call: (to, kind, body, timeoutMs) => {
      const answer = new Deferred<Buffer>();
      time.timers().after(timeoutMs, () => answer.fail(new PeerError('timeout')));
      time.timers().after(wayMs, () =>
        outcomeOf(
          () => handlers.get(to)?.get(kind)?.({ from, fromHost: from, ageMs: 0, body }),
          (bytes) => answer.settle(bytes ?? emptyBytes),
          (error) => answer.fail(error),
        ),
      );
      return answer;
    },
  });
  const all = new Map<PeerId, Member>();
  for (const name of names) {
    handlers.set(name, new Map());
    const underWay = new UnderWay();
    const { clock, ...others } = time.system();
    const monotonicMs = (): number =>
      clock.monotonicMs() + (inTurn.includes(name.charAt(0)) ? turn.ms : 0);
    const system = { ...others, clock: { ...clock, monotonicMs } };
    const terms = new Terms(system.clock);
    const succession = new Succession({
      system,
      terms,
      self: name,
      transport: transportOf(name) as Transport,
      silenceMs: 800,
      underWay,
      sentUnits: new UnderWay(),
      others: () => names.filter((other) => other !== name),
      takesWrites: () => true,
      mayServe: () => true,
      isThere: () => true,
      isOlder: (id) => turn.older === id.charAt(0),
      isSeenBy: () => turn.olderSees !== false,
      isRemote: () => turn.remote === name.charAt(0),
      isBehind: () => turn.behind === name.charAt(0),
      nextChange: () => new Deferred(),
      standsIn: () => true,
      sharesKeys: () => copies > 1,
      numberOf: (id) => names.indexOf(id),
      newest: () => 1,
      follow: () => undefined,
    });
    for (const member of names.keys()) terms.hear(member, 1, 0);
    succession.serve();
    all.set(name, { succession, terms, underWay });
  }
  const first = [...all.values()].slice(turn.behind === undefined ? 0 : 1);
  await time.run(Promise.all(first.map(({ succession }) => succession.start())));
  return all;
}

describe('a node that stops', () => {
  it('goes once no member waits for an answer of it', async () => {
    const time = new VirtualTime(1);
    const [a, b] = [...(await members(time)).values()] as [Member, Member];
    // Asked of `a` before it stops; the answer is still on its way.
    const asked = b.underWay.begin();
    let hasGone = false;
    void a.succession.stop().then(() => {
      hasGone = true;
    });
    await time.advance(100);
    expect([b.terms.acts(0), hasGone]).to.deep.equal([false, false]);
    asked.end();
    await time.advance(10);
    expect(hasGone).to.equal(true);
  });

  it('coordinates what it has begun, for itself too, until the others turn to the next owner', async () => {
    const time = new VirtualTime(1);
    const [a, b] = [...(await members(time)).values()] as [Member, Member];
    const begun = a.underWay.begin();
    const stopped = a.succession.stop();
    await time.advance(100);
    expect([a.succession.isActing, b.terms.acts(0)]).to.deep.equal([true, true]);
    expect(a.succession.isServing, 'nothing new begins there').to.equal(false);
    begun.end();
    await time.run(stopped);
    expect([a.succession.isActing, b.terms.acts(0)]).to.deep.equal([false, false]);
  });
});

describe('a node that stood still', () => {
  const standstillMs = 900;

  /** `a` is about to take over again, and waits for what `b` has begun. */
  const beforeTakingOver = async (time: VirtualTime, turn: LongTurn) => {
    const [a, b, c] = [...(await members(time, turn, ['a'])).values()] as [Member, Member, Member];
    const begun = b.underWay.begin();
    turn.ms += standstillMs;
    await time.advance(1000);
    return { a, b, c, begun };
  };

  it('begins anew if it stands still once more while it takes over', async () => {
    const time = new VirtualTime(1);
    const turn = { ms: 0, lifeSigns: 0 };
    const { a, c, begun } = await beforeTakingOver(time, turn);
    // `c` has given way, and sends its writes to `a` until that has stood still.
    const kept = c.underWay.watch(a.succession.run(() => 'decided'));
    turn.ms += standstillMs;
    const begunElsewhere = c.underWay.begin();
    begun.end();
    expect(await time.run(Promise.allSettled([kept]))).to.have.nested.property(
      '[0].reason.message',
      wireText.notCoordinator,
    );
    await time.advance(1000);
    expect(a.succession.isActing).to.equal(false);
    begunElsewhere.end();
    await time.advance(1000);
    expect(a.succession.isActing).to.equal(true);
  });

  it('lends its keys no more, though what it began before it handed over needs them', async () => {
    const time = new VirtualTime(1);
    const turn = { ms: 0, lifeSigns: 0 };
    const [a] = [...(await members(time, turn, ['a'])).values()] as [Member];
    a.underWay.begin();
    void a.succession.stop();
    await time.advance(100);
    expect(a.succession.isLending).to.equal(true);
    turn.ms += standstillMs;
    expect(a.succession.isLending).to.equal(false);
  });

  it('is counted on by no member if it stops while it takes over', async () => {
    const time = new VirtualTime(1);
    const { a, b, begun } = await beforeTakingOver(time, { ms: 0, lifeSigns: 0 });
    const stopped = a.succession.stop();
    await time.advance(100);
    begun.end();
    await time.run(stopped);
    expect(b.terms.acts(0)).to.equal(false);
  });
});

describe('a node in a long turn', () => {
  it('has stood still only if it has shown no life', async () => {
    const time = new VirtualTime(1);
    const turn = { ms: 0, lifeSigns: 0 };
    const [a] = [...(await members(time, turn)).values()] as [Member];
    const beganAtMs = time.nowMs;
    for (; turn.ms < 2000; turn.ms += 1) a.succession.goesOn();
    expect(a.succession.hasCeasedSince(beganAtMs)).to.equal(false);
    expect(turn.lifeSigns).to.be.greaterThan(15);
    turn.ms += 700;
    expect(a.succession.hasCeasedSince(beganAtMs)).to.equal(true);
  });

  it('shows no life while it only lacks processor time', async () => {
    const time = new VirtualTime(1);
    const turn = { ms: 0, lifeSigns: 0 };
    const [a] = [...(await members(time, turn)).values()] as [Member];
    for (let standstill = 0; standstill < 20; standstill += 1) {
      turn.ms += 450;
      for (let step = 0; step < 100; step += 1) a.succession.goesOn();
      await time.advance(50);
    }
    expect(turn.lifeSigns).to.equal(0);
  });
});

describe('a node that starts behind the others', () => {
  const state = ([a, b]: readonly [Member, Member]) => [a.succession.isActing, b.terms.acts(0)];

  it('serves at once, and decides when it has caught up', async () => {
    const time = new VirtualTime(1);
    const turn: LongTurn = { ms: 0, lifeSigns: 0, behind: 'a' };
    const both = [...(await members(time, turn)).values()] as [Member, Member];
    await time.run(both[0].succession.start());
    expect(both[0].succession.isServing).to.equal(true);
    await time.advance(2000);
    expect(state(both)).to.deep.equal([false, false]);
    turn.behind = undefined;
    await time.advance(300);
    expect(state(both)).to.deep.equal([true, true]);
  });

  it('decides as soon as another one does not', async () => {
    const time = new VirtualTime(1);
    const turn: LongTurn = { ms: 0, lifeSigns: 0, behind: 'a' };
    const all = [...(await members(time, turn)).values()] as [Member, Member, Member];
    await time.run(all[0].succession.start());
    await time.run(all[2].succession.stop());
    await time.advance(300);
    expect(state([all[0], all[1]])).to.deep.equal([true, true]);
  });
});

describe('a node that is far from the others', () => {
  it('leaves its keys to them while it is', async () => {
    const time = new VirtualTime(1);
    const turn: LongTurn = { ms: 0, lifeSigns: 0, remote: 'a' };
    const [a, b] = [...(await members(time, turn)).values()] as [Member, Member];
    const state = () => [a.succession.isActing, b.terms.acts(0), b.succession.isActing];
    await time.advance(300);
    expect(state()).to.deep.equal([false, false, true]);
    turn.remote = undefined;
    await time.advance(300);
    expect(state()).to.deep.equal([true, true, true]);
  });
});

describe('a node that lacks processor time', () => {
  /** Each standstill is too short to be taken for down. */
  const starve = async (time: VirtualTime, turn: LongTurn, times: number): Promise<void> => {
    for (let standstill = 0; standstill < times; standstill += 1) {
      turn.ms += 450;
      await time.advance(50);
    }
  };

  it('leaves its keys to the others until it has time again', async () => {
    const time = new VirtualTime(1);
    const turn = { ms: 0, lifeSigns: 0 };
    const [a, b] = [...(await members(time, turn, ['a'])).values()] as [Member, Member];
    await starve(time, turn, 1);
    expect([a.succession.isActing, b.terms.acts(0)], 'after one standstill').to.deep.equal([
      true,
      true,
    ]);
    await starve(time, turn, 3);
    expect([a.succession.isActing, b.terms.acts(0)]).to.deep.equal([false, false]);
    await time.advance(3000);
    expect([a.succession.isActing, b.terms.acts(0)]).to.deep.equal([true, true]);
  });

  it('does so after six standstills at the latest, whatever chance says', async () => {
    for (let seed = 1; seed <= 40; seed += 1) {
      const time = new VirtualTime(seed);
      const turn = { ms: 0, lifeSigns: 0 };
      const [a] = [...(await members(time, turn, ['a'])).values()] as [Member];
      await starve(time, turn, 6);
      expect(a.succession.isActing, `seed ${seed}`).to.equal(false);
    }
  });

  it('coordinates what it has begun until it leaves them', async () => {
    const time = new VirtualTime(1);
    const turn = { ms: 0, lifeSigns: 0 };
    const [a, b] = [...(await members(time, turn, ['a'])).values()] as [Member, Member];
    const begun = a.underWay.begin();
    await starve(time, turn, 4);
    const { succession } = a;
    const state = () => [succession.isActing, succession.isServing, b.terms.acts(0)];
    expect(state()).to.deep.equal([true, false, true]);
    begun.end();
    await time.advance(20);
    expect(state()).to.deep.equal([false, false, false]);
  });

  it('decides nothing any more that it had begun before, or while it left them', async () => {
    const time = new VirtualTime(1);
    const turn = { ms: 0, lifeSigns: 0 };
    const [a, b] = [...(await members(time, turn, ['a'])).values()] as [Member, Member];
    const beganAtMs = time.nowMs;
    a.underWay.begin();
    await starve(time, turn, 4);
    expect([b.terms.acts(0), a.succession.hasCeasedSince(beganAtMs)]).to.deep.equal([true, false]);
    await time.advance(1000);
    const lateMs = time.nowMs;
    await time.advance(2000);
    expect(a.succession.hasCeasedSince(beganAtMs)).to.equal(true);
    expect(a.succession.hasCeasedSince(lateMs)).to.equal(true);
  });

  it('keeps its keys if they have no other owner', async () => {
    const time = new VirtualTime(1);
    const turn = { ms: 0, lifeSigns: 0 };
    const [a] = [...(await members(time, turn, ['a'], 1)).values()] as [Member];
    await starve(time, turn, 10);
    expect(a.succession.isActing).to.equal(true);
  });

  it('is the only one that does so if all lack it', async () => {
    const time = new VirtualTime(1);
    const turn = { ms: 0, lifeSigns: 0 };
    const all = [...(await members(time, turn)).values()];
    const acting = (): number => all.filter(({ succession }) => succession.isActing).length;
    await starve(time, turn, 20);
    for (let round = 0; round < 20; round += 1) {
      await starve(time, turn, 1);
      expect(acting()).to.equal(2);
    }
  });
});

describe('a node beside a member of the first release', () => {
  it('takes over once that sees it', async () => {
    const time = new VirtualTime(1);
    const turn: LongTurn = { ms: 0, lifeSigns: 0, behind: 'a' };
    const [a] = [...(await members(time, turn)).values()] as [Member];
    Object.assign(turn, { behind: undefined, older: 'b', olderSees: false });
    void a.succession.start();
    await time.advance(1000);
    expect(a.succession.isActing).to.equal(false);
    turn.olderSees = true;
    await time.advance(300);
    expect(a.succession.isActing).to.equal(true);
  });

  it('is seen by it once no decision is under way in its stead', async () => {
    const time = new VirtualTime(1);
    const turn: LongTurn = { ms: 0, lifeSigns: 0, behind: 'a' };
    const [, b] = [...(await members(time, turn)).values()] as [Member, Member];
    turn.older = 'a';
    const begun = b.underWay.begin();
    let isSeen = false;
    void Promise.resolve(b.succession.welcome(names[0] ?? '')).then(() => {
      isSeen = true;
    });
    await time.advance(100);
    expect(isSeen).to.equal(false);
    begun.end();
    await time.advance(10);
    expect(isSeen).to.equal(true);
  });
});
