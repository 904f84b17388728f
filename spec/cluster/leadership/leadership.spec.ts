import { expect } from 'chai';
import { emptyBytes } from '../../../lib/base/bytes.ts';
import { peerErrorTexts } from '../../../lib/base/error-codes.ts';
import { Deferred, runWithCallbacks } from '../../../lib/base/maybe-promise.ts';
import { InFlight } from '../../../lib/cluster/leadership/in-flight.ts';
import { Leadership } from '../../../lib/cluster/leadership/leadership.ts';
import { MemberTerms } from '../../../lib/cluster/leadership/terms.ts';
import { BusyPeriods } from '../../../lib/cluster/transport/busy-periods.ts';
import {
  PeerError,
  type PeerId,
  type PeerRequestHandler,
  type Transport,
} from '../../../lib/cluster/transport/transport.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const names: readonly PeerId[] = ['a', 'b', 'c'].map((name) => name.repeat(40));
const latencyMs = 1;

interface Member {
  readonly leadership: Leadership;
  readonly terms: MemberTerms;
  readonly inFlight: InFlight;
}

/**
 * Controls a test: `ms` is the injected stall time, and `heartbeats` counts the heartbeats sent.
 */
interface Scenario {
  ms: number;
  heartbeats: number;
  /** The member with high latency to the others. */
  remote?: string | undefined;
  /** The member that must catch up after startup. */
  behind?: string | undefined;
  /** The member that sees `a` as down. */
  disconnected?: string | undefined;
  /** The member that has left the ring. */
  departed?: string;
}

/** Starts three members on a 1 ms network and waits until they have acquired leadership. */
async function startMembers(
  time: VirtualTime,
  scenario: Scenario = { ms: 0, heartbeats: 0 },
  stalling: readonly string[] = ['a', 'b', 'c'],
  copies = 3,
): Promise<ReadonlyMap<PeerId, Member>> {
  const handlers = new Map<PeerId, Map<number, PeerRequestHandler>>();
  const transportOf = (
    from: PeerId,
  ): Pick<
    Transport,
    'call' | 'handle' | 'sendHeartbeat' | 'announceBusy' | 'busy' | 'traffic'
  > => ({
    traffic: () => ({ receiveCount: 0, foregroundCount: 0, hasPendingCalls: false }),
    busy: new BusyPeriods(),
    announceBusy: () => undefined,
    sendHeartbeat: () => {
      scenario.heartbeats += 1;
    },
    handle: (kind, handler) => handlers.get(from)?.set(kind, handler),
    call: (to, kind, body, timeoutMs) => {
      const reply = new Deferred<Buffer>();
      time.timers().after(timeoutMs, () => reply.reject(new PeerError('timeout')));
      time.timers().after(latencyMs, () =>
        runWithCallbacks(
          () =>
            handlers.get(to)?.get(kind)?.({
              from,
              fromHost: from,
              ageMs: 0,
              sendPart: () => {},
              body,
            }),
          (bytes) => reply.resolve(bytes ?? emptyBytes),
          (error) => reply.reject(error),
        ),
      );
      return reply;
    },
  });
  const all = new Map<PeerId, Member>();
  for (const name of names) {
    handlers.set(name, new Map());
    const inFlight = new InFlight();
    const { clock, ...others } = time.system();
    const monotonicMs = (): number =>
      clock.monotonicMs() + (stalling.includes(name.charAt(0)) ? scenario.ms : 0);
    const system = { ...others, clock: { ...clock, monotonicMs } };
    const terms = new MemberTerms(system.clock);
    const leadership = new Leadership({
      system,
      terms,
      transport: transportOf(name) as Transport,
      silenceMs: 800,
      inFlight,
      forwardedTransactions: new InFlight(),
      others: () => names.filter((other) => other !== name),
      acceptsWrites: () => true,
      mayServe: () => scenario.departed !== name.charAt(0),
      isUp: (id) => id !== names[0] || scenario.disconnected !== name.charAt(0),
      isRemote: () => scenario.remote === name.charAt(0),
      isBehind: () => scenario.behind === name.charAt(0),
      awaitsHints: () => false,
      nextChange: () => new Deferred(),
      sharesKeys: () => copies > 1,
      numberOf: (id) => names.indexOf(id),
      newest: () => 1,
      observeTimestamp: () => undefined,
    });
    for (const member of names.keys()) terms.update(member, 1, 0);
    leadership.registerHandlers();
    all.set(name, { leadership, terms, inFlight });
  }
  const first = [...all.values()].slice(scenario.behind === undefined ? 0 : 1);
  await time.run(Promise.all(first.map(({ leadership }) => leadership.start())));
  return all;
}

