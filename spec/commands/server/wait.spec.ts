import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { Deferred, isPromise } from '../../../lib/base/maybe-promise.ts';
import { maxWrittenKeys } from '../../../lib/commands/session/written-keys.ts';
import { FakeNode } from '../../support/fake-node.ts';

describe('WAIT', () => {
  it('returns N - 1 when the connection has written nothing', async () => {
    for (const n of [1, 3]) {
      const frame = new FakeNode({ n });
      expect(await frame.run(frame.connect(), 'wait 0 0')).to.equal(n - 1);
      expect(await frame.run(frame.connect(), `wait ${n - 1} 1000`)).to.equal(n - 1);
      expect(frame.time.pendingTimers).to.equal(0);
    }
  });

  it('returns the lowest replica count among the keys that the connection wrote', async () => {
    const frame = new FakeNode({ n: 3 });
    const [session, other] = [frame.connect(), frame.connect()];
    for (const [key, count] of Object.entries({ a: 3, b: 2, c: 1 })) {
      frame.coordinator.held.set(key, count);
      await frame.run(key === 'c' ? other : session, `SET ${key} v`);
    }
    expect(await frame.run(session, 'wait 1 0')).to.equal(1);
    expect(await frame.run(other, 'wait 0 0')).to.equal(0);
    await frame.run(session, 'GET c');
    expect(await frame.run(session, 'wait 0 0')).to.equal(1);
  });

  for (const [reason, expected] of [
    ['TIMEOUT', 0],
    ['ERROR', '-UNBLOCKED client unblocked via CLIENT UNBLOCK'],
  ] as const) {
    it(`shows as blocked in CLIENT LIST and is interrupted by CLIENT UNBLOCK ${reason}`, async () => {
      const frame = new FakeNode();
      const [waiting, other] = [frame.connect(), frame.connect()];
      const reply = frame.run(waiting, 'wait 1 1000');
      expect(await frame.run(other, `client list id ${waiting.id}`)).to.match(/ flags=b /);
      expect(await frame.run(other, `client unblock ${waiting.id} ${reason}`)).to.equal(1);
      expect(await reply).to.equal(expected);
      expect(await frame.run(other, `client unblock ${waiting.id}`)).to.equal(0);
      expect(frame.time.pendingTimers).to.equal(0);
    });
  }

  const writes = [
    'INCR k',
    'DEL k',
    'MSET x 1 k 2',
    'SET k v',
    'SET k v NX',
    'DYN.PUT k  v',
    'MSETNX k v',
    'COPY x k',
    'RENAME x k',
  ];
  for (const line of writes) {
    for (const mode of ['plain', 'tracked', 'batched', 'at a peer']) {
      it(`tracks the replication of '${line}' (${mode})`, async () => {
        const frame = new FakeNode({ n: 3 });
        const session = frame.connect();
        await frame.run(frame.connect(), 'SET x v');
        frame.coordinator.held.set('k', 1);
        if (mode === 'tracked') frame.runSync(session, 'dyn.context track on');
        if (mode === 'at a peer') {
          for (const key of ['k', 'x']) frame.coordinator.coordinators.set(key, 'n2');
          const peer = new FakeNode({ n: 3, coordinator: frame.coordinator });
          frame.delegate = (_, body) => peer.dispatcher.runForwarded(body);
        }
        const batched = mode === 'batched' || mode === 'at a peer';
        for (const step of batched ? ['multi', line, 'exec'] : [line]) {
          expect(await frame.run(session, step)).to.not.match(/^-/);
        }
        expect(await frame.run(session, 'wait 0 0')).to.equal(0);
      });
    }
  }

  it('polls until enough replicas hold the write, and then stops tracking it', async () => {
    const frame = new FakeNode({ n: 3 });
    const session = frame.connect();
    await frame.run(session, 'SET k v');
    frame.coordinator.held.set('k', 2);
    const reply = frame.start(session, 'wait 2 0');
    await new Promise(setImmediate);
    await frame.time.advance(1000);
    expect(frame.time.pendingTimers).to.equal(1);
    frame.coordinator.held.set('k', 3);
    await frame.time.advance(200);
    expect(await reply).to.equal(2);
    expect(frame.time.pendingTimers).to.equal(0);
    // The write reached all replicas, so they are not polled again until the key is rewritten.
    frame.coordinator.held.set('k', 1);
    expect(await frame.run(session, 'wait 0 0')).to.equal(2);
    await frame.run(session, 'SET k w');
    expect(await frame.run(session, 'wait 0 0')).to.equal(0);
  });

  it('backs off to one poll per second while an owner is down', async () => {
    const frame = new FakeNode({ n: 3 });
    const session = frame.connect();
    await frame.run(session, 'SET k v');
    frame.coordinator.held.set('k', 2);
    let polls = 0;
    frame.coordinator.lag = () => {
      polls += 1;
      return Promise.resolve();
    };
    const reply = frame.start(session, 'wait 2 60000');
    await new Promise(setImmediate);
    await frame.time.advance(30_000);
    polls = 0;
    await frame.time.advance(30_000);
    expect(await reply).to.equal(1);
    expect(polls).to.be.within(29, 31);
  });

  it('returns the known replica count on timeout, even if a poll is still pending', async () => {
    const frame = new FakeNode({ n: 3 });
    const session = frame.connect();
    await frame.run(session, 'SET k v');
    const never = new Deferred<void>();
    frame.coordinator.lag = () => never;
    const reply = frame.start(session, 'wait 1 100');
    await frame.time.advance(100);
    expect(await reply).to.equal(0);
    expect(frame.time.pendingTimers).to.equal(0);
  });

  it('counts only one copy when the other owners are unreachable', async () => {
    const frame = new FakeNode({ n: 3 });
    const session = frame.connect();
    await frame.run(session, 'SET k v');
    frame.coordinator.keyErrors.set(
      'k',
      new RedisError('CLUSTERDOWN need 2 replicas, 1 reachable'),
    );
    expect(await frame.run(session, 'wait 0 0')).to.equal(0);
  });

  it('tracks writes by slot once the key limit is exceeded, until they are fully replicated', async () => {
    const frame = new FakeNode({ n: 3 });
    const session = frame.connect();
    const runWait = async (): Promise<unknown> => {
      const reply = frame.start(session, 'wait 2 100');
      await new Promise(setImmediate);
      await frame.time.advance(100);
      return reply;
    };
    for (let at = 0; at <= maxWrittenKeys; at += 1) await frame.run(session, `SET k${at} v`);
    frame.coordinator.held.set(`k${maxWrittenKeys}`, 2);
    expect(await runWait()).to.equal(1);
    // The slot was confirmed on all members, but before this write.
    await frame.run(session, 'SET late v');
    frame.coordinator.held.clear();
    frame.coordinator.held.set('late', 2);
    expect(await runWait()).to.equal(1);
    frame.coordinator.held.clear();
    expect(await runWait()).to.equal(2);
    frame.coordinator.held.set('of another client', 2);
    await frame.run(session, 'SET next v');
    expect(await runWait()).to.equal(2);
  });

  it('polls individual keys of a large write set only if the slot check is inconclusive', async () => {
    const frame = new FakeNode({ n: 3 });
    const session = frame.connect();
    for (let at = 0; at < 500; at += 1) await frame.run(session, `SET k${at} v`);
    frame.coordinator.held.set('k7', 1);
    let polls = 0;
    frame.coordinator.lag = () => {
      polls += 1;
      return Promise.resolve();
    };
    expect(await frame.run(session, 'wait 3 0')).to.equal(0);
    expect(polls).to.equal(1);
  });

  it('does not track keys individually when their total size exceeds the limit', async () => {
    const frame = new FakeNode({ n: 3 });
    const session = frame.connect();
    await frame.run(session, `SET ${'k'.repeat(300_000)} v`);
    expect(await frame.run(session, 'wait 0 0')).to.equal(1);
  });

  it('stops waiting when the client disconnects', async () => {
    const frame = new FakeNode({ n: 3 });
    const session = frame.connect();
    await frame.run(session, 'SET k v');
    frame.coordinator.held.set('k', 1);
    const reply = frame.start(session, 'wait 2 0');
    await new Promise(setImmediate);
    await frame.time.advance(100);
    session.disconnect();
    await frame.time.advance(100);
    expect(await reply).to.equal(0);
    expect(frame.time.pendingTimers).to.equal(0);
  });

  it('does not wait indefinitely for a client that has half-closed its connection', async () => {
    const frame = new FakeNode({ n: 3 });
    const session = frame.connect();
    await frame.run(session, 'SET k v');
    frame.coordinator.held.set('k', 1);
    session.mayBlock = false;
    const reply = frame.start(session, 'wait 2 50');
    await new Promise(setImmediate);
    await frame.time.advance(100);
    expect(await reply).to.equal(0);
    void frame.start(session, 'wait 2 0');
    await new Promise(setImmediate);
    expect([session.closing, frame.time.pendingTimers]).to.deep.equal([true, 0]);
  });

  it('waits out the timeout when more replicas are requested than exist, unless it is 0', async () => {
    const frame = new FakeNode();
    const session = frame.connect();
    expect(await frame.run(session, 'wait 1 0')).to.equal(0);
    const reply = frame.start(session, 'wait 1 500');
    expect(isPromise(reply)).to.equal(true);
    await new Promise(setImmediate);
    expect(frame.time.pendingTimers).to.equal(1);
    await frame.time.advance(500);
    expect(await reply).to.equal(0);
    expect(frame.time.pendingTimers).to.equal(0);
  });

  it('does not block inside EXEC', async () => {
    const frame = new FakeNode();
    const session = frame.connect();
    frame.runSync(session, 'multi');
    frame.runSync(session, 'wait 1 100000');
    expect(await frame.run(session, 'exec')).to.deep.equal([0]);
  });

  const errorCases = [
    ['wait x 0', '-ERR value is not an integer or out of range'],
    ['wait 1 x', '-ERR timeout is not an integer or out of range'],
    ['wait 1 -1', '-ERR timeout is negative'],
  ] as const;
  for (const [line, text] of errorCases) {
    it(`rejects '${line}'`, async () => {
      const frame = new FakeNode();
      expect(await frame.run(frame.connect(), line)).to.equal(text);
    });
  }
});
