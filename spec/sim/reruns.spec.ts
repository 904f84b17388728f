/**
 * A transaction is rerun when it needs data that was not loaded. Reruns must be invisible to
 * clients.
 */
import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

type Line = readonly (string | number)[];

const numbers = (count: number): number[] => Array.from({ length: count }, (_, index) => index);

/** Sends the commands as one pipeline and returns their replies. */
function pipeline(ring: SimRing, node: number, lines: readonly Line[]): Promise<unknown[]> {
  const connection = ring.connect(node);
  return ring.time.run(Promise.all(lines.map((line) => connection.send(...line))));
}

async function exec(ring: SimRing, lines: readonly Line[]): Promise<unknown> {
  return (await pipeline(ring, 0, [['MULTI'], ...lines, ['EXEC']])).at(-1);
}

/** Restarts all nodes, which empties their caches. */
async function restart(ring: SimRing): Promise<void> {
  for (const node of ring.present) await ring.time.run(ring.stop(node));
  await ring.startAll();
}

for (const nodes of [1, 3]) {
  describe(`a transaction that is rerun, on ${nodes} node(s)`, () => {
    it('renames two large sets without losing concurrent additions to the first', async () => {
      const ring = await new SimRing(1, { nodes }).bootstrap();
      for (const key of ['a', 'b']) await ring.run(0, 'SADD', key, ...numbers(1500));
      const connection = ring.connect(0);
      for (const line of ['MULTI', 'RENAME a x', 'RENAME b y']) connection.send(...line.split(' '));
      const done = connection.send('EXEC');
      let added = 0;
      for (; done.pending && added < 1000; added += 1) await ring.run(0, 'SADD', 'a', `m${added}`);
      expect(await done).to.deep.equal(['+OK', '+OK']);
      expect(await ring.run(0, 'SUNIONSTORE', 'all', 'a', 'x')).to.equal(1500 + added);
    });

    it('applies connection and server commands only once', async () => {
      const ring = await new SimRing(2, { nodes }).bootstrap();
      await ring.run(0, 'SET', 'cold', 'v');
      await restart(ring);
      await ring.run(0, 'ACL', 'SETUSER', 'u');
      const lines = ['CLIENT GETNAME', 'CLIENT SETNAME new', 'ACL DELUSER u', 'SELECT 1', 'DBSIZE'];
      const script = ['EVAL', "redis.call('select', 0) return redis.call('get', 'cold')", 0];
      const replies = await exec(ring, [...lines.map((line) => line.split(' ')), script]);
      expect(replies).to.deep.equal([null, '+OK', 1, '+OK', 0, 'v']);
    });

    it('gives each script in the transaction different random numbers', async () => {
      const ring = await new SimRing(4, { nodes }).bootstrap();
      const script = ['EVAL', 'return math.random(1, 1000000000)', 0];
      const replies = await exec(ring, [...numbers(10).map(() => script), ['KEYS', '*']]);
      expect(new Set((replies as unknown[]).slice(0, 10)).size).to.equal(10);
    });

    it("does not reuse an earlier run's reply when a script takes a different branch", async () => {
      const ring = await new SimRing(5, { nodes }).bootstrap();
      const script = `if redis.call('exists', KEYS[1]) == 0 then return redis.call('keys', 'x') end
        return { 7, redis.call('incr', KEYS[2]) }`;
      for (const delayMs of [0, 0.1, 0.5, 1, 2, 3, 4, 6]) {
        await ring.run(0, 'DEL', 'flag', 'count');
        const reply = ring.connect(0).send('EVAL', script, 2, 'flag', 'count');
        if (delayMs > 0) await ring.time.advance(delayMs);
        await ring.run(0, 'SET', 'flag', 1);
        expect(await ring.time.run(reply), `${delayMs} ms`).to.be.deep.oneOf([[7, 1], []]);
      }
    });

    it('never gives a script an earlier TIME than a script that committed before it', async () => {
      const ring = await new SimRing(7, { nodes }).bootstrap();
      for (const at of numbers(40)) await ring.run(0, 'SADD', `cold${at}`, 1);
      await restart(ring);
      const script = `local time = redis.call('time') local now = time[1] * 1e6 + time[2]
        local last = redis.call('get', KEYS[1]) or 0 redis.call('scard', ARGV[1])
        redis.call('set', KEYS[1], string.format('%d', now)) return now - last`;
      const clients = numbers(8).map(async (client) => {
        const connection = ring.connect(0);
        for (const at of numbers(5)) {
          const set = client % 2 === 0 ? `cold${client * 5 + at}` : 'cold1';
          expect(await connection.send('EVAL', script, 1, 'last', set)).to.be.at.least(0);
        }
      });
      await ring.time.run(Promise.all(clients));
    });

    it('shows MONITOR only the final run, including commands resolved in an earlier run', async () => {
      const ring = await new SimRing(8, { nodes }).bootstrap();
      await ring.run(0, 'SADD', 'users', 'ann');
      await restart(ring);
      const monitor = ring.connect(0);
      await ring.time.run(monitor.send('MONITOR'));
      const script = `return redis.call(redis.call('sismember', 'users', 'ann') == 1
        and 'incr' or 'del', 'granted')`;
      expect(
        await exec(ring, [
          ['KEYS', 'x'],
          ['EVAL', script, 0],
        ]),
      ).to.deep.equal([[], 1]);
      await ring.time.advance(10);
      const lines = ring.at(0).messagesTo(monitor.session);
      const names = lines.map((line) => /\] "(\w+)"/.exec(`${line}`)?.[1]);
      expect(names).to.deep.equal(['MULTI', 'KEYS', 'EVAL', 'sismember', 'incr', 'EXEC']);
    });

    it('does not give a script the permissions of a later AUTH in the transaction', async () => {
      const ring = await new SimRing(3, { nodes }).bootstrap();
      await ring.run(0, 'SET', 'cold', 1);
      await restart(ring);
      await ring.run(0, 'ACL', 'SETUSER', 'reader', 'on', 'nopass', '~*', '+@all', '-@write');
      const replies = await pipeline(ring, 0, [
        ['AUTH', 'reader', 'any'],
        ['MULTI'],
        ['EVAL', "return redis.call('incr', 'cold')", 0],
        ['AUTH', 'default', 'any'],
        ['EVAL', "return redis.call('get', 'cold')", 0],
        ['EXEC'],
      ]);
      const [refused, ...rest] = replies.at(-1) as unknown[];
      expect(refused).to.include("can't run this command");
      expect(rest).to.deep.equal(['+OK', '1']);
    });
  });
}