describe('leadership during shutdown', () => {
  it('shuts down only when no member is waiting for a reply from the node', async () => {
    const time = new VirtualTime(1);
    const [a, b] = [...(await startMembers(time)).values()] as [Member, Member];
    // A request sent to `a` before it stops, whose reply is still in flight.
    const request = b.inFlight.begin();
    let hasStopped = false;
    void a.leadership.stop().then(() => {
      hasStopped = true;
    });
    await time.advance(100);
    expect([b.terms.isCoordinating(0), hasStopped]).to.deep.equal([false, false]);
    request.end();
    await time.advance(10);
    expect(hasStopped).to.equal(true);
  });

  it('keeps coordinating in-flight writes until peers switch to the next owner', async () => {
    const time = new VirtualTime(1);
    const [a, b] = [...(await startMembers(time)).values()] as [Member, Member];
    const operation = a.inFlight.begin();
    const stopped = a.leadership.stop();
    await time.advance(100);
    expect([a.leadership.isCoordinating, b.terms.isCoordinating(0)]).to.deep.equal([true, true]);
    expect(a.leadership.isServing, 'the node starts no new writes').to.equal(false);
    operation.end();
    await time.run(stopped);
    expect([a.leadership.isCoordinating, b.terms.isCoordinating(0)]).to.deep.equal([false, false]);
  });
});

describe('leadership after a process pause', () => {
  const stallMs = 900;

  /** Stalls `a`, then leaves it reacquiring leadership, blocked on an in-flight write at `b`. */
  const blockReacquisition = async (time: VirtualTime, scenario: Scenario) => {
    const [a, b, c] = [...(await startMembers(time, scenario, ['a'])).values()] as [
      Member,
      Member,
      Member,
    ];
    const operation = b.inFlight.begin();
    scenario.ms += stallMs;
    await time.advance(1000);
    return { a, b, c, operation };
  };

  it('restarts leadership acquisition if the node stalls again during it', async () => {
    const time = new VirtualTime(1);
    const scenario = { ms: 0, heartbeats: 0 };
    const { a, c, operation } = await blockReacquisition(time, scenario);
    // `c` has yielded, and routes its writes to `a` until `a` stalls.
    const queued = c.inFlight.track(a.leadership.run(() => 'decided'));
    scenario.ms += stallMs;
    const otherOperation = c.inFlight.begin();
    operation.end();
    expect(await time.run(Promise.allSettled([queued]))).to.have.nested.property(
      '[0].reason.message',
      peerErrorTexts.notCoordinator,
    );
    await time.advance(1000);
    expect(a.leadership.isCoordinating).to.equal(false);
    otherOperation.end();
    await time.advance(1000);
    expect(a.leadership.isCoordinating).to.equal(true);
  });

  it('stops granting leases after a stall, even if draining operations need them', async () => {
    const time = new VirtualTime(1);
    const scenario = { ms: 0, heartbeats: 0 };
    const [a] = [...(await startMembers(time, scenario, ['a'])).values()] as [Member];
    a.inFlight.begin();
    void a.leadership.stop();
    await time.advance(100);
    expect(a.leadership.grantsLeases).to.equal(true);
    scenario.ms += stallMs;
    expect(a.leadership.grantsLeases).to.equal(false);
  });

  it('is not treated as a coordinator if it shuts down while acquiring leadership', async () => {
    const time = new VirtualTime(1);
    const { a, b, operation } = await blockReacquisition(time, { ms: 0, heartbeats: 0 });
    const stopped = a.leadership.stop();
    await time.advance(100);
    operation.end();
    await time.run(stopped);
    expect(b.terms.isCoordinating(0)).to.equal(false);
  });
});

describe('leadership during a long event-loop tick', () => {
  it('treats a long tick as a stall only if no heartbeats were sent', async () => {
    const time = new VirtualTime(1);
    const scenario = { ms: 0, heartbeats: 0 };
    const [a] = [...(await startMembers(time, scenario)).values()] as [Member];
    const startedAtMs = time.nowMs;
    for (; scenario.ms < 2000; scenario.ms += 1) a.leadership.heartbeat();
    expect(a.leadership.lostLeadershipSince(startedAtMs)).to.equal(false);
    expect(scenario.heartbeats).to.be.greaterThan(15);
    scenario.ms += 700;
    expect(a.leadership.lostLeadershipSince(startedAtMs)).to.equal(true);
  });

  it('sends no heartbeats when the node is merely starved of CPU', async () => {
    const time = new VirtualTime(1);
    const scenario = { ms: 0, heartbeats: 0 };
    const [a] = [...(await startMembers(time, scenario)).values()] as [Member];
    for (let stall = 0; stall < 20; stall += 1) {
      scenario.ms += 450;
      for (let step = 0; step < 100; step += 1) a.leadership.heartbeat();
      await time.advance(50);
    }
    expect(scenario.heartbeats).to.equal(0);
  });
});

