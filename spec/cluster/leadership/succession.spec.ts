import { expect } from 'chai';
import { emptyBytes } from '../../../lib/base/bytes.ts';
import { wireText } from '../../../lib/base/error-codes.ts';
import { Deferred, runWithCallbacks } from '../../../lib/base/later.ts';
import { Leadership } from '../../../lib/cluster/leadership/succession.ts';
import { MemberTerms } from '../../../lib/cluster/leadership/terms.ts';
import { InFlight } from '../../../lib/cluster/leadership/under-way.ts';
import {
  PeerError,
  type PeerId,
  type PeerRequestHandler,
  type Transport,
} from '../../../lib/cluster/transport/transport.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const names: readonly PeerId[] = ['a', 'b', 'c'].map((name) => name.repeat(40));
const wayMs = 1;

interface Member {
  readonly succession: Leadership;
  readonly terms: MemberTerms;
  readonly underWay: InFlight;
}

/**
 * Controls a test: `ms` is the injected stall time, and `heartbeats` counts the heartbeats sent.
 */
interface LongTurn {
  ms: number;
  lifeSigns: number;
  /** The member with high latency to the others. */
  remote?: string | undefined;
  /** The member that must catch up after startup. */
  behind?: string | undefined;
  /** The member running release 5394cea, and whether it sees the others as up. */
  older?: string | undefined;
  olderSees?: boolean;
}

/** Starts three members on a 1 ms network and waits until they have acquired leadership. */
async function members(
  time: VirtualTime,
  turn: LongTurn = { ms: 0, lifeSigns: 0 },
  inTurn: readonly string[] = ['a', 'b', 'c'],
  copies = 3,
): Promise<ReadonlyMap<PeerId, Member>> {
  const handlers = new Map<PeerId, Map<number, PeerRequestHandler>>();
  const transportOf = (from: PeerId): Pick<Transport, 'call' | 'handle' | 'sendHeartbeat'> => ({
    sendHeartbeat: () => {
      turn.lifeSigns += 1;
    },
    handle: (kind, handler) => handlers.get(from)?.set(kind, handler),
    call: (to, kind, body, timeoutMs) => {
      const answer = new Deferred<Buffer>();
      time.timers().after(timeoutMs, () => answer.reject(new PeerError('timeout')));
      time.timers().after(wayMs, () =>
        runWithCallbacks(
          () => handlers.get(to)?.get(kind)?.({ from, fromHost: from, ageMs: 0, body }),
          (bytes) => answer.resolve(bytes ?? emptyBytes),
          (error) => answer.reject(error),
        ),
      );
      return answer;
    },
  });
  const all = new Map<PeerId, Member>();
  for (const name of names) {
    handlers.set(name, new Map());
    const underWay = new InFlight();
    const { clock, ...others } = time.system();
    const monotonicMs = (): number =>
      clock.monotonicMs() + (inTurn.includes(name.charAt(0)) ? turn.ms : 0);
    const system = { ...others, clock: { ...clock, monotonicMs } };
    const terms = new MemberTerms(system.clock);
    const succession = new Leadership({
      system,
      terms,
      self: name,
      transport: transportOf(name) as Transport,
      silenceMs: 800,
      inFlight: underWay,
      forwardedTransactions: new InFlight(),
      others: () => names.filter((other) => other !== name),
      acceptsWrites: () => true,
      mayServe: () => true,
      isUp: () => true,
      isLegacy: (id) => turn.older === id.charAt(0),
      isSeenBy: () => turn.olderSees !== false,
      isRemote: () => turn.remote === name.charAt(0),
      isBehind: () => turn.behind === name.charAt(0),
      nextChange: () => new Deferred(),
      isSubstitute: () => true,
      sharesKeys: () => copies > 1,
      numberOf: (id) => names.indexOf(id),
      newest: () => 1,
      observeTimestamp: () => undefined,
    });
    for (const member of names.keys()) terms.update(member, 1, 0);
    succession.registerHandlers();
    all.set(name, { succession, terms, underWay });
  }
  const first = [...all.values()].slice(turn.behind === undefined ? 0 : 1);
  await time.run(Promise.all(first.map(({ succession }) => succession.start())));
  return all;
}

