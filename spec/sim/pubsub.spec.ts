/** Pub/sub across real nodes on a simulated network. */
import { expect } from 'chai';
import type { Session } from '../../lib/commands/session/session.ts';
import { SimRing } from './sim-ring.ts';

interface Subscriber {
  readonly node: number;
  readonly session: Session;
}

function textsFor(ring: SimRing, { node, session }: Subscriber): string[] {
  return ring
    .at(node)
    .messagesTo(session)
    .map((message) => String((message as unknown[]).at(-1)));
}

async function subscribe(ring: SimRing, node: number, ...words: string[]): Promise<Subscriber> {
  const session = ring.session(node);
  await ring.time.run(ring.begin(node, session, ...words));
  return { node, session };
}

function range(from: number, to: number): string[] {
  return Array.from({ length: to - from }, (_, at) => String(from + at));
}

describe('pub/sub in a ring', () => {
  it('delivers each message once and in order to confirmed subscribers on every node', async () => {
    const ring = await new SimRing(1, { nodes: 3 }).bootstrap();
    const subscribers: Subscriber[] = [];
    for (const node of [0, 1, 2]) {
      subscribers.push(await subscribe(ring, node, 'SUBSCRIBE', 'news'));
      expect(await ring.run((node + 1) % 3, 'PUBLISH', 'news', 'first')).to.equal(node + 1);
      // Wait, because an in-flight message could also reach the next subscriber.
      await ring.time.advance(100);
    }
    subscribers.push(await subscribe(ring, 1, 'PSUBSCRIBE', 'n*'));
    for (const publisher of [0, 1, 2]) {
      const session = ring.session(publisher);
      const counts = range(0, 50).map((text) =>
        ring.begin(publisher, session, 'PUBLISH', 'news', `${publisher}:${text}`),
      );
      expect(await ring.time.run(Promise.all(counts))).to.deep.equal(Array(50).fill(4));
    }
    await ring.time.advance(100);
    for (const [at, subscriber] of subscribers.entries()) {
      const texts = textsFor(ring, subscriber);
      expect(texts.filter((text) => text === 'first')).to.have.lengthOf(Math.max(0, 3 - at));
      for (const publisher of [0, 1, 2]) {
        const own = texts.filter((text) => text.startsWith(`${publisher}:`));
        expect(own).to.deep.equal(range(0, 50).map((text) => `${publisher}:${text}`));
      }
    }
  });

  it('delivers a message published on the same node before the subscription is confirmed', async () => {
    const ring = await new SimRing(1, { nodes: 3 }).bootstrap();
    const session = ring.session(0);
    const confirmed = ring.begin(0, session, 'SUBSCRIBE', 'news');
    expect(ring.at(0).messagesTo(session)).to.deep.equal([]);
    expect(await ring.run(0, 'PUBSUB', 'NUMSUB', 'news')).to.deep.equal(['news', 1]);
    expect(await ring.run(0, 'PUBLISH', 'news', 'at once')).to.equal(1);
    await ring.time.run(confirmed);
    expect(textsFor(ring, { node: 0, session })).to.deep.equal(['at once']);
  });

  it('counts subscribers across the ring and drops those that disconnect', async () => {
    const ring = await new SimRing(2, { nodes: 3 }).bootstrap();
    const { session } = await subscribe(ring, 0, 'SUBSCRIBE', 'a', 'b');
    await subscribe(ring, 1, 'SUBSCRIBE', 'a');
    await subscribe(ring, 1, 'PSUBSCRIBE', '*');
    expect(await ring.run(2, 'PUBSUB', 'NUMSUB', 'a', 'b', 'c')).to.deep.equal([
      ...['a', 2, 'b', 1, 'c', 0],
    ]);
    expect(await ring.run(2, 'PUBSUB', 'CHANNELS')).to.have.members(['a', 'b']);
    expect(await ring.run(2, 'PUBSUB', 'NUMPAT')).to.equal(1);
    session.disconnect();
    await ring.time.advance(100);
    expect(await ring.run(2, 'PUBSUB', 'CHANNELS')).to.deep.equal(['a']);
    expect(await ring.run(2, 'PUBLISH', 'b', 'x')).to.equal(1);
  });

  it('drops the channels of a member that crashed and was removed', async () => {
    const ring = await new SimRing(5, { nodes: 4, directives: { partitions: '16' } }).bootstrap();
    await subscribe(ring, 1, 'SUBSCRIBE', 'both');
    await subscribe(ring, 3, 'SUBSCRIBE', 'both', 'its own');
    const channels = () => [...ring.at(0).pubsub.topics.all()].map(({ name }) => String(name));
    expect(channels()).to.include.members(['both', 'its own']);
    ring.crash(3, 'process');
    ring.leave(3);
    const removes = async () => (await ring.run(0, 'DYN.RING', 'REMOVE', 'n4')) === '+OK';
    await ring.until(removes, 30_000, 'the member is removed');
    await ring.until(
      () => !channels().includes('its own'),
      30_000,
      "the member's channel is dropped",
    );
    expect(await ring.run(0, 'PUBLISH', 'both', 'x')).to.equal(1);
  });

  it('confirms a repeated subscription without counting it twice', async () => {
    const ring = await new SimRing(8, { nodes: 3 }).bootstrap();
    const { session } = await subscribe(ring, 0, 'SUBSCRIBE', 'news');
    for (const again of ['SUBSCRIBE', 'SSUBSCRIBE', 'SSUBSCRIBE']) {
      await ring.time.run(ring.begin(0, session, again, 'news'));
    }
    expect(await ring.run(1, 'PUBSUB', 'NUMSUB', 'news')).to.deep.equal(['news', 1]);
  });

  it('subscribes while a node is down, and delivers from that node a second after it returns', async () => {
    const ring = await new SimRing(3, { nodes: 3 }).bootstrap();
    const listener = await subscribe(ring, 0, 'SUBSCRIBE', 'news');
    ring.crash(2, 'process');
    await ring.time.advance(1000);
    const other = await subscribe(ring, 0, 'SUBSCRIBE', 'other');
    await ring.time.run(ring.start(2));
    await ring.time.advance(1000);
    expect(await ring.run(2, 'PUBLISH', 'news', 'back')).to.equal(1);
    expect(await ring.run(2, 'PUBLISH', 'other', 'back')).to.equal(1);
    await ring.time.advance(100);
    expect([listener, other].map((one) => textsFor(ring, one))).to.deep.equal([['back'], ['back']]);
  });

  it('delivers every message that scripts publish on a newly joined node', async () => {
    for (const seed of [1, 2, 3]) {
      const options = { nodes: 3, machines: 4, directives: { partitions: '16' } };
      const ring = await new SimRing(seed, options).bootstrap();
      const subscriber = await subscribe(ring, 2, 'SUBSCRIBE', 'news');
      const script = "return redis.call('PUBLISH', 'news', KEYS[1])";
      const joined = ring.join(3, ring.present);
      const keys = range(0, 600);
      for (const key of keys) {
        void ring.begin(0, ring.session(0), 'EVAL', script, 1, key);
        await ring.time.advance(3);
      }
      await ring.time.run(joined);
      await ring.time.advance(500);
      expect(textsFor(ring, subscriber), `seed ${seed}`).to.have.members(keys);
    }
  });

  it('neither duplicates nor reorders messages while links break', async () => {
    const ring = await new SimRing(4, { nodes: 3 }).bootstrap();
    const subscribers = [0, 1, 2].map((node) => subscribe(ring, node, 'SUBSCRIBE', 'news'));
    const listeners = await Promise.all(subscribers);
    const publishers = [0, 1, 2].map((node) => ring.session(node));
    for (let round = 0; round < 100; round += 1) {
      if (round % 7 === 0) ring.reset(round % 3, (round + 1) % 3);
      if (round % 20 === 10) ring.cut(0, 1);
      if (round % 20 === 15) ring.heal(0, 1);
      for (const [node, session] of publishers.entries()) {
        ring.begin(node, session, 'PUBLISH', 'news', `${node}:${round}`);
      }
      await ring.time.advance(20);
    }
    await ring.time.advance(10_000);
    for (const [node, session] of publishers.entries()) {
      ring.begin(node, session, 'PUBLISH', 'news', `${node}:100`);
    }
    await ring.time.advance(100);
    for (const listener of listeners) {
      for (const node of [0, 1, 2]) {
        const rounds = textsFor(ring, listener)
          .filter((text) => text.startsWith(`${node}:`))
          .map((text) => Number(text.slice(2)));
        expect(rounds).to.deep.equal([...new Set(rounds)].sort((a, b) => a - b));
        expect(rounds.at(-1)).to.equal(100);
        if (node === listener.node) expect(rounds).to.have.lengthOf(101);
      }
    }
  });

  it('delivers each keyspace event, including expiry, once to subscribers on every node', async () => {
    const ring = await new SimRing(5, { nodes: 3 }).bootstrap();
    // Configure only one node, as an application that sets this itself would.
    await ring.run(1, 'CONFIG', 'SET', 'notify-keyspace-events', 'E$gx');
    await ring.time.advance(50);
    const listeners: Subscriber[] = [];
    for (const node of [0, 1, 2]) {
      listeners.push(await subscribe(ring, node, 'PSUBSCRIBE', '__keyevent@0__:*'));
    }
    const keys = range(0, 12).map((text) => `key${text}`);
    for (const [at, key] of keys.entries()) {
      expect(await ring.run(at % 3, 'SET', key, 'v', 'PX', 500)).to.equal('+OK');
      expect(await ring.run((at + 1) % 3, 'APPEND', key, 'w')).to.equal(2);
    }
    await ring.time.advance(2000);
    for (const listener of listeners) {
      const messages = ring.at(listener.node).messagesTo(listener.session) as string[][];
      const received = messages.map(([, , channel = '', key]) => `${channel.split(':')[1]} ${key}`);
      const events = ['set', 'expire', 'append', 'expired'];
      const expected = keys.flatMap((key) => events.map((event) => `${event} ${key}`));
      expect(received.sort()).to.deep.equal(expected.sort());
    }
  });

  it('sends invalidations to tracking clients for writes through any node', async () => {
    const ring = await new SimRing(6, { nodes: 3 }).bootstrap();
    const session = ring.session(0);
    const reader = { node: 0, session };
    const send = (...words: string[]) => ring.time.run(ring.begin(0, session, ...words));
    await send('HELLO', '3');
    expect(await send('CLIENT', 'TRACKING', 'ON')).to.equal('+OK');
    for (const node of [0, 1, 2]) {
      expect(await send('GET', 'k')).to.equal(node === 0 ? null : `${node - 1}`);
      await ring.run(node, 'SET', 'k', node);
      await ring.run(node, 'SET', 'other', node);
      await ring.time.advance(50);
      expect(textsFor(ring, reader)).to.deep.equal(Array(node + 1).fill('k'));
    }
    await send('MGET', 'k', 'l');
    await ring.run(1, 'FLUSHALL');
    await ring.time.advance(50);
    expect(ring.at(0).messagesTo(session).at(-1)).to.deep.equal(['invalidate', null]);
    expect(await send('CLIENT', 'TRACKING', 'OFF')).to.equal('+OK');
    await send('GET', 'k');
    await ring.run(1, 'SET', 'k', 'v');
    await ring.time.advance(50);
    expect(ring.at(0).messagesTo(session)).to.have.lengthOf(4);
  });

  it('tracks keys read by transactions and scripts, whichever node executes them', async () => {
    const ring = await new SimRing(8, { nodes: 3 }).bootstrap();
    const session = ring.session(0);
    const send = (...words: string[]) => ring.time.run(ring.begin(0, session, ...words));
    const read = "return redis.call('get', KEYS[1])";
    const keys = range(0, 12);
    await send('HELLO', '3');
    for (const mode of [['OPTOUT'], ['OPTIN']]) {
      await send('CLIENT', 'TRACKING', 'OFF');
      expect(await send('CLIENT', 'TRACKING', 'ON', ...mode)).to.equal('+OK');
      for (const key of keys) {
        if (mode[0] === 'OPTIN') await send('CLIENT', 'CACHING', 'YES');
        if (Number(key) % 2 === 0) await send('EVAL', read, '1', key);
        else for (const words of [['MULTI'], ['GET', key], ['EXEC']]) await send(...words);
      }
      for (const key of keys) await ring.run(1, 'SET', key, 'v');
      await ring.time.advance(50);
    }
    const received = textsFor(ring, { node: 0, session });
    expect(received.sort()).to.deep.equal([...keys, ...keys].sort());
  });

  it("keeps a client's publish order when its scripts and transactions run on other nodes", async () => {
    const ring = await new SimRing(7, { nodes: 3 }).bootstrap();
    const listeners = await Promise.all(
      [0, 1, 2].map((node) => subscribe(ring, node, 'SUBSCRIBE', 'news')),
    );
    const session = ring.session(0);
    const send = (...words: string[]) => ring.time.run(ring.begin(0, session, ...words));
    const script = "redis.call('incr', KEYS[1]); return redis.call('publish', 'news', ARGV[1])";
    const texts = range(0, 60);
    for (const [at, text] of texts.entries()) {
      if (at % 3 === 0) expect(await send('EVAL', script, '1', `k${at}`, text)).to.equal(3);
      else if (at % 3 === 1) expect(await send('PUBLISH', 'news', text)).to.equal(3);
      else {
        await send('MULTI');
        await send('INCR', `k${at}`);
        await send('PUBLISH', 'news', text);
        expect(await send('EXEC')).to.deep.equal([1, 3]);
      }
    }
    await ring.time.advance(100);
    for (const listener of listeners) expect(textsFor(ring, listener)).to.deep.equal(texts);
  });
});