describe('leadership of a node that must catch up after startup', () => {
  const state = ([a, b]: readonly [Member, Member]) => [
    a.leadership.isCoordinating,
    b.terms.isCoordinating(0),
  ];

  it('serves immediately but coordinates only after catching up', async () => {
    const time = new VirtualTime(1);
    const scenario: Scenario = { ms: 0, heartbeats: 0, behind: 'a' };
    const both = [...(await startMembers(time, scenario)).values()] as [Member, Member];
    await time.run(both[0].leadership.start());
    expect(both[0].leadership.isServing).to.equal(true);
    await time.advance(2000);
    expect(state(both)).to.deep.equal([false, false]);
    scenario.behind = undefined;
    await time.advance(300);
    expect(state(both)).to.deep.equal([true, true]);
  });

  it('starts coordinating before it has caught up if another member steps down', async () => {
    const time = new VirtualTime(1);
    const scenario: Scenario = { ms: 0, heartbeats: 0, behind: 'a' };
    const all = [...(await startMembers(time, scenario)).values()] as [Member, Member, Member];
    await time.run(all[0].leadership.start());
    await time.run(all[2].leadership.stop());
    await time.advance(300);
    expect(state([all[0], all[1]])).to.deep.equal([true, true]);
  });
});

describe('leadership of a starting node', () => {
  /** Starts `a` under the given conditions, after the other members. */
  const startLast = async (time: VirtualTime, conditions: Partial<Scenario>) => {
    const scenario: Scenario = { ms: 0, heartbeats: 0, behind: 'a' };
    const [a, b, c] = [...(await startMembers(time, scenario, ['a'])).values()] as [
      Member,
      Member,
      Member,
    ];
    Object.assign(scenario, { behind: undefined }, conditions);
    return { a, b, c, scenario, started: a.leadership.start() };
  };

  it('stops waiting for the members once it finds that it has left the ring', async () => {
    const time = new VirtualTime(1);
    const { scenario, started } = await startLast(time, { disconnected: 'c' });
    let hasStarted = false;
    void started.then(() => {
      hasStarted = true;
    });
    await time.advance(2000);
    expect(hasStarted).to.equal(false);
    scenario.departed = 'a';
    await time.advance(200);
    expect(hasStarted).to.equal(true);
  });

  it('attracts no writes until every member sees it as up', async () => {
    const time = new VirtualTime(1);
    const { a, b, scenario } = await startLast(time, { disconnected: 'c' });
    await time.advance(2000);
    expect(b.terms.isCoordinating(0)).to.equal(false);
    scenario.disconnected = undefined;
    await time.advance(1100);
    expect(a.leadership.isCoordinating).to.equal(true);
  });

  it('does not wait again for a member that never answered the probe', async () => {
    const time = new VirtualTime(1);
    const { a } = await startLast(time, { disconnected: 'c' });
    await time.advance(11_500);
    expect(a.leadership.isCoordinating).to.equal(true);
  });

  it('waits for every member to yield if a pause used up the time for the probe', async () => {
    const time = new VirtualTime(1);
    const { a, c, scenario } = await startLast(time, { disconnected: 'c' });
    await time.advance(100);
    const operation = c.inFlight.begin();
    Object.assign(scenario, { ms: 11_000, disconnected: undefined });
    await time.advance(2000);
    expect(a.leadership.isCoordinating).to.equal(false);
    operation.end();
    await time.advance(100);
    expect(a.leadership.isCoordinating).to.equal(true);
  });

  it('does not acquire leadership while it is slower than its peers', async () => {
    const time = new VirtualTime(1);
    const { a, b, scenario } = await startLast(time, {});
    scenario.remote = 'a';
    for (let elapsedMs = 0; elapsedMs < 300; elapsedMs += 1) {
      await time.advance(1);
      expect(b.terms.isCoordinating(0)).to.equal(false);
    }
    expect(a.leadership.isServing).to.equal(true);
  });
});