describe('leadership during shutdown', () => {
  it('shuts down only when no member is waiting for a reply from the node', async () => {
    const time = new VirtualTime(1);
    const [a, b] = [...(await members(time)).values()] as [Member, Member];
    // A request sent to `a` before it stops, whose reply is still in flight.
    const asked = b.underWay.begin();
    let hasGone = false;
    void a.succession.stop().then(() => {
      hasGone = true;
    });
    await time.advance(100);
    expect([b.terms.isCoordinating(0), hasGone]).to.deep.equal([false, false]);
    asked.end();
    await time.advance(10);
    expect(hasGone).to.equal(true);
  });

  it('keeps coordinating in-flight writes until peers switch to the next owner', async () => {
    const time = new VirtualTime(1);
    const [a, b] = [...(await members(time)).values()] as [Member, Member];
    const begun = a.underWay.begin();
    const stopped = a.succession.stop();
    await time.advance(100);
    expect([a.succession.isCoordinating, b.terms.isCoordinating(0)]).to.deep.equal([true, true]);
    expect(a.succession.isServing, 'the node starts no new writes').to.equal(false);
    begun.end();
    await time.run(stopped);
    expect([a.succession.isCoordinating, b.terms.isCoordinating(0)]).to.deep.equal([false, false]);
  });
});

describe('leadership after a process pause', () => {
  const standstillMs = 900;

  /** Stalls `a`, then leaves it reacquiring leadership, blocked on an in-flight write at `b`. */
  const beforeTakingOver = async (time: VirtualTime, turn: LongTurn) => {
    const [a, b, c] = [...(await members(time, turn, ['a'])).values()] as [Member, Member, Member];
    const begun = b.underWay.begin();
    turn.ms += standstillMs;
    await time.advance(1000);
    return { a, b, c, begun };
  };

  it('restarts leadership acquisition if the node stalls again during it', async () => {
    const time = new VirtualTime(1);
    const turn = { ms: 0, lifeSigns: 0 };
    const { a, c, begun } = await beforeTakingOver(time, turn);
    // `c` has yielded, and routes its writes to `a` until `a` stalls.
    const kept = c.underWay.track(a.succession.run(() => 'decided'));
    turn.ms += standstillMs;
    const begunElsewhere = c.underWay.begin();
    begun.end();
    expect(await time.run(Promise.allSettled([kept]))).to.have.nested.property(
      '[0].reason.message',
      wireText.notCoordinator,
    );
    await time.advance(1000);
    expect(a.succession.isCoordinating).to.equal(false);
    begunElsewhere.end();
    await time.advance(1000);
    expect(a.succession.isCoordinating).to.equal(true);
  });

  it('stops granting leases after a stall, even if draining operations need them', async () => {
    const time = new VirtualTime(1);
    const turn = { ms: 0, lifeSigns: 0 };
    const [a] = [...(await members(time, turn, ['a'])).values()] as [Member];
    a.underWay.begin();
    void a.succession.stop();
    await time.advance(100);
    expect(a.succession.grantsLeases).to.equal(true);
    turn.ms += standstillMs;
    expect(a.succession.grantsLeases).to.equal(false);
  });

  it('is not treated as a coordinator if it shuts down while acquiring leadership', async () => {
    const time = new VirtualTime(1);
    const { a, b, begun } = await beforeTakingOver(time, { ms: 0, lifeSigns: 0 });
    const stopped = a.succession.stop();
    await time.advance(100);
    begun.end();
    await time.run(stopped);
    expect(b.terms.isCoordinating(0)).to.equal(false);
  });
});

