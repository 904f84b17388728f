import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import type { PeerTransportOptions } from '../../../lib/cluster/transport/peer-transport.ts';
import {
  describeCallFailure,
  exchangeRawBytes,
  Node,
  transportContract,
} from '../../contract/transport-contract.ts';
import { createSimTransportHarness, hostOf, type SimTransportHarness } from './sim-harness.ts';

transportContract('SimNetwork', async () => createSimTransportHarness());

const minuteMs = 60_000;
const mega = 1024 * 1024;

describe('peer links under faults', () => {
  let harness: SimTransportHarness;
  let nodes: Node[];

  async function start(index: number, options: Partial<PeerTransportOptions> = {}): Promise<Node> {
    const node = new Node(harness.machine(index), { port: 100, ...options });
    nodes.push(node);
    await harness.run(node.transport.start(node.id));
    return node;
  }

  async function pair(options?: Partial<PeerTransportOptions>): Promise<readonly [Node, Node]> {
    const [a, b] = [await start(0, options), await start(1, options)];
    a.transport.dial(b.address);
    await harness.run(a.connected(b));
    return [a, b];
  }

  function cutBoth(a: number, b: number): void {
    harness.network.cut(hostOf(a), hostOf(b));
    harness.network.cut(hostOf(b), hostOf(a));
  }

  beforeEach(() => {
    harness = createSimTransportHarness();
    nodes = [];
  });
  afterEach(async () => {
    for (const { transport } of nodes) await harness.run(transport.stop());
    await harness.time.advance(10 * minuteMs);
    expect(harness.time.eventsPending, 'timers or events are still pending').to.equal(0);
  });

  it('keeps an idle link open for hours and its clock token fresh', async () => {
    const [a, b] = await pair();
    let lost = 0;
    a.transport.onDisconnected(() => {
      lost += 1;
    });
    const ages: number[] = [];
    b.transport.handle(2, ({ ageMs }) => {
      ages.push(ageMs);
      return Buffer.alloc(0);
    });
    for (let hour = 0; hour < 3; hour += 1) {
      await harness.time.advance(60 * minuteMs);
      await harness.run(a.request(b, '', 2));
    }
    expect(lost).to.equal(0);
    expect(Math.max(...ages)).to.be.below(4000);
  });

  for (const [what, directions] of [
    ['both ways', [0, 1]],
    ['towards the peer', [0]],
    ['from the peer', [1]],
  ] as const) {
    it(`closes a link within 6 s when it is cut ${what}, then reconnects`, async () => {
      const [a, b] = await pair();
      for (const direction of directions) {
        harness.network.cut(hostOf(direction), hostOf(1 - direction));
      }
      const call = a.failure(b, 1, 30_000);
      await harness.time.advance(4000);
      expect(a.transport.isConnected(b.peerId)).to.equal(true);
      await harness.time.advance(2000);
      expect(a.transport.isConnected(b.peerId)).to.equal(false);
      expect(await harness.run(call)).to.equal('lost');
      await harness.time.advance(5 * minuteMs);
      harness.network.healAll();
      await harness.time.advance(5000);
      expect(a.transport.isConnected(b.peerId)).to.equal(true);
      expect(await harness.run(a.request(b, 'again'))).to.equal('again');
    });
  }

  it('renews the clock token of an idle link before a timed request, in call order', async () => {
    const [a, b] = await pair();
    const received: (readonly [string, number, number])[] = [];
    for (const kind of [peerKinds.forward, peerKinds.read])
      b.transport.handle(kind, ({ body, ageMs, delayedMs = 0 }) => {
        received.push([`${body}`, ageMs, delayedMs]);
        return body;
      });
    await harness.time.advance(1500);
    const calls = [a.request(b, 'first', peerKinds.forward), a.request(b, 'next', peerKinds.read)];
    await harness.run(Promise.all(calls));
    expect(received.map(([text]) => text)).to.deep.equal(['first', 'next']);
    expect(Math.max(...received.flatMap(([, ...ms]) => ms))).to.be.below(100);
  });

  it('reports the whole delay of a timed request that waited for a stalled peer', async () => {
    const [a, b] = await pair();
    b.transport.handle(peerKinds.forward, ({ delayedMs }) => Buffer.from(`${delayedMs}`));
    await harness.time.advance(1000);
    harness.network.pause(hostOf(1));
    const call = a.request(b, '', peerKinds.forward);
    await harness.time.advance(700);
    harness.network.resume(hostOf(1));
    expect(Number(await harness.run(call))).to.be.within(700, 800);
  });

  it('never sends a timed request that has failed while waiting for a clock token', async () => {
    const [a, b] = await pair();
    let handled = 0;
    b.transport.handle(peerKinds.forward, () => Buffer.of(++handled));
    await harness.time.advance(1000);
    harness.network.pause(hostOf(1));
    expect(await harness.run(a.failure(b, peerKinds.forward, 500))).to.equal('unreachable');
    harness.network.resume(hostOf(1));
    expect(await harness.run(a.request(b, 'later'))).to.equal('later');
    expect(handled).to.equal(0);
  });

  it('keeps a silent link open for the configured silence timeout', async () => {
    const [a, b] = await pair({ silenceMs: 20_000 });
    cutBoth(0, 1);
    void a.failure(b, 1);
    await harness.time.advance(19_000);
    expect(a.transport.isConnected(b.peerId)).to.equal(true);
    await harness.time.advance(2000);
    expect(a.transport.isConnected(b.peerId)).to.equal(false);
  });

  it('redials a broken link immediately and queues calls meanwhile', async () => {
    const [a, b] = await pair();
    const events: string[] = [];
    a.transport.onDisconnected(() => events.push('lost'));
    a.transport.onConnected(() => events.push('back'));
    a.transport.onUnreachable(() => events.push('unreachable'));
    await harness.time.advance(1000);
    const inFlight = a.failure(b, 1);
    harness.network.reset(hostOf(0), hostOf(1));
    expect(await harness.run(inFlight)).to.equal('lost');
    expect(await harness.run(a.request(b, 'at once'))).to.equal('at once');
    expect(events).to.deep.equal(['lost', 'back']);
  });

  it('includes the wait for a reconnect in the age of a request', async () => {
    const [a, b] = await pair();
    let sentAtMs = Number.POSITIVE_INFINITY;
    b.transport.handle(2, ({ ageMs }) => {
      sentAtMs = harness.time.nowMs - ageMs;
      return Buffer.alloc(0);
    });
    await harness.time.advance(1000);
    const inFlight = a.failure(b, 1);
    harness.network.reset(hostOf(0), hostOf(1));
    await harness.run(inFlight);
    const calledAtMs = harness.time.nowMs;
    await harness.run(a.request(b, '', 2));
    expect(sentAtMs).to.be.at.most(calledAtMs);
  });

  it('promptly fails queued calls as unreachable when the peer process has exited', async () => {
    const [a, b] = await pair();
    let isUnreachable = false;
    a.transport.onUnreachable(() => {
      isUnreachable = true;
    });
    await harness.time.advance(1000);
    harness.network.crash(hostOf(1));
    await harness.run(a.disconnected(b));
    const failure = a.failure(b, 1);
    await harness.time.advance(20);
    expect([isUnreachable, await harness.run(failure)]).to.deep.equal([true, 'unreachable']);
  });

  it('runs all beforeFlush callbacks, including any added during the flush', async () => {
    const [a, b] = await pair();
    const ran: string[] = [];
    a.transport.beforeFlush(() => {
      ran.push('first');
      a.transport.beforeFlush(() => ran.push('added'));
    });
    // Stop well before the next ping, which would also trigger a flush.
    await harness.time.advance(1);
    expect(ran).to.deep.equal(['first', 'added']);
    expect(await harness.run(a.request(b, 'still here'))).to.equal('still here');
  });

  it('sends the messages that follow an early flush with those of the next tick', async () => {
    const [a, b] = await pair();
    await harness.run(a.request(b, 'connected'));
    const framesBefore = a.transport.sent.frames;
    const replies = [a.request(b, 'early')];
    a.transport.flush();
    replies.push(a.request(b, 'late'));
    harness.time.timers().soon(() => replies.push(a.request(b, 'next')));
    await harness.time.advance(0);
    expect(a.transport.sent.frames - framesBefore).to.equal(2);
    expect(await harness.run(Promise.all(replies))).to.deep.equal(['early', 'late', 'next']);
  });

  it('closes a link that is cut while no request is in flight', async () => {
    const [a, b] = await pair();
    await harness.time.advance(minuteMs);
    cutBoth(0, 1);
    await harness.time.advance(8000);
    expect(a.transport.isConnected(b.peerId)).to.equal(false);
  });

  it('closes an inbound link a minute after the last traffic from the peer', async () => {
    const [a] = await pair();
    expect(harness.network.socketsCount('n1')).to.equal(1);
    cutBoth(0, 1);
    await harness.run(a.transport.stop());
    await harness.time.advance(59_000);
    expect(harness.network.socketsCount('n1')).to.equal(1);
    await harness.time.advance(3000);
    expect(harness.network.socketsCount('n1')).to.equal(0);
  });

  it('keeps links open across a long local process pause', async () => {
    const [a, b] = await pair();
    let [lost, skippedMs] = [0, 0];
    const c = new Node(
      harness.machine(2),
      { port: 100 },
      {
        ...harness.machine(2).system,
        clock: {
          wallMs: () => 0,
          monotonicMs: () => harness.time.nowMs + skippedMs,
          cpuMs: () => 0,
        },
      },
    );
    nodes.push(c);
    await harness.run(c.transport.start(c.id));
    c.transport.dial(b.address);
    c.transport.onDisconnected(() => {
      lost += 1;
    });
    await harness.run(c.connected(b));
    skippedMs = 30_000;
    await harness.time.advance(1000);
    expect(await harness.run(c.request(b, 'as before'))).to.equal('as before');
    expect(lost).to.equal(0);
    expect(a.transport.isConnected(b.peerId)).to.equal(true);
  });

  it('measures the age of a delayed request and rejects it after a minute', async () => {
    const [a, b] = await pair();
    const ages: number[] = [];
    b.transport.handle(2, ({ ageMs }) => {
      ages.push(ageMs);
      return Buffer.alloc(0);
    });
    harness.network.pause('n1');
    const first = a.request(b, '', 2);
    await harness.time.advance(3000);
    harness.network.resume('n1');
    await harness.run(first);
    expect(ages).to.have.length(1);
    expect(ages[0]).to.be.within(2999, 6000);
    harness.network.pause('n1');
    const second = a.failure(b, 2, 300_000);
    await harness.time.advance(61_000);
    expect(await harness.run(second)).to.equal('lost');
    harness.network.resume('n1');
    await harness.time.advance(10_000);
    expect(ages).to.have.length(1);
    expect(await harness.run(a.request(b, 'well again'))).to.equal('well again');
  });

  /** Starts a request of 8 MB that takes more than ten seconds to arrive. */
  async function startSlowRequest() {
    const slow = { isOn: false, freeAtMs: 0 };
    harness = createSimTransportHarness(1, {
      delayMs: (): number => {
        if (!slow.isOn) return 0.2;
        slow.freeAtMs = Math.max(slow.freeAtMs, harness.time.nowMs) + 100;
        return slow.freeAtMs - harness.time.nowMs;
      },
    });
    const [a, b] = await pair();
    slow.isOn = true;
    const call = a.transport.call(b.peerId, 1, Buffer.alloc(8 * mega, 3), 10 * minuteMs);
    await harness.time.advance(1);
    slow.isOn = false;
    return { a, b, call };
  }

  it('keeps a link open while a large request takes longer than the silence timeout', async () => {
    const { a, call } = await startSlowRequest();
    let lost = 0;
    a.transport.onDisconnected(() => {
      lost += 1;
    });
    const startedAtMs = harness.time.nowMs;
    expect((await harness.run(call)).length).to.equal(8 * mega);
    expect(harness.time.nowMs - startedAtMs).to.be.above(10_000);
    expect(lost).to.equal(0);
  });

  it('excuses the receiver of a large request only while its bytes keep arriving', async () => {
    const { a, b, call } = await startSlowRequest();
    const isExcused = () => a.transport.busy.isBusy(b.peerId, a.machine.system.clock.monotonicMs());
    for (let step = 0; step < 10; step += 1) {
      await harness.time.advance(300);
      expect(isExcused(), `step ${step}`).to.equal(true);
    }
    harness.network.pause(hostOf(1));
    await harness.time.advance(1000);
    expect(isExcused()).to.equal(false);
    harness.network.resume(hostOf(1));
    expect((await harness.run(call)).length).to.equal(8 * mega);
  });

  it('fails in-flight calls immediately when a peer crashes, and reconnects on restart', async () => {
    const [a, b] = await pair();
    b.transport.handle(2, () => new Deferred<Buffer>());
    const call = a.failure(b, 2, 30_000);
    await harness.time.advance(100);
    const crashedAtMs = harness.time.nowMs;
    harness.network.crash('n1');
    expect(await harness.run(call)).to.equal('lost');
    expect(harness.time.nowMs - crashedAtMs).to.be.below(100);
    await harness.run(b.transport.stop());
    await harness.time.advance(minuteMs);
    const next = await start(1);
    await harness.time.advance(3000);
    expect(await harness.run(a.request(next, 'back'))).to.equal('back');
  });

  it('skips the reconnect backoff when a peer is known to be back', async () => {
    const [a, b] = await pair();
    harness.network.crash('n1');
    await harness.run(b.transport.stop());
    await harness.time.advance(minuteMs);
    const next = new Node(harness.machine(1), { port: 100 });
    nodes.push(next);
    await harness.run(next.transport.start(b.id));
    a.transport.redial(b.peerId);
    await harness.time.advance(20);
    expect(a.transport.isConnected(b.peerId)).to.equal(true);
  });

  it('keeps the newer of two links to one peer and falls back to the other address', async () => {
    const [a, b] = await pair();
    const events: string[] = [];
    a.transport.onConnected((_, { host }) => events.push(`+${host}`));
    a.transport.onDisconnected(() => events.push('-'));
    b.transport.handle(2, () => new Deferred<Buffer>());
    const call = a.failure(b, 2, minuteMs);
    harness.network.alias('other-name', 'n1');
    a.transport.dial({ host: 'other-name', port: 100 });
    expect(await harness.run(call)).to.equal('lost');
    await harness.time.advance(10 * minuteMs);
    expect(events).to.deep.equal(['-', '+other-name']);
    expect(await harness.run(a.request(b, 'over one of them'))).to.equal('over one of them');
    a.transport.stopDialling({ host: 'other-name', port: 100 });
    await harness.time.advance(1000);
    expect(events).to.deep.equal(['-', '+other-name', '-', '+n1']);
    expect(await harness.run(a.request(b, 'over the other'))).to.equal('over the other');
  });

  it('requires a secret between machines and logs the rejection on both sides', async () => {
    harness = createSimTransportHarness(1, { loopback: false });
    const [a, b] = [await start(0, { secret: '' }), await start(1, { secret: '' })];
    a.transport.dial(b.address);
    const received = await harness.run(exchangeRawBytes(harness.machine(2), b.address, []));
    expect(received.toString('latin1')).to.equal('RDYN\x02\x04');
    await harness.time.advance(5000);
    expect(a.transport.isConnected(b.peerId)).to.equal(false);
    expect(a.log.warnings).to.have.length(1);
    expect(a.log.warnings[0]).to.match(/without peer-secret only nodes of the same machine/);
    expect(b.log.warnings.length).to.equal(2, 'one for each host');
    const c = await start(2);
    const d = await start(3);
    c.transport.dial(d.address);
    await harness.run(c.connected(d));
  });

  it('fails calls as overloaded once 64 MB are waiting besides the largest message', async () => {
    const [a, b] = await pair();
    harness.network.pause('n1');
    const body = Buffer.alloc(8 * mega);
    const calls: Promise<string>[] = [];
    for (let count = 0; count < 12; count += 1) {
      calls.push(describeCallFailure(a.transport.call(b.peerId, 1, body, 2000)));
      await harness.time.advance(1);
    }
    const ends = await harness.run(Promise.all(calls));
    expect(ends.filter((end) => end === 'overloaded')).to.have.length(2);
    expect(ends.filter((end) => end === 'timeout')).to.have.length(10);
    harness.network.resume('n1');
    await harness.time.advance(1000);
    expect(await harness.run(a.request(b, 'free again'))).to.equal('free again');
  });

  it('accepts real peers despite a flood of idle unauthenticated connections', async () => {
    const b = await start(1);
    let ended = 0;
    for (let count = 0; count < 3000; count += 1) {
      exchangeRawBytes(harness.machine(2), b.address, []).listen(
        () => {
          ended += 1;
        },
        () => undefined,
      );
    }
    await harness.time.advance(100);
    expect(ended).to.be.at.least(3000 - 1024);
    const a = await start(0);
    a.transport.dial(b.address);
    await harness.time.advance(100);
    expect(await harness.run(a.request(b, 'through'))).to.equal('through');
    await harness.time.advance(5000);
    expect(b.log.warnings).to.have.length(1);
  });

  it('logs repeated invalid connections from one host once every ten minutes', async () => {
    const b = await start(1);
    for (let minute = 0; minute < 25; minute += 1) {
      await harness.run(
        exchangeRawBytes(harness.machine(2), b.address, [Buffer.from('GET / HTTP/1.1\r\n')]),
      );
      await harness.time.advance(minuteMs);
    }
    expect(b.log.warnings).to.have.length(3);
  });

  it('settles every call exactly once and restores all links after random network faults', async () => {
    for (let seed = 1; seed <= 40; seed += 1) {
      harness = createSimTransportHarness(seed);
      const random = harness.time.stream('spec');
      const ring = [await start(0), await start(1), await start(2)];
      const handled = new Set<string>();
      for (const node of ring) {
        node.transport.handle(2, ({ body }) => {
          const text = body.toString('latin1', 0, 20);
          expect(handled.has(text), `${text} is handled twice`).to.equal(false);
          handled.add(text);
          return Buffer.from(body);
        });
        for (const other of ring) node.transport.dial(other.address);
      }
      let ended = 0;
      const end = (call: Deferred<Buffer>, body: Buffer): void =>
        call.listen(
          (reply) => {
            expect(reply.equals(body)).to.equal(true);
            ended += 1;
          },
          () => {
            ended += 1;
          },
        );
      for (let step = 0; step < 300; step += 1) {
        const [near, far] = [ring[random.below(3)], ring[random.below(3)]];
        if (near === undefined || far === undefined) continue;
        const body = Buffer.alloc(random.below(10) === 0 ? 200_000 : 30, step);
        body.write(`${step}`.padEnd(20), 'latin1');
        end(near.transport.call(far.peerId, 2, body, 1 + random.below(3000)), body);
        const [a, b] = [hostOf(random.below(3)), hostOf(random.below(3))];
        const faults = [
          () => harness.network.cut(a, b),
          () => harness.network.heal(a, b),
          () => harness.network.reset(a, b),
          () => harness.network.pause(a),
          () => harness.network.resume(a),
        ];
        if (random.below(8) === 0) faults[random.below(faults.length)]?.();
        if (random.below(2) === 0) await harness.time.advance(random.below(400));
      }
      harness.network.healAll();
      for (const host of [0, 1, 2].map(hostOf)) harness.network.resume(host);
      await harness.time.advance(20_000);
      expect(ended).to.equal(300);
      for (const near of ring) {
        for (const far of ring) {
          if (near !== far) expect(await harness.run(near.request(far, 'well'))).to.equal('well');
        }
      }
      for (const { transport } of ring) await harness.run(transport.stop());
    }
  });

  it('times out calls within 10 ms of their deadlines, in any order', async () => {
    const [a, b] = await pair();
    b.transport.handle(2, () => new Deferred<Buffer>());
    const lateMs: number[] = [];
    const waits: PromiseLike<unknown>[] = [];
    for (const timeoutMs of [500, 20, 100, 333, 50, 1, 100, 5000]) {
      const dueAtMs = harness.time.nowMs + timeoutMs;
      const ended = a.failure(b, 2, timeoutMs).then((end) => {
        expect(end).to.equal('timeout');
        lateMs.push(harness.time.nowMs - dueAtMs);
      });
      waits.push(ended);
    }
    await harness.run(Promise.all(waits));
    expect(Math.min(...lateMs)).to.be.at.least(0);
    expect(Math.max(...lateMs)).to.be.at.most(10);
  });
});