describe('leadership of a remote node', () => {
  it('steps down while its latency to the other members is high', async () => {
    const time = new VirtualTime(1);
    const scenario: Scenario = { ms: 0, heartbeats: 0, remote: 'a' };
    const [a, b] = [...(await startMembers(time, scenario)).values()] as [Member, Member];
    const state = () => [
      a.leadership.isCoordinating,
      b.terms.isCoordinating(0),
      b.leadership.isCoordinating,
    ];
    await time.advance(300);
    expect(state()).to.deep.equal([false, false, true]);
    scenario.remote = undefined;
    await time.advance(300);
    expect(state()).to.deep.equal([true, true, true]);
  });
});

describe('leadership of a CPU-starved node', () => {
  /** Injects stalls that are each too short for peers to mark the node down. */
  const starve = async (time: VirtualTime, scenario: Scenario, times: number): Promise<void> => {
    for (let stall = 0; stall < times; stall += 1) {
      scenario.ms += 450;
      await time.advance(50);
    }
  };

  it('steps down until it gets enough CPU time again', async () => {
    const time = new VirtualTime(1);
    const scenario = { ms: 0, heartbeats: 0 };
    const [a, b] = [...(await startMembers(time, scenario, ['a'])).values()] as [Member, Member];
    await starve(time, scenario, 1);
    expect(
      [a.leadership.isCoordinating, b.terms.isCoordinating(0)],
      'after one stall',
    ).to.deep.equal([true, true]);
    await starve(time, scenario, 3);
    expect([a.leadership.isCoordinating, b.terms.isCoordinating(0)]).to.deep.equal([false, false]);
    await time.advance(3000);
    expect([a.leadership.isCoordinating, b.terms.isCoordinating(0)]).to.deep.equal([true, true]);
  });

  it('steps down after at most six stalls, for any random seed', async () => {
    for (let seed = 1; seed <= 40; seed += 1) {
      const time = new VirtualTime(seed);
      const scenario = { ms: 0, heartbeats: 0 };
      const [a] = [...(await startMembers(time, scenario, ['a'])).values()] as [Member];
      await starve(time, scenario, 6);
      expect(a.leadership.isCoordinating, `seed ${seed}`).to.equal(false);
    }
  });

  it('finishes its in-flight writes before stepping down', async () => {
    const time = new VirtualTime(1);
    const scenario = { ms: 0, heartbeats: 0 };
    const [a, b] = [...(await startMembers(time, scenario, ['a'])).values()] as [Member, Member];
    const operation = a.inFlight.begin();
    await starve(time, scenario, 4);
    const { leadership } = a;
    const state = () => [
      leadership.isCoordinating,
      leadership.isServing,
      b.terms.isCoordinating(0),
    ];
    expect(state()).to.deep.equal([true, false, true]);
    operation.end();
    await time.advance(20);
    expect(state()).to.deep.equal([false, false, false]);
  });

  it('invalidates requests that started before or during the step-down', async () => {
    const time = new VirtualTime(1);
    const scenario = { ms: 0, heartbeats: 0 };
    const [a, b] = [...(await startMembers(time, scenario, ['a'])).values()] as [Member, Member];
    const startedAtMs = time.nowMs;
    a.inFlight.begin();
    await starve(time, scenario, 4);
    expect([
      b.terms.isCoordinating(0),
      a.leadership.lostLeadershipSince(startedAtMs),
    ]).to.deep.equal([true, false]);
    await time.advance(1000);
    const lateMs = time.nowMs;
    await time.advance(2000);
    expect(a.leadership.lostLeadershipSince(startedAtMs)).to.equal(true);
    expect(a.leadership.lostLeadershipSince(lateMs)).to.equal(true);
  });

  it('keeps coordinating if its keys have no other owner', async () => {
    const time = new VirtualTime(1);
    const scenario = { ms: 0, heartbeats: 0 };
    const [a] = [...(await startMembers(time, scenario, ['a'], 1)).values()] as [Member];
    await starve(time, scenario, 10);
    expect(a.leadership.isCoordinating).to.equal(true);
  });

  it('lets only one member step down when all are starved', async () => {
    const time = new VirtualTime(1);
    const scenario = { ms: 0, heartbeats: 0 };
    const all = [...(await startMembers(time, scenario)).values()];
    const countCoordinators = (): number =>
      all.filter(({ leadership }) => leadership.isCoordinating).length;
    await starve(time, scenario, 20);
    for (let round = 0; round < 20; round += 1) {
      await starve(time, scenario, 1);
      expect(countCoordinators()).to.equal(2);
    }
  });
});
