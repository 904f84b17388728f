import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import type { Topic } from '../../../lib/cluster/pubsub/topics.ts';
import type { TrackingState } from '../../../lib/commands/session/session.ts';
import { FakeNode } from '../../support/fake-node.ts';

const caching: TrackingState = {
  mode: 'default',
  prefixes: [],
  noLoop: false,
  redirect: 0,
  next: undefined,
};

describe('client-side caching', () => {
  /**
   * Creates a node whose mock peer records each announced subscriber count and confirms it only on
   * demand.
   */
  function nodeWithPeer() {
    const frame = new FakeNode();
    const notifications: { readonly clients: number; readonly confirmed: Deferred<void> }[] = [];
    frame.pubsub.join({
      announce: (topics: readonly Topic[]) => {
        const confirmed = new Deferred<void>();
        notifications.push({ clients: topics[0]?.localCount ?? 0, confirmed });
        return confirmed;
      },
      isReachable: () => true,
      settled: () => undefined,
      send: () => {},
    });
    const client = () => {
      frame.connect();
      return frame.clients.at(-1) ?? expect.fail('no client is connected');
    };
    return { frame, notifications, client, caches: frame.dispatcher.notifier.caches };
  }

  it('enables tracking for concurrent clients only after the peer confirms the subscription', async () => {
    const { notifications, client, caches } = nodeWithPeer();
    const replies = [caches.enable(client(), caching), caches.enable(client(), caching)];
    let count = 0;
    for (const reply of replies) void Promise.resolve(reply).then(() => (count += 1));
    await new Promise(setImmediate);
    expect([count, notifications.length]).to.deep.equal([0, 1]);
    notifications[0]?.confirmed.resolve();
    await new Promise(setImmediate);
    expect(count).to.equal(2);
  });

  it('batches the changes of a transaction into one invalidation per prefix in broadcast mode', async () => {
    const frame = new FakeNode();
    const [reader, other] = [frame.connect(), frame.connect()];
    for (const line of ['HELLO 3', 'CLIENT TRACKING ON BCAST PREFIX b: PREFIX a: NOLOOP']) {
      await frame.run(reader, line);
    }
    for (const line of ['MULTI', 'SET a:2 1', 'INCR b:1', 'INCR c:1', 'INCR a:1', 'EXEC']) {
      await frame.run(other, line);
    }
    await frame.run(reader, 'SET a:1 1');
    await frame.run(other, 'SET a:1 1');
    expect(frame.clients[0]?.messages).to.deep.equal([
      ['invalidate', ['a:1', 'a:2']],
      ['invalidate', ['b:1']],
      ['invalidate', ['a:1']],
    ]);
  });

  it('does not notify broadcast clients of keys evicted from the tracking table', async () => {
    const frame = new FakeNode();
    const [listener, reader] = [frame.connect(), frame.connect()];
    for (const line of ['HELLO 3', 'CLIENT TRACKING ON BCAST']) await frame.run(listener, line);
    await frame.run(reader, 'CONFIG SET tracking-table-max-keys 1');
    for (const line of ['HELLO 3', 'CLIENT TRACKING ON', 'GET a', 'GET b']) {
      await frame.run(reader, line);
    }
    const notifications = frame.clients.map(({ messages }) => messages);
    expect(notifications).to.deep.equal([[], [['invalidate', ['a']]]]);
  });

  it('unsubscribes from peers even if a client disconnects before the subscription is confirmed', async () => {
    const { frame, notifications, client, caches } = nodeWithPeer();
    const [first, second] = [client(), client()];
    void caches.enable(first, caching);
    first.session.disconnect();
    void caches.enable(second, caching);
    notifications[0]?.confirmed.resolve();
    await new Promise(setImmediate);
    expect(caches.isActive).to.equal(true);
    second.session.disconnect();
    await new Promise(setImmediate);
    expect(notifications.map(({ clients }) => clients)).to.deep.equal([1, 0]);
    expect(frame.pubsub.topics.has('changes')).to.equal(false);
    expect(caches.isActive).to.equal(false);
  });

  it('keeps tracking a key that a NOLOOP client wrote and read in one transaction', async () => {
    const frame = new FakeNode();
    const [reader, other] = [frame.connect(), frame.connect()];
    for (const line of ['HELLO 3', 'CLIENT TRACKING ON NOLOOP', 'MULTI', 'SET x 1', 'GET x']) {
      await frame.run(reader, line);
    }
    expect(await frame.run(reader, 'EXEC')).to.deep.equal(['+OK', '1']);
    expect(frame.clients[0]?.messages).to.deep.equal([]);
    await frame.run(other, 'SET x 2');
    expect(frame.clients[0]?.messages).to.deep.equal([['invalidate', ['x']]]);
  });

  it('drops disconnected readers of a key that never changes', async () => {
    const frame = new FakeNode();
    const read = async () => {
      const reader = frame.connect();
      await frame.run(reader, 'CLIENT TRACKING ON');
      await frame.run(reader, 'GET settings');
      return reader;
    };
    await read();
    for (let visit = 0; visit < 20; visit += 1) (await read()).disconnect();
    const { caches } = frame.dispatcher.notifier;
    expect(caches.readerCount(Buffer.from('settings'))).to.be.at.most(4);
  });

  for (const [protocol, notifications] of [
    [2, []],
    [3, [['tracking-redir-broken', 2]]],
  ] as const) {
    it(`sends tracking-redir-broken in RESP${protocol} ${notifications.length} times when the redirect target is gone`, async () => {
      const frame = new FakeNode();
      const [reader] = [frame.connect(), frame.connect()];
      await frame.run(reader, `HELLO ${protocol}`);
      await frame.run(reader, 'CLIENT TRACKING ON BCAST REDIRECT 2');
      frame.clients.pop();
      await frame.run(reader, 'SET x 1');
      expect(frame.clients[0]?.messages).to.deep.equal(notifications);
    });
  }
});
