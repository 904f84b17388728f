/** Scenario tests for the ring's guarantees, with real nodes on a simulated network and disks. */
import { expect } from 'chai';
import { noop } from '../../lib/base/maybe-promise.ts';
import { SeededRandom } from './seeded-random.ts';
import { SimRing, type SimRingOptions } from './sim-ring.ts';

const tenSecondsMs = 10_000;

function found(seed: number, options: SimRingOptions): Promise<SimRing> {
  return new SimRing(seed, options).bootstrap();
}

async function countPendingHints(ring: SimRing): Promise<number> {
  let sum = 0;
  for (const node of ring.machines.keys()) {
    sum += Number((await ring.info(node)).get('hints_pending') ?? 0);
  }
  return sum;
}

async function ownersOf(ring: SimRing, key: string): Promise<number[]> {
  const names = (await ring.run(0, 'DYN.RING', 'OWNERS', key)) as string[];
  return names.map((name) => Number(name.slice(1)) - 1);
}

/** Finds a key whose owners satisfy the predicate. */
async function keyOwnedBy(
  ring: SimRing,
  matches: (owners: readonly number[]) => boolean,
  name = 'k',
): Promise<string> {
  for (let at = 0; at < 2000; at += 1) {
    if (matches(await ownersOf(ring, `${name}${at}`))) return `${name}${at}`;
  }
  throw new Error('no candidate key has such owners');
}

function partition(ring: SimRing, side: readonly number[], other: readonly number[]): () => void {
  const links = side.flatMap((a) => other.flatMap((b) => [[a, b] as const, [b, a] as const]));
  for (const [a, b] of links) ring.cut(a, b);
  return () => {
    for (const [a, b] of links) ring.heal(a, b);
  };
}

