/**
 * Commands on keys whose coordinator changes, while nodes learn of each step at different times.
 */
import { expect } from 'chai';
import { noop } from '../../lib/base/maybe-promise.ts';
import { SimRing } from './sim-ring.ts';

/** Commands whose reply equals the number of times that they have run on the key. */
const counting: readonly (readonly [verb: string, ...more: readonly string[]])[] = [
  ['INCR'],
  ['APPEND', 'x'],
  ['HINCRBY', 'field', '1'],
  ['RPUSH', 'x'],
];
const keysPerCommand = 6;
/** One burst while the new layout is adopted, and one while the old layout is retired. */
const bursts = [
  { atMs: 0, requests: 200 },
  { atMs: 200, requests: 1000 },
];
const everyMs = 0.2;

describe('commands during a change of coordinator', () => {
  it('serializes updates sent through any node while a member leaves', async () => {
    const ring = await new SimRing(4, { nodes: 4 }).bootstrap();
    const left = ring.begin(0, ring.session(0), 'DYN.RING', 'LEAVE', 'n3');
    const repliesByKey = new Map<string, unknown[]>();
    let sent = 0;
    const send = (): void => {
      const [verb, ...more] = counting[sent % counting.length] ?? ['INCR'];
      const key = `${verb}${Math.floor(sent / counting.length) % keysPerCommand}`;
      const received = repliesByKey.get(key) ?? [];
      repliesByKey.set(key, received);
      const record = (reply: unknown): number => received.push(reply);
      ring.begin(sent % 4, ring.session(sent % 4), verb, key, ...more).then(record, record);
      sent += 1;
    };
    const startMs = ring.time.nowMs;
    for (const { atMs, requests } of bursts) {
      await ring.time.advance(startMs + atMs - ring.time.nowMs);
      for (let left = requests; left > 0; left -= 1) {
        send();
        await ring.time.advance(everyMs);
      }
    }
    expect(await ring.time.run(left)).to.equal('+OK');
    await ring.time.advance(1000);
    for (const [key, received] of repliesByKey) {
      const expected = Array.from(received, (_, at) => at + 1);
      expect(
        received.toSorted((a, b) => Number(a) - Number(b)),
        key,
      ).to.deep.equal(expected);
    }
  });

  it('applies every increment while a single node admits its first peer', async () => {
    const ring = await new SimRing(1, { nodes: 1, machines: 2 }).bootstrap();
    const replies: unknown[] = [];
    const record = (reply: unknown): number => replies.push(reply);
    const joined = ring.join(1, [0]).then(record, record);
    while (replies.length < 100 || !ring.at(1).isUp) {
      ring.begin(0, ring.session(0), 'HINCRBY', 'hash', 'field', 1).then(record, record);
      await ring.time.advance(5);
    }
    await ring.time.run(joined);
    await ring.time.advance(1000);
    const numbers = replies.filter((reply) => reply !== undefined);
    expect(numbers).to.deep.equal(Array.from(numbers, (_, at) => at + 1));
  });

  it('commits multi-key transactions while an owner of their keys stops', async () => {
    const ring = await new SimRing(4, { nodes: 4 }).bootstrap();
    const errors: unknown[] = [];
    const record = (reply: unknown): void => {
      if (reply !== null && !Array.isArray(reply)) errors.push(reply);
    };
    const send = (node: number, pair: number): void => {
      const session = ring.session(node);
      for (const words of [['MULTI'], ['DECR', `from${pair}`], ['INCR', `to${pair}`]]) {
        ring.begin(node, session, ...words).then(noop, noop);
      }
      ring.begin(node, session, 'EXEC').then(record, record);
    };
    for (let pair = 0; pair < keysPerCommand; pair += 1)
      for (const node of [0, 1, 2, 3]) send(node, pair);
    let isStopped = false;
    const startMs = ring.time.nowMs;
    const stopped = ring.stop(2).then(() => {
      isStopped = true;
    });
    for (let sent = 0; !isStopped; sent += 1) {
      send([0, 1, 3][sent % 3] ?? 0, sent % keysPerCommand);
      await ring.time.advance(everyMs);
    }
    await ring.time.run(stopped);
    // The stopping node waits for its clients, which may in turn be waiting for its keys.
    expect(ring.time.nowMs - startMs).to.be.below(1000);
    await ring.time.advance(1000);
    expect(errors).to.deep.equal([]);
  });

  type Words = readonly string[];
  const script = "redis.call('SET', KEYS[1], 'old')";
  const inFlightCases: readonly (readonly [
    what: string,
    pipeline: (key: string) => readonly Words[],
  ])[] = [
    ['commands', (key) => [['SET', key, 'old', 'KEEPTTL']]],
    ['scripts', (key) => [['EVAL', script, '1', key]]],
    [
      'pipelines',
      (key) => [
        ['STRLEN', key],
        ['SET', key, 'old'],
      ],
    ],
    [
      'pipelines of scripts',
      (key) => [
        ['EVAL', '', '1', key],
        ['EVAL', script, '1', key],
      ],
    ],
  ];
  for (const [label, pipeline] of inFlightCases) {
    it(`does not let ${label} started before a process pause overwrite later writes`, async () => {
      const ring = await new SimRing(7, { nodes: 3 }).bootstrap();
      const keys = Array.from({ length: 60 }, (_, at) => `key${at}`);
      for (const key of keys) {
        const session = ring.session(0);
        for (const words of pipeline(key)) ring.begin(0, session, ...words).then(noop, noop);
      }
      await ring.time.advance(everyMs);
      ring.pause(0);
      await ring.time.advance(1500);
      for (const key of keys) expect(await ring.run(1, 'SET', key, 'new')).to.equal('+OK');
      ring.resume(0);
      await ring.time.advance(6000);
      expect(await ring.run(1, 'MGET', ...keys)).to.deep.equal(keys.map(() => 'new'));
    });
  }

  it('applies each increment exactly once across a process pause', async () => {
    const ring = await new SimRing(7, { nodes: 3 }).bootstrap();
    const received = new Map<string, unknown[]>();
    for (let sent = 0; sent < 400; sent += 1) {
      const key = `key${sent % 20}`;
      const replies = received.get(key) ?? [];
      received.set(key, replies);
      const record = (reply: unknown): number => replies.push(reply);
      if (sent === 200) {
        // Drain in-flight requests first, because the pause would cause them to be refused.
        await ring.time.advance(100);
        ring.pause(0);
        await ring.time.advance(900);
        ring.resume(0);
        await ring.time.advance(1);
      }
      ring.begin(0, ring.session(0), 'INCR', key).then(record, record);
      await ring.time.advance(everyMs);
    }
    await ring.time.advance(6000);
    const all = Array.from({ length: 20 }, (_, at) => at + 1);
    for (const [key, replies] of received) expect(replies, key).to.have.members(all);
  });

  it('counts every increment while a node with a long queue stalls repeatedly', async () => {
    const network = { delayMs: () => 20 };
    const ring = await new SimRing(7, { nodes: 3, network }).bootstrap();
    // Wait out the period after startup in which coordinators read more than a quorum.
    await ring.time.advance(11_000);
    const errors: unknown[] = [];
    const record = (reply: unknown): void => {
      if (typeof reply !== 'number') errors.push(reply);
    };
    for (let stall = 0; stall < 6; stall += 1) {
      for (let sent = 0; sent < 300; sent += 1) {
        const key = `count${sent % keysPerCommand}`;
        ring.begin(0, ring.session(0), 'INCR', key).then(record, record);
      }
      await ring.time.advance(3);
      ring.pause(0);
      await ring.time.advance(450);
      ring.resume(0);
      await ring.time.advance(10);
    }
    await ring.time.advance(5000);
    const keys = Array.from({ length: keysPerCommand }, (_, at) => `count${at}`);
    expect(errors).to.deep.equal([]);
    expect(await ring.run(1, 'MGET', ...keys)).to.deep.equal(keys.map(() => '300'));
  });

  it('commits multi-key transactions while a node with a skewed clock steps down', async () => {
    const ring = await new SimRing(7, { nodes: 3, network: { delayMs: () => 20 } }).bootstrap();
    await ring.time.advance(11_000);
    const errors: unknown[] = [];
    const record = (reply: unknown): void => {
      // The node with the skewed clock refuses writes from its own clients.
      const isRefused = /^-(EXECABORT|UNAVAILABLE the clock of this node)/.test(String(reply));
      if (!Array.isArray(reply) && !isRefused) errors.push(reply);
    };
    for (let sent = 0; sent < 720; sent += 1) {
      const node = sent % 3;
      if (sent % 180 === 60) ring.at(0).offsetMs = 30_000;
      if (sent % 180 === 120) ring.at(0).offsetMs = 0;
      const [from, to] = [sent, sent + 1 + (sent % 4)].map((one) => one % keysPerCommand);
      const session = ring.session(node);
      for (const words of [['MULTI'], ['DECR', `acc${from}`], ['INCR', `acc${to}`]]) {
        ring.begin(node, session, ...words).then(noop, noop);
      }
      ring.begin(node, session, 'EXEC').then(record, record);
      if (node === 2) await ring.time.advance(15);
    }
    await ring.time.advance(6000);
    expect(errors).to.deep.equal([]);
  });

  it("restores write latency within two seconds after one node's network latency rises", async () => {
    const ring = await new SimRing(7, { nodes: 3 }).bootstrap();
    await ring.time.advance(11_000);
    const measureMs = async (): Promise<number> => {
      const startedAtMs = ring.time.nowMs;
      for (let at = 0; at < 30; at += 1) await ring.run(1, 'INCR', `count${at}`);
      return ring.time.nowMs - startedAtMs;
    };
    const baselineMs = await measureMs();
    ring.network.setExtraLatency(ring.at(0).host, 100);
    expect(await measureMs(), 'at first').to.be.greaterThan(1000);
    await ring.time.advance(2000);
    expect(await measureMs(), 'after two seconds').to.be.lessThan(2 * baselineMs + 50);
    ring.network.setExtraLatency(ring.at(0).host, 0);
    await ring.time.advance(2000);
    expect(await measureMs(), 'after the latency is removed').to.be.lessThan(2 * baselineMs + 50);
  });

  for (const command of ['APPEND', 'RPUSH']) {
    it(`keeps ${command} commands of one connection in order while a node restarts`, async () => {
      for (let seed = 1; seed <= 8; seed += 1) {
        const ring = await new SimRing(seed, {
          nodes: 3,
          directives: { partitions: '8' },
        }).bootstrap();
        await ring.time.advance(2000 + seed * 7);
        const session = ring.session(1);
        for (let sent = 1; sent <= 1000; sent += 1) {
          for (const key of ['a', 'b', 'c']) {
            ring.begin(1, session, command, key, `${sent},`).then(noop, noop);
          }
          if (sent % 10 === 0) await ring.time.advance(1);
          if (sent === 300) void ring.stop(0).then(() => ring.start(0));
        }
        await ring.time.advance(8000);
        for (const key of ['a', 'b', 'c']) {
          const read = command === 'APPEND' ? ['GET', key] : ['LRANGE', key, '0', '-1'];
          const held = String(await ring.run(1, ...read)).match(/\d+/g) ?? [];
          const numbers = held.map(Number);
          expect(numbers, `${key}, seed ${seed}`).to.have.lengthOf(1000);
          expect(numbers, `${key}, seed ${seed}`).to.deep.equal([...numbers].sort((a, b) => a - b));
        }
      }
    });
  }
});