describe('a watched collection that was evicted from the cache', () => {
  const evictAll = async (ring: SimRing): Promise<void> => {
    await pipeline(
      ring,
      0,
      numbers(3000).map((at) => ['HSET', `other${at}`, 'field', 1]),
    );
  };

  it('aborts EXEC if an element was removed after WATCH, but not if it was removed before', async () => {
    const ring = await new SimRing(6, {
      nodes: 1,
      directives: { 'cache-bytes': '1mb' },
    }).bootstrap();
    const watchers: ReturnType<SimRing['connect']>[] = [];
    for (const key of ['before', 'since']) {
      await ring.run(0, 'HSET', key, 'a', 1, 'b', 2);
      if (key === 'before') await ring.run(0, 'HDEL', key, 'a');
      const watcher = ring.connect(0);
      await ring.time.run(watcher.send('WATCH', key));
      await ring.run(0, 'HDEL', key, 'a');
      watchers.push(watcher);
    }
    await evictAll(ring);
    const replies = watchers.map((watcher) => {
      watcher.send('MULTI');
      return watcher.send('EXEC');
    });
    expect(await ring.time.run(Promise.all(replies))).to.deep.equal([[], '*nil']);
  });
});

describe('WATCH on a collection that was deleted and recreated', () => {
  it('does not abort EXEC when only one owner has reloaded the collection from disk', async () => {
    const ring = await new SimRing(75, { nodes: 3 }).bootstrap();
    const keyOf = async (prefix: string, node: number): Promise<string> => {
      for (let n = 0; ; n += 1) {
        const [name] = (await ring.run(0, 'DYN.RING', 'OWNERS', prefix + n)) as readonly string[];
        if (name === ring.at(node).host) return prefix + n;
      }
    };
    const [set, count] = [await keyOf('set', 0), await keyOf('count', 1)];
    const client = ring.connect(1);
    const last = async (...lines: readonly string[]): Promise<unknown> => {
      const replies = lines.map((line) => client.send(...line.split(' ')));
      return (await ring.time.run(Promise.all(replies))).at(-1);
    };
    await last('MULTI', `SADD ${set} old`, `INCR ${count}`, 'EXEC');
    await last(`DEL ${set}`, `SADD ${set} x y`);
    await ring.time.advance(8000);
    await ring.time.run(ring.stop(0));
    await ring.time.run(ring.start(0));
    await ring.time.advance(5000);
    expect(await last(`WATCH ${set}`, 'MULTI', `INCR ${count}`, 'EXEC')).to.deep.equal([2]);
  });
});