describe('a simulated ring', () => {
  it('stores every key on its N owners, whichever node receives the write', async () => {
    const ring = await found(1, { nodes: 5 });
    for (let at = 0; at < 30; at += 1) {
      expect(await ring.run(at % 5, 'SET', `key${at}`, at)).to.equal('+OK');
    }
    await ring.time.advance(1000);
    for (let at = 0; at < 30; at += 1) {
      for (const owner of await ownersOf(ring, `key${at}`)) {
        const [, values] = (await ring.run(owner, 'DYN.GET', `key${at}`, 'LOCAL')) as [
          string,
          string[],
        ];
        expect(values).to.deep.equal([String(at)]);
      }
    }
    expect(await ring.run(2, 'DBSIZE')).to.equal(30);
  });

  it('refuses FLUSHDB on the side of a network partition that lacks a write quorum', async () => {
    const ring = await new SimRing(82, { nodes: 3 }).bootstrap();
    await ring.run(1, 'SET', 'cart', 'milk');
    const heal = ring.isolateFirstNode();
    await ring.time.advance(2000);
    expect(await ring.run(0, 'FLUSHDB')).to.match(/^-UNAVAILABLE need 2 replicas, 1 reachable/);
    heal();
    await ring.time.advance(5000);
    for (const node of ring.present) expect(await ring.run(node, 'GET', 'cart')).to.equal('milk');
    expect(await ring.run(0, 'FLUSHDB')).to.equal('+OK');
    for (const node of ring.present) expect(await ring.run(node, 'DBSIZE')).to.equal(0);
  });

  it('does not let a concurrent INCR carry a value across FLUSHDB', async () => {
    const ring = await found(83, { nodes: 3 });
    const keys = [...'abcdefghi'];
    const count = async (key: string, at: number): Promise<void> => {
      const session = ring.session(at % 3);
      for (let left = 50; left > 0; left -= 1) await ring.begin(at % 3, session, 'INCR', key);
    };
    for (let waitMs = 1; waitMs < 10; waitMs += 1) {
      for (const key of keys) await ring.run(0, 'SET', key, 1_000_000);
      const counting = Promise.all(keys.map(count));
      await ring.time.advance(waitMs);
      expect(await ring.run(0, 'FLUSHDB')).to.equal('+OK');
      await ring.time.run(counting);
      for (const key of keys) expect(Number(await ring.run(1, 'GET', key)), key).to.be.below(51);
      await ring.time.advance(1000);
    }
  });

  it('refuses writes at a node with a skewed clock, so that none survives FLUSHALL', async () => {
    const ring = await new SimRing(31, { nodes: 3 }).bootstrap();
    const machine = ring.at(1);
    await ring.time.run(ring.stop(1));
    machine.offsetMs = 30 * 86_400_000;
    await ring.startAll();
    expect(await ring.run(1, 'SET', 'early', 'x')).to.match(/^-CLUSTERDOWN the clock of this node/);
    const own = await keyOwnedBy(ring, ([first]) => first === 1, 'own');
    // Once the node has stepped down, another node runs the script with a correct clock.
    await ring.time.advance(100);
    expect(await ring.run(1, 'EVAL', 'return redis.call("INCR", KEYS[1])', 1, own)).to.equal(1);
    expect(await ring.run(2, 'SET', own, 'later')).to.equal('+OK');
    expect(await ring.run(1, 'GET', own)).to.equal('later');
    for (let at = 0; at < 30; at += 1) {
      expect(await ring.run(2, 'INCR', `k${at}`), `k${at}`).to.equal(1);
      expect(await ring.run(2, 'SADD', `s${at}`, 'a'), `s${at}`).to.equal(1);
      expect(await ring.run(1, 'GET', `k${at}`), `k${at}`).to.equal('1');
    }
    machine.offsetMs = 0;
    await ring.time.advance(500);
    expect(await ring.run(1, 'SET', 'late', 'x')).to.equal('+OK');
    expect(await ring.run(0, 'SET', 'late', 'y')).to.equal('+OK');
    expect(await ring.run(1, 'GET', 'late')).to.equal('y');
    await ring.time.run(ring.stop(1));
    expect(await ring.run(0, 'FLUSHALL')).to.equal('+OK');
    expect(await ring.run(2, 'KEYS', '*')).to.deep.equal([]);
  });

  for (const nodes of [2, 3]) {
    it(`does not timestamp writes with a clock that has just jumped, in a ring of ${nodes}`, async () => {
      const ring = await new SimRing(32, { nodes, quorum: [3, 2, nodes - 1] }).bootstrap();
      ring.at(1).offsetMs = 30 * 86_400_000;
      const keys = Array.from({ length: 30 }, (_, at) => `k${at}`);
      // Send all writes at once, before the next ping reveals the clock skew.
      const results = keys.map((key) => ring.connect(1).send('SET', key, 'x', 'EX', 60));
      expect(new Set(await ring.time.run(Promise.all(results)))).to.deep.equal(new Set(['+OK']));
      for (const key of keys) expect(await ring.run(0, 'TTL', key), key).to.be.within(59, 60);
      ring.at(1).offsetMs = 0;
      // A ring of two cannot flush without both members.
      if (nodes > 2) ring.crash(1, 'process');
      await ring.time.advance(1000);
      expect(await ring.run(0, 'FLUSHALL')).to.equal('+OK');
      await ring.startAll();
      expect(await ring.run(0, 'KEYS', '*')).to.deep.equal([]);
      expect(await ring.run(0, 'DBSIZE')).to.equal(0);
    });
  }

  it('returns the latest SET from any node when clocks are off by up to 50 ms', async () => {
    const ring = await found(2, { nodes: 5, offsetsMs: [0, 50, -50, 25, -25] });
    const random = new SeededRandom(2);
    const pair = async (client: number): Promise<void> => {
      const key = `k${client}`;
      const sessions = ring.machines.map((_, node) => ring.session(node));
      for (let step = 0; step < 150; step += 1) {
        const [writer, reader] = [random.below(5), random.below(5)];
        const [w, r] = [sessions[writer], sessions[reader]];
        if (w === undefined || r === undefined) throw new Error('no session');
        expect(await ring.begin(writer, w, 'SET', key, step)).to.equal('+OK');
        expect(await ring.begin(reader, r, 'GET', key), `${key} step ${step}`).to.equal(
          String(step),
        );
      }
    };
    await ring.time.run(Promise.all(Array.from({ length: 10 }, (_, client) => pair(client))));
  });

  it('applies each INCR exactly once for twenty clients spread over all nodes', async () => {
    const ring = await found(3, { nodes: 5 });
    const client = async (index: number): Promise<void> => {
      const session = ring.session(index % 5);
      for (let step = 0; step < 25; step += 1) {
        expect(await ring.begin(index % 5, session, 'INCR', 'n')).to.be.a('number');
      }
    };
    await ring.time.run(Promise.all(Array.from({ length: 20 }, (_, index) => client(index))));
    expect(await ring.run(4, 'GET', 'n')).to.equal('500');
  });

  it('never lets two racing transactions replace the same value, with or without WATCH', async () => {
    for (const seed of [1, 2, 3, 4, 5]) {
      const ring = await found(seed, { nodes: 3 });
      await ring.run(0, 'SET', 'baton', 'nobody');
      const replaced: unknown[] = [];
      const race = async (racer: number): Promise<void> => {
        const connection = ring.connect(racer % 3);
        const usesWatch = racer % 4 === 0;
        if (usesWatch) void connection.send('WATCH', 'baton');
        const before = usesWatch ? await connection.send('GET', 'baton') : undefined;
        void connection.send('MULTI');
        void connection.send('GET', 'baton');
        void connection.send('SET', 'baton', `${racer}`);
        const reply = await connection.send('EXEC');
        if (!Array.isArray(reply)) return;
        expect(reply[1]).to.equal('+OK');
        if (usesWatch) expect(reply[0]).to.equal(before);
        replaced.push(reply[0]);
      };
      await ring.time.run(Promise.all(Array.from({ length: 20 }, (_, racer) => race(racer))));
      expect(replaced).to.have.length.above(14);
      expect(new Set(replaced).size).to.equal(replaced.length);
    }
  });

  it('returns unique INCR results while one node restarts and another is paused', async () => {
    const ring = await found(5, { nodes: 3 });
    const key = await keyOwnedBy(ring, ([first]) => first === 0);
    const results: unknown[] = [];
    const clients = ring.time.timers().every(5, () => {
      for (const node of ring.machines.keys()) {
        if (!ring.at(node).isUp) continue;
        const result = ring.connect(node).send('INCR', key);
        result.listen(
          (number) => results.push(number),
          () => undefined,
        );
      }
    });
    await ring.time.advance(100);
    await ring.time.run(ring.stop(0));
    ring.pause(1);
    void ring.start(0);
    await ring.time.advance(590);
    ring.resume(1);
    await ring.time.advance(500);
    clients.cancel();
    await ring.time.advance(100);
    const numbers = results.filter((one) => typeof one === 'number');
    expect(numbers).to.have.length.above(100);
    expect(new Set(numbers).size).to.equal(numbers.length);
  });

  it('returns unique INCR results when a restarted node is slow to reach one member', async () => {
    for (const late of [1, 2]) {
      const ring = await found(5, { nodes: 3 });
      const key = await keyOwnedBy(ring, ([first]) => first === 0);
      const results: unknown[] = [];
      await ring.time.run(ring.stop(0));
      const heal = partition(ring, [0], [late]);
      void ring.start(0);
      const clients = ring.time.timers().every(20, () => {
        for (const node of ring.machines.keys()) {
          if (!ring.at(node).isUp) continue;
          const result = ring.connect(node).send('INCR', key);
          result.listen((number) => results.push(number), noop);
        }
      });
      await ring.time.advance(1200);
      heal();
      await ring.until(() => ring.at(0).isUp, 5000, 'the restarted node is up');
      await ring.time.advance(500);
      clients.cancel();
      await ring.time.advance(100);
      const numbers = results.filter((one) => typeof one === 'number');
      expect(numbers).to.have.length.above(150);
      expect(new Set(numbers).size, `late: ${late}`).to.equal(numbers.length);
    }
  });

  it('returns unique INCR results while peer connections are reset', async () => {
    const ring = await found(1, { nodes: 3 });
    const results: unknown[] = [];
    const clients = ring.time.timers().every(20, () => {
      for (const node of ring.machines.keys()) {
        for (const key of ['a', 'b', 'c']) {
          const result = ring.connect(node).send('INCR', key);
          result.listen((number) => results.push(`${key} ${number}`), noop);
        }
      }
    });
    for (const broken of [0, 1, 2]) {
      await ring.time.advance(600);
      ring.reset(broken, (broken + 1) % 3);
    }
    await ring.time.advance(200);
    clients.cancel();
    await ring.time.advance(100);
    // A request in flight on a broken link has an unknown outcome.
    const numbers = results.filter((result) => !`${result}`.includes('UNCERTAIN'));
    expect(numbers).to.have.length.above(800);
    expect(new Set(numbers).size).to.equal(numbers.length);
    expect(results.length - numbers.length).to.be.below(20);
  });

  it('restarts a node promptly even when earlier requests are rerouted to it', async () => {
    const ring = await found(12, { nodes: 3 });
    const [first = 0, second = 0, client = 0] = await ownersOf(ring, 'counter');
    await ring.time.run(ring.stop(first));
    const isUp = ring.start(first);
    // By now the restarted node has asked its peers for leadership.
    await ring.time.advance(24);
    // Pause the second owner long enough that it steps down and its requests are rerouted.
    ring.pause(second);
    const counted: PromiseLike<unknown>[] = [];
    for (let count = 0; count < 65; count += 1) {
      counted.push(ring.begin(client, ring.session(client), 'INCR', 'counter'));
      await ring.time.advance(10);
    }
    ring.resume(second);
    const resumedMs = ring.time.nowMs;
    await ring.time.run(isUp);
    expect(ring.time.nowMs - resumedMs).to.be.below(1000);
    expect(new Set(await ring.time.run(Promise.all(counted))).size).to.equal(65);
  });

  it('accepts writes on both sides of a network partition once peers are marked down', async () => {
    const ring = await found(9, { nodes: 5 });
    partition(ring, [0, 1], [2, 3, 4]);
    const connections = [0, 2].map((node) => ring.connect(node));
    const written: PromiseLike<unknown>[] = [];
    const startedMs = ring.time.nowMs;
    for (let count = 0; count < 300; count += 1) {
      for (const connection of connections) {
        written.push(connection.send('SET', `k${written.length}`, 'x'));
      }
      await ring.time.advance(5);
    }
    const results = await ring.time.run(Promise.all(written));
    expect(new Set(results)).to.deep.equal(new Set(['+OK']));
    expect(ring.time.nowMs - startedMs).to.be.below(2000);
  });

  it('keeps a later SET when an earlier one reaches its coordinator late', async () => {
    const ring = await found(8, { nodes: 3 });
    const values: string[] = [];
    for (let afterMs = 0; afterMs < 0.8; afterMs += 0.05) {
      const key = `after ${afterMs}`;
      const [first = 0, second = 0, client = 0] = await ownersOf(ring, key);
      const links = [second, client].flatMap((one) => [
        [ring.at(one).host, ring.at(first).host] as const,
        [ring.at(first).host, ring.at(one).host] as const,
      ]);
      const early = ring.begin(client, ring.session(client), 'SET', key, 'early');
      await ring.time.advance(afterMs);
      for (const [from, to] of links) ring.network.hold(from, to);
      await ring.time.run(early);
      await ring.run(second, 'SET', key, 'later');
      for (const [from, to] of links) ring.network.release(from, to);
      await ring.time.advance(3000);
      values.push(`${key} ms: ${await ring.run(client, 'GET', key)}`);
    }
    expect(values.filter((text) => !text.endsWith('later'))).to.deep.equal([]);
  });

  it('keeps increments that another owner applied while the coordinator was paused', async () => {
    const ring = await found(7, { nodes: 3 });
    const lost: string[] = [];
    for (let afterMs = 0.5; afterMs < 6; afterMs += 0.25) {
      const key = `after ${afterMs}`;
      const [first = 0, second = 0, client = 0] = await ownersOf(ring, key);
      ring.begin(client, ring.session(client), 'INCR', key).listen(noop, noop);
      await ring.time.advance(afterMs);
      ring.pause(first);
      await ring.time.advance(2000);
      for (let count = 0; count < 5; count += 1) await ring.run(second, 'INCR', key);
      ring.resume(first);
      await ring.time.advance(1000);
      const count = Number(await ring.run(client, 'GET', key));
      if (count < 5) lost.push(`${key} ms: ${count}`);
    }
    expect(lost).to.deep.equal([]);
  });

  it('keeps a transaction atomic when all nodes lose power at any point during it', async () => {
    const ring = await found(4, { nodes: 3 });
    const partialCommits: string[] = [];
    for (let afterMs = 0.5; afterMs < 12; afterMs += 0.5) {
      const keys: string[] = [];
      for (const first of [0, 1]) {
        const name = `at ${afterMs} `;
        keys.push(await keyOwnedBy(ring, (owners) => owners[0] === first, name));
      }
      const connection = ring.connect(0);
      void connection.send('MULTI');
      for (const key of keys) void connection.send('APPEND', key, 'half ');
      connection.send('EXEC').listen(noop, noop);
      await ring.time.advance(afterMs);
      for (const node of ring.machines.keys()) ring.crash(node, 'power');
      await ring.startAll();
      for (const [node, key] of keys.entries()) await ring.run(node, 'APPEND', key, 'later');
      const found = await Promise.all(keys.map((key) => ring.run(2, 'GET', key)));
      if (new Set(found).size > 1) partialCommits.push(`${afterMs} ms: ${found}`);
    }
    expect(partialCommits).to.deep.equal([]);
  });

  it('applies multi-key writes on a context-tracking connection, including after DEL', async () => {
    const ring = await found(4, { nodes: 3 });
    for (const node of ring.machines.keys()) {
      const connection = ring.connect(node);
      const sent = [
        ['DYN.CONTEXT', 'TRACK', 'ON'],
        ['MSETNX', 'a', '1', 'b', '2'],
        ['DEL', 'a'],
        ['MSETNX', 'a', '3', 'c', '4'],
        ['DEL', 'b'],
        ['EVAL', 'redis.call("SET", KEYS[1], "5") return 1', '1', 'd'],
      ].map((words) => connection.send(...words));
      const replies = await ring.time.run(Promise.all(sent));
      expect(replies).to.deep.equal(['+OK', 1, 1, 1, 1, 1]);
      expect(await ring.run(node, 'MGET', 'a', 'b', 'c', 'd')).to.deep.equal(['3', null, '4', '5']);
      await ring.run(node, 'FLUSHALL');
    }
  });

  it("returns UNAVAILABLE rather than CROSSSLOT when a key's owners are unreachable", async () => {
    const ring = await found(4, { nodes: 4 });
    const key = await keyOwnedBy(ring, (owners) => !owners.includes(0));
    partition(ring, [0], [1, 2, 3]);
    await ring.time.advance(3000);
    for (const words of [
      ['ZADD', key, '1', 'a'],
      ['HGETALL', key],
      ['EVAL', 'return redis.call("GET", KEYS[1])', '1', key],
      ['MSETNX', key, '1', `{${key}}`, '2'],
    ]) {
      expect(await ring.run(0, ...words), words[0]).to.match(/^-UNAVAILABLE need /);
    }
  });

  it('serves requests through an isolated node soon after its partition heals', async () => {
    const ring = await found(4, { nodes: 3 });
    for (const forMs of [4100, 4700, 5300, 5900]) {
      const heal = partition(ring, [0], [1, 2]);
      await ring.time.advance(forMs);
      heal();
      await ring.time.advance(1500);
      expect(await ring.run(0, 'INCR', 'count'), `${forMs} ms`).to.be.a('number');
    }
  });

  it('retries collection reads and scripts when the coordinator is paused', async () => {
    const ring = await found(4, { nodes: 3 });
    await ring.run(0, 'RPUSH', 'list', 'a', 'b');
    const [first = 0, second = 0] = await ownersOf(ring, 'list');
    ring.pause(first);
    const read = ring.begin(second, ring.session(second), 'LRANGE', 'list', 0, -1);
    const script = 'return redis.call("INCR", KEYS[1])';
    const counted = ring.begin(second, ring.session(second), 'EVAL', script, 1, '{list}count');
    expect(await ring.time.run(read)).to.deep.equal(['a', 'b']);
    expect(await ring.time.run(counted)).to.equal(1);
    ring.resume(first);
    await ring.time.advance(tenSecondsMs);
    expect(await ring.run(second, 'GET', '{list}count')).to.equal('1');
  });

  it('grants SET NX to exactly one of twenty racing clients', async () => {
    const ring = await found(4, { nodes: 3 });
    for (let race = 0; race < 20; race += 1) {
      const results = await ring.time.run(
        Promise.all(
          Array.from({ length: 20 }, (_, index) => {
            return ring.begin(
              index % 3,
              ring.session(index % 3),
              'SET',
              `race${race}`,
              index,
              'NX',
            );
          }),
        ),
      );
      expect(results.filter((result) => result === '+OK').length).to.equal(1);
    }
  });

  it('stays available with quorum 2 1 1 when either of two nodes crashes', async () => {
    for (const dead of [0, 1]) {
      const other = 1 - dead;
      const ring = await found(5 + dead, { nodes: 2, quorum: [2, 1, 1] });
      expect(await ring.run(dead, 'SET', 'before', 'x')).to.equal('+OK');
      await ring.time.advance(100);
      ring.crash(dead, 'process');
      await ring.time.advance(2000);
      expect(await ring.run(other, 'SET', 'alone', 'y')).to.equal('+OK');
      expect(await ring.run(other, 'MGET', 'before', 'alone')).to.deep.equal(['x', 'y']);
      expect(await ring.run(other, 'INCR', 'n')).to.equal(1);
      await ring.startAll();
      await ring.until(
        async () => (await countPendingHints(ring)) === 0,
        tenSecondsMs,
        'all hints are delivered',
      );
      for (const [key, value] of [
        ['before', 'x'],
        ['alone', 'y'],
        ['n', '1'],
      ] as const) {
        const [, values] = (await ring.run(dead, 'DYN.GET', key, 'LOCAL')) as [string, string[]];
        expect(values).to.deep.equal([value]);
      }
    }
  });

  it('accepts writes on both sides of a network partition and merges them afterwards', async () => {
    const ring = await found(7, { nodes: 5 });
    const [minority, majority] = [
      [0, 1],
      [2, 3, 4],
    ];
    const far = await keyOwnedBy(ring, (owners) =>
      owners.every((owner) => majority.includes(owner)),
    );
    const shared = await keyOwnedBy(ring, (owners) =>
      owners.some((owner) => minority.includes(owner)),
    );
    expect(await ring.run(3, 'SET', far, 'old')).to.equal('+OK');
    await ring.time.advance(500);
    const heal = partition(ring, minority, majority);
    await ring.time.advance(2000);
    expect(await ring.run(0, 'GET', far)).to.match(/^-UNAVAILABLE /);
    expect(await ring.run(4, 'GET', far)).to.equal('old');
    expect(await ring.run(0, 'DYN.PUT', shared, '', 'left'))
      .to.be.a('string')
      .that.match(/^[^-]/);
    expect(await ring.run(4, 'DYN.PUT', shared, '', 'right'))
      .to.be.a('string')
      .that.match(/^[^-]/);
    expect(await ring.run(1, 'SET', 'left-only', 'l')).to.equal('+OK');
    expect(await ring.run(2, 'SET', 'right-only', 'r')).to.equal('+OK');
    heal();
    await ring.until(
      async () => (await countPendingHints(ring)) === 0,
      20_000,
      'all hints are delivered',
    );
    for (const node of ring.machines.keys()) {
      const [, values] = (await ring.run(node, 'DYN.GET', shared)) as [string, string[]];
      expect([...values].sort()).to.deep.equal(['left', 'right']);
      expect(await ring.run(node, 'MGET', 'left-only', 'right-only')).to.deep.equal(['l', 'r']);
    }
  });

  it('refuses a write under quorum-strict when too few owners are reachable', async () => {
    const ring = await found(8, { nodes: 5, directives: { 'quorum-strict': 'yes' } });
    const [minority, majority] = [
      [0, 1],
      [2, 3, 4],
    ];
    const far = await keyOwnedBy(ring, (owners) =>
      owners.every((owner) => majority.includes(owner)),
    );
    const heal = partition(ring, minority, majority);
    const early = await ring.run(0, 'SET', far, 'x');
    expect(early).to.match(/^-(UNAVAILABLE|UNCERTAIN) /);
    await ring.time.advance(2000);
    expect(await ring.run(0, 'SET', far, 'x')).to.match(/^-UNAVAILABLE /);
    expect(await ring.run(4, 'SET', far, 'y')).to.equal('+OK');
    heal();
    await ring.time.advance(5000);
    expect(await ring.run(0, 'GET', far)).to.equal('y');
  });

  it('loses no acknowledged write when all nodes lose power with appendfsync always', async () => {
    const ring = await found(9, { nodes: 3, directives: { appendfsync: 'always' } });
    const acknowledged = new Map<string, string>();
    const inFlight: unknown[] = [];
    for (let at = 0; at < 60; at += 1) {
      const result = ring.begin(at % 3, ring.session(at % 3), 'SET', `k${at}`, `v${at}`);
      result.listen(
        (reply) => {
          if (reply === '+OK') acknowledged.set(`k${at}`, `v${at}`);
        },
        () => undefined,
      );
      inFlight.push(result);
      await ring.time.advance(1);
    }
    for (const node of ring.machines.keys()) ring.crash(node, 'power');
    expect(acknowledged.size).to.be.within(1, 60);
    await ring.startAll();
    for (const [key, value] of acknowledged) {
      expect(await ring.run(1, 'GET', key), key).to.equal(value);
    }
  });

  it('restarts promptly under client load after all nodes crash', async () => {
    const ring = await new SimRing(31, { nodes: 5 }).bootstrap();
    for (let round = 0; round < 8; round += 1) {
      for (const node of ring.present) ring.crash(node, 'process');
      const startedMs = ring.time.nowMs;
      for (const node of ring.present) void ring.start(node);
      let count = 0;
      const allUp = async (): Promise<boolean> => {
        for (const node of ring.present.filter((one) => ring.at(one).isUp)) {
          count += 1;
          ring.begin(node, ring.session(node), 'INCR', `count${count % 50}`).listen(noop, noop);
        }
        return ring.present.every((node) => ring.at(node).isUp);
      };
      await ring.until(allUp, 10_000, 'all nodes are up');
      expect(ring.time.nowMs - startedMs, `round ${round}`).to.be.below(3000);
    }
  });
});