describe('leadership during a long event-loop tick', () => {
  it('treats a long tick as a stall only if no heartbeats were sent', async () => {
    const time = new VirtualTime(1);
    const turn = { ms: 0, lifeSigns: 0 };
    const [a] = [...(await members(time, turn)).values()] as [Member];
    const beganAtMs = time.nowMs;
    for (; turn.ms < 2000; turn.ms += 1) a.succession.heartbeat();
    expect(a.succession.lostLeadershipSince(beganAtMs)).to.equal(false);
    expect(turn.lifeSigns).to.be.greaterThan(15);
    turn.ms += 700;
    expect(a.succession.lostLeadershipSince(beganAtMs)).to.equal(true);
  });

  it('sends no heartbeats when the node is merely starved of CPU', async () => {
    const time = new VirtualTime(1);
    const turn = { ms: 0, lifeSigns: 0 };
    const [a] = [...(await members(time, turn)).values()] as [Member];
    for (let standstill = 0; standstill < 20; standstill += 1) {
      turn.ms += 450;
      for (let step = 0; step < 100; step += 1) a.succession.heartbeat();
      await time.advance(50);
    }
    expect(turn.lifeSigns).to.equal(0);
  });
});

describe('leadership of a node that must catch up after startup', () => {
  const state = ([a, b]: readonly [Member, Member]) => [
    a.succession.isCoordinating,
    b.terms.isCoordinating(0),
  ];

  it('serves immediately but coordinates only after catching up', async () => {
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

  it('starts coordinating before it has caught up if another member steps down', async () => {
    const time = new VirtualTime(1);
    const turn: LongTurn = { ms: 0, lifeSigns: 0, behind: 'a' };
    const all = [...(await members(time, turn)).values()] as [Member, Member, Member];
    await time.run(all[0].succession.start());
    await time.run(all[2].succession.stop());
    await time.advance(300);
    expect(state([all[0], all[1]])).to.deep.equal([true, true]);
  });
});

describe('leadership of a remote node', () => {
  it('steps down while its latency to the other members is high', async () => {
    const time = new VirtualTime(1);
    const turn: LongTurn = { ms: 0, lifeSigns: 0, remote: 'a' };
    const [a, b] = [...(await members(time, turn)).values()] as [Member, Member];
    const state = () => [
      a.succession.isCoordinating,
      b.terms.isCoordinating(0),
      b.succession.isCoordinating,
    ];
    await time.advance(300);
    expect(state()).to.deep.equal([false, false, true]);
    turn.remote = undefined;
    await time.advance(300);
    expect(state()).to.deep.equal([true, true, true]);
  });
});

describe('leadership of a CPU-starved node', () => {
  /** Injects stalls that are each too short for peers to mark the node down. */
  const starve = async (time: VirtualTime, turn: LongTurn, times: number): Promise<void> => {
    for (let standstill = 0; standstill < times; standstill += 1) {
      turn.ms += 450;
      await time.advance(50);
    }
  };

  it('steps down until it gets enough CPU time again', async () => {
    const time = new VirtualTime(1);
    const turn = { ms: 0, lifeSigns: 0 };
    const [a, b] = [...(await members(time, turn, ['a'])).values()] as [Member, Member];
    await starve(time, turn, 1);
    expect(
      [a.succession.isCoordinating, b.terms.isCoordinating(0)],
      'after one stall',
    ).to.deep.equal([true, true]);
    await starve(time, turn, 3);
    expect([a.succession.isCoordinating, b.terms.isCoordinating(0)]).to.deep.equal([false, false]);
    await time.advance(3000);
    expect([a.succession.isCoordinating, b.terms.isCoordinating(0)]).to.deep.equal([true, true]);
  });

  it('steps down after at most six stalls, for any random seed', async () => {
    for (let seed = 1; seed <= 40; seed += 1) {
      const time = new VirtualTime(seed);
      const turn = { ms: 0, lifeSigns: 0 };
      const [a] = [...(await members(time, turn, ['a'])).values()] as [Member];
      await starve(time, turn, 6);
      expect(a.succession.isCoordinating, `seed ${seed}`).to.equal(false);
    }
  });

  it('finishes its in-flight writes before stepping down', async () => {
    const time = new VirtualTime(1);
    const turn = { ms: 0, lifeSigns: 0 };
    const [a, b] = [...(await members(time, turn, ['a'])).values()] as [Member, Member];
    const begun = a.underWay.begin();
    await starve(time, turn, 4);
    const { succession } = a;
    const state = () => [
      succession.isCoordinating,
      succession.isServing,
      b.terms.isCoordinating(0),
    ];
    expect(state()).to.deep.equal([true, false, true]);
    begun.end();
    await time.advance(20);
    expect(state()).to.deep.equal([false, false, false]);
  });

  it('invalidates requests that started before or during the step-down', async () => {
    const time = new VirtualTime(1);
    const turn = { ms: 0, lifeSigns: 0 };
    const [a, b] = [...(await members(time, turn, ['a'])).values()] as [Member, Member];
    const beganAtMs = time.nowMs;
    a.underWay.begin();
    await starve(time, turn, 4);
    expect([b.terms.isCoordinating(0), a.succession.lostLeadershipSince(beganAtMs)]).to.deep.equal([
      true,
      false,
    ]);
    await time.advance(1000);
    const lateMs = time.nowMs;
    await time.advance(2000);
    expect(a.succession.lostLeadershipSince(beganAtMs)).to.equal(true);
    expect(a.succession.lostLeadershipSince(lateMs)).to.equal(true);
  });

  it('keeps coordinating if its keys have no other owner', async () => {
    const time = new VirtualTime(1);
    const turn = { ms: 0, lifeSigns: 0 };
    const [a] = [...(await members(time, turn, ['a'], 1)).values()] as [Member];
    await starve(time, turn, 10);
    expect(a.succession.isCoordinating).to.equal(true);
  });

  it('lets only one member step down when all are starved', async () => {
    const time = new VirtualTime(1);
    const turn = { ms: 0, lifeSigns: 0 };
    const all = [...(await members(time, turn)).values()];
    const acting = (): number => all.filter(({ succession }) => succession.isCoordinating).length;
    await starve(time, turn, 20);
    for (let round = 0; round < 20; round += 1) {
      await starve(time, turn, 1);
      expect(acting()).to.equal(2);
    }
  });
});

describe('leadership with a member running release 5394cea', () => {
  it('acquires leadership only once the legacy member sees the node as up', async () => {
    const time = new VirtualTime(1);
    const turn: LongTurn = { ms: 0, lifeSigns: 0, behind: 'a' };
    const [a] = [...(await members(time, turn)).values()] as [Member];
    Object.assign(turn, { behind: undefined, older: 'b', olderSees: false });
    void a.succession.start();
    await time.advance(1000);
    expect(a.succession.isCoordinating).to.equal(false);
    turn.olderSees = true;
    await time.advance(300);
    expect(a.succession.isCoordinating).to.equal(true);
  });

  it('answers a legacy member only after the writes coordinated in its place have finished', async () => {
    const time = new VirtualTime(1);
    const turn: LongTurn = { ms: 0, lifeSigns: 0, behind: 'a' };
    const [, b] = [...(await members(time, turn)).values()] as [Member, Member];
    turn.older = 'a';
    const begun = b.underWay.begin();
    let isSeen = false;
    void Promise.resolve(b.succession.yieldToLegacy(names[0] ?? '')).then(() => {
      isSeen = true;
    });
    await time.advance(100);
    expect(isSeen).to.equal(false);
    begun.end();
    await time.advance(10);
    expect(isSeen).to.equal(true);
  });
});