describe('a script that removes the first field of a hash and then accesses an undeclared key', () => {
  it('removes the same field when it is rerun', async () => {
    const ring = await new SimRing(76, { nodes: 3 }).bootstrap();
    await ring.run(0, 'HSET', 'tasks', 'z', 1, 'a', 1, 'm', 1);
    const source = `local first = redis.call('HKEYS', KEYS[1])[1]
      redis.call('HDEL', KEYS[1], first)
      redis.call('HSET', 'job:' .. first, 'state', 'taken')
      return first`;
    expect(await ring.run(0, 'EVAL', source, 1, 'tasks')).to.equal('z');
  });
});

describe('a script that derives a key name from the time', () => {
  it('sees the same time when it runs again to lock that key', async () => {
    const ring = await new SimRing(77, { nodes: 3 }).bootstrap();
    await ring.run(0, 'SET', 'lock', 1, 'PX', 10_000_000);
    const source = `redis.call('INCR', KEYS[1])
      return redis.call('INCR', 'at:' .. redis.call('PTTL', KEYS[1]))`;
    const counts = ['EVAL', "return redis.call('INCR', KEYS[1])", 1, 'lock'];
    const replies = await pipeline(ring, 0, [counts, counts, ['EVAL', source, 1, 'lock'], counts]);
    expect(replies.join()).to.equal('2,3,1,5');
    expect(await ring.run(0, 'KEYS', 'at:*')).to.have.length(1);
  });
});

describe('a script that accesses many uncached keys', () => {
  /** Returns how many runs a script needs to read `count` hashes, executing `work` after each. */
  async function runsFor(ring: SimRing, count: number, work = ''): Promise<number> {
    for (const node of ring.present) await ring.run(node, 'CONFIG', 'RESETSTAT');
    const loop = `for i = 0, ${count - 1} do sum = sum + redis.call('hlen', 'h' .. i) ${work} end`;
    expect(await ring.run(0, 'EVAL', `local sum = 0 ${loop} return sum`, 0)).to.equal(count);
    let lookups = 0;
    for (const node of ring.present) {
      const stats = await ring.info(node, 'stats');
      lookups += Number(stats.get('keyspace_hits')) + Number(stats.get('keyspace_misses'));
    }
    return lookups / count;
  }

  for (const nodes of [1, 3]) {
    it(`needs at most five runs even with heavy computation between keys, on ${nodes} node(s)`, async () => {
      const ring = await new SimRing(6, { nodes }).bootstrap();
      for (const at of numbers(200))
        for (const value of ['packed', 'v']) await ring.run(0, 'HSET', `h${at}`, 'f', value);
      await restart(ring);
      expect(await runsFor(ring, 200, 'for j = 1, 10000 do end')).to.be.within(1, 5);
    });
  }

  it('needs at most five runs as its keys gradually outgrow the cache', async () => {
    const ring = await new SimRing(7, { nodes: 1 }).bootstrap();
    let maxRuns = 0;
    for (const at of numbers(500)) {
      // The second write gives the field a row, so that the hash must be loaded.
      for (const value of ['packed', 'v']) await ring.run(0, 'HSET', `h${at}`, 'f', value);
      if (at % 10 === 9) maxRuns = Math.max(maxRuns, await runsFor(ring, at + 1));
    }
    expect(maxRuns).to.be.within(2, 5);
  });
});
