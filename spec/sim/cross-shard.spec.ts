/** Multi-key commands on keys that have no common owner. */

import { expect } from 'chai';
import type { CommandArg } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';

const names = ['cart', 'board', 'tags', 'news', 'session', 'stock'];

describe('cross-shard commands', () => {
  let ring: SimRing;
  const run = (...words: readonly (string | number)[]): Promise<unknown> => ring.run(1, ...words);
  const all = (kind: string): readonly string[] => names.map((name) => `${name}:${kind}`);
  const sorted = async (...words: readonly (string | number)[]): Promise<unknown> =>
    ((await run(...words)) as readonly string[]).toSorted();

  const haveCommonOwner = async (keys: readonly string[]): Promise<boolean> => {
    const lists: string[][] = [];
    for (const key of keys) lists.push((await run('DYN.RING', 'OWNERS', key)) as string[]);
    const [first = [], ...others] = lists;
    return first.some((owner) => others.every((owners) => owners.includes(owner)));
  };

  before(async () => {
    ring = await new SimRing(61, { nodes: 7 }).bootstrap();
    for (const [at, name] of names.entries()) {
      await run('SADD', `${name}:set`, 'all', `own${at}`);
      await run('ZADD', `${name}:board`, 1, 'all', at, `own${at}`);
    }
    for (const kind of ['set', 'board']) expect(await haveCommonOwner(all(kind))).to.equal(false);
  });

  it('computes set intersections, unions and differences across shards', async () => {
    const own = names.map((_, at) => `own${at}`);
    expect(await run('SINTER', ...all('set'))).to.deep.equal(['all']);
    expect(await sorted('SUNION', ...all('set'))).to.deep.equal(['all', ...own]);
    expect(await run('SDIFF', ...all('set'))).to.deep.equal(['own0']);
    expect(await run('SINTERCARD', names.length, ...all('set'))).to.equal(1);
    expect(await run('SUNION', ...all('set'), 'cart:board')).to.match(/^-WRONGTYPE/);
  });

  it('combines sorted sets and plain sets across shards', async () => {
    const keys = [...all('board'), 'cart:set'];
    const count = keys.length;
    expect(await run('ZINTER', count, ...keys)).to.deep.equal(['all']);
    expect(await run('ZUNION', count, ...keys, 'AGGREGATE', 'MAX')).to.have.length(7);
    expect(await run('ZDIFF', names.length, ...all('board'))).to.deep.equal(['own0']);
    expect(await run('ZINTERCARD', count, ...keys)).to.equal(1);
    expect(await run('ZUNION', 9, ...keys)).to.equal('-ERR syntax error');
  });

  it('matches single-node replies without transferring a large source key in full', async () => {
    const single = await new SimRing(62, { nodes: 1 }).bootstrap();
    const many = Array.from({ length: 3000 }, (_, at) => `own${at + 1}`);
    const setup = [
      ['SADD', 'large:set', 'all', ...many],
      ['ZADD', 'large:board', '-inf', 'all', ...many.flatMap((name, at) => [at / 10, name])],
      ...names.map((name, at) => ['SADD', `${name}:few`, 'all', 'own0', 'own7', `own${at}`]),
    ];
    for (const words of setup) await Promise.all([run(...words), single.run(0, ...words)]);
    // Replication to the third owner must not count as traffic of the first command.
    await ring.time.advance(1000);
    const few = all('few');
    const count = few.length + 2;
    const [first = '', ...others] = few;
    const missing = others.map((key) => `${key}:missing`);
    for (const words of [
      ['SINTER', 'large:set', ...few],
      ['SINTERCARD', count - 1, ...few, 'large:set'],
      ['SDIFF', first, 'large:set', ...missing],
      ['ZINTER', count, 'large:board', 'large:set', ...few, 'WITHSCORES'],
      ['ZDIFF', count - 1, first, 'large:board', ...missing, 'WITHSCORES'],
      ['SINTER', 'large:board', ...few],
    ]) {
      const before = ring.network.sentBytes;
      expect(await run(...words), `${words}`).to.deep.equal(await single.run(0, ...words));
      expect(ring.network.sentBytes - before, `${words}`).to.be.below(many.join('').length);
    }
  });

  it('serves set operations through every node on a connection that tracks contexts', async () => {
    for (const node of ring.present) {
      const connection = ring.connect(node);
      void connection.send('DYN.CONTEXT', 'TRACK', 'ON');
      const lines = ['SINTER cart:set', 'SUNION cart:set', 'ZUNION 1 cart:set'];
      const replies = lines.map((line) => connection.send(...line.split(' ')));
      for (const reply of await ring.time.run(Promise.all(replies))) {
        expect(reply, `n${node + 1}`).to.have.members(['all', 'own0']);
      }
    }
  });

  it('serves DUMP, RESTORE and RENAME on a context-tracking connection', async () => {
    const dump = Buffer.from(`${await run('DUMP', 'cart:set')}`, 'latin1');
    for (const node of ring.present) {
      const connection = ring.connect(node);
      const send = (...words: readonly CommandArg[]) => ring.time.run(connection.send(...words));
      await send('DYN.CONTEXT', 'TRACK', 'ON');
      expect(await send('DUMP', 'cart:set')).to.equal(dump.toString('latin1'));
      expect(await send('RESTORE', '{copy}', 0, dump, 'REPLACE')).to.equal('+OK');
      expect(await send('RENAME', '{copy}', '{copy}2')).to.equal('+OK');
    }
  });

  it('stores a cross-shard union or intersection', async () => {
    for (let at = 0; at < 7; at += 1) {
      const [set, board] = [`set${at}`, `board${at}`];
      await run('SET', set, 'old');
      expect(await run('SUNIONSTORE', set, ...all('set')), set).to.equal(7);
      expect(await run('SCARD', set)).to.equal(7);
      expect(await run('SINTERSTORE', set, ...all('set'), 'missing')).to.equal(0);
      expect(await run('EXISTS', set)).to.equal(0);
      const weights = ['WEIGHTS', 2, 0, 0, 0, 0, 1.5];
      const stored = run('ZUNIONSTORE', board, names.length, ...all('board'), ...weights);
      expect(await stored, board).to.equal(7);
      expect(await run('ZMSCORE', board, 'all', 'own5')).to.have.length(2);
      expect(await run('ZCOUNT', board, 3.5, 3.5)).to.equal(1);
      expect(await run('ZCOUNT', board, 7.5, 7.5)).to.equal(1);
    }
    expect(await run('SADD', 'set0', 'kept')).to.equal(1);
    expect(await run('SUNIONSTORE', 'set0', 'set0', ...all('set'))).to.equal(8);
  });

  it('runs BITOP across shards', async () => {
    for (const [at, key] of all('bits').entries()) await run('SETBIT', key, at, 1);
    expect(await run('BITOP', 'OR', 'any', ...all('bits'))).to.equal(1);
    expect(await run('BITCOUNT', 'any')).to.equal(names.length);
    expect(await run('BITOP', 'OR', 'cart:bits', ...all('bits'))).to.equal(1);
    expect(await run('BITCOUNT', 'cart:bits')).to.equal(names.length);
  });

  it('runs XREAD and XREADGROUP across shards', async () => {
    for (const key of all('log')) {
      await run('XADD', key, '1-1', 'from', key);
      await run('XGROUP', 'CREATE', key, 'team', 0);
    }
    const zeros = names.map(() => '0');
    const entries = all('log').map((key) => [key, [['1-1', ['from', key]]]]);
    expect(await run('XREAD', 'STREAMS', ...all('log'), ...zeros)).to.deep.equal(entries);
    const read = ['XREADGROUP', 'GROUP', 'team', 'me', 'STREAMS', ...all('log')];
    const fresh = names.map(() => '>');
    expect(await run(...read, ...fresh)).to.deep.equal(entries);
    expect(await run(...read, ...fresh)).to.equal('*nil');
    for (const key of all('log')) await run('XADD', key, '2-1', 'from', key);
    await run('DEL', `${names[1]}:log`);
    expect(await run(...read, ...fresh)).to.match(/^-NOGROUP/);
    expect(await run('XPENDING', 'cart:log', 'team'), 'nothing was delivered').to.include(1);
  });

  it('pops from the first non-empty key across shards', async () => {
    await run('RPUSH', 'news:list', 'a', 'b', 'c');
    const count = names.length;
    expect(await run('LMPOP', count, ...all('list'), 'LEFT')).to.deep.equal(['news:list', ['a']]);
    const waiting = await run('BLMPOP', 1, count, ...all('list'), 'LEFT', 'COUNT', 5);
    expect(waiting).to.deep.equal(['news:list', ['b', 'c']]);
    expect(await run('LMPOP', count, ...all('list'), 'LEFT')).to.equal('*nil');
    await run('ZADD', 'tags:due', 1, 'a', 2, 'b');
    const soonest = await run('ZMPOP', count, ...all('due'), 'MIN');
    expect(soonest).to.have.nested.property('[1][0][0]', 'a');
    const next = await run('BZMPOP', 1, count, ...all('due'), 'MIN');
    expect(next).to.have.nested.property('[1][0][0]', 'b');
  });

  it('serves hash commands and scripts at any node while tracking contexts', async () => {
    const session = ring.session(1);
    const send = (...words: readonly (string | number)[]): Promise<unknown> =>
      ring.time.run(ring.begin(1, session, ...words));
    await send('DYN.CONTEXT', 'TRACK', 'ON');
    for (const key of all('tracked')) {
      expect(await send('HSET', key, 'field', 'value'), key).to.equal(1);
      expect(await send('HVALS', key), key).to.deep.equal(['value']);
      expect(await send('EVAL', "return redis.call('HLEN', KEYS[1])", 1, key), key).to.equal(1);
    }
  });

  it('moves list items between keys that have no common owner', async () => {
    let to = 'done';
    while (await haveCommonOwner(['wait', to])) to = `${to}:`;
    await run('RPUSH', 'wait', 'a', 'b');
    expect(await run('LMOVE', 'wait', to, 'LEFT', 'RIGHT')).to.equal('a');
    expect(await run('BLMOVE', 'wait', to, 'LEFT', 'LEFT', 1)).to.equal('b');
    expect(await run('RPOPLPUSH', 'wait', to)).to.equal(null);
    const waiting = ring.begin(2, ring.session(2), 'BRPOPLPUSH', 'wait', to, 5);
    await ring.time.advance(500);
    await run('RPUSH', 'wait', 'c');
    expect(await ring.time.run(waiting)).to.equal('c');
    // An unacknowledged pop would be requeued after twice the request timeout.
    await ring.time.advance(12_000);
    expect(await run('LRANGE', to, 0, -1)).to.deep.equal(['c', 'b', 'a']);
    expect(await run('EXISTS', 'wait')).to.equal(0);
    await run('SET', to, 'no list');
    await run('RPUSH', 'wait', 'stays');
    expect(await run('LMOVE', 'wait', to, 'LEFT', 'LEFT')).to.match(/^-WRONGTYPE/);
    expect(await run('LRANGE', 'wait', 0, -1)).to.deep.equal(['stays']);
  });
});

describe('a transaction with keyless commands, sent to a node that owns none of its keys', () => {
  let ring: SimRing;
  before(async () => {
    ring = await new SimRing(62, { nodes: 5 }).bootstrap();
  });

  for (const other of ['PUBLISH news 1', 'PING', 'SELECT 0', 'CLIENT GETNAME']) {
    it(`commits for exactly one of several watching clients when it includes ${other}`, async () => {
      const clients = [...ring.present, ...ring.present].map((node) => ring.connect(node));
      await ring.run(0, 'DEL', 'winners');
      await ring.time.run(Promise.all(clients.map((client) => client.send('WATCH', 'winners'))));
      const replies = clients.map((client) => {
        for (const line of ['MULTI', other, 'INCR winners']) client.send(...line.split(' '));
        return client.send('EXEC');
      });
      const won = (await ring.time.run(Promise.all(replies))).filter(Array.isArray);
      expect(won.map(([, count]) => count)).to.deep.equal([1]);
    });
  }

  it('runs a script as the user selected by an earlier AUTH in the transaction', async () => {
    const script = "return redis.call('SET', KEYS[1], 1)";
    for (const node of ring.present) {
      await ring.run(node, 'ACL', 'SETUSER', 'reader', 'on', '>word', '~*', '+@all', '-set');
      const client = ring.connect(node);
      client.send('MULTI');
      client.send('AUTH', 'reader', 'word');
      client.send('EVAL', script, 1, 'guarded');
      await ring.time.run(client.send('EXEC'));
      expect(await ring.run(node, 'EXISTS', 'guarded'), `node ${node}`).to.equal(0);
    }
  });

  it('tracks keys that are read after CLIENT TRACKING in the transaction', async () => {
    for (const node of ring.present) {
      const client = ring.connect(node);
      for (const line of ['HELLO 3', 'MULTI', 'CLIENT TRACKING ON', 'GET cached']) {
        client.send(...line.split(' '));
      }
      await ring.time.run(client.send('EXEC'));
      await ring.run(0, 'SET', 'cached', node);
      await ring.time.advance(100);
      const pushes = ring.at(node).messagesTo(client.session);
      expect(pushes, `node ${node}`).to.deep.equal([['invalidate', ['cached']]]);
    }
  });

  it('returns replies in command order and keeps changes to the connection state', async () => {
    for (const node of ring.present) {
      const client = ring.connect(node);
      const lines =
        'MULTI,CLIENT SETNAME me,SELECT 3,FLUSHDB,SET k v,ECHO x,DBSIZE,EXEC,GET k,CLIENT GETNAME';
      const sent = lines.split(',').map((line) => client.send(...line.split(' ')));
      const replies = await ring.time.run(Promise.all(sent));
      expect(replies.slice(-3)).to.deep.equal([['+OK', '+OK', '+OK', '+OK', 'x', 1], 'v', 'me']);
    }
  });
});

describe('a key whose owners are all down', () => {
  let ring: SimRing;
  let other: number;
  let dump: Buffer;

  before(async () => {
    ring = await new SimRing(63, { nodes: 5 }).bootstrap();
    await ring.run(0, 'SADD', 'gone', 1);
    dump = Buffer.from(`${await ring.run(0, 'DUMP', 'gone')}`, 'latin1');
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'gone')) as readonly string[];
    const isOwner = (node: number): boolean => owners.includes(`n${node + 1}`);
    [other = 0] = ring.present.filter((node) => !isOwner(node));
    for (const node of ring.present.filter(isOwner)) await ring.time.run(ring.stop(node));
  });

  it('returns UNAVAILABLE when the key is the source of a set operation', async () => {
    for (const line of ['SUNION gone', 'SUNIONSTORE to gone', 'ZUNION 1 gone', 'SDIFF gone']) {
      expect(await ring.run(other, ...line.split(' ')), line).to.match(/^-UNAVAILABLE/);
    }
  });

  it('accepts SET but refuses to RESTORE a collection over the string', async () => {
    expect(await ring.run(other, 'SET', '{gone}a', 1)).to.equal('+OK');
    const reply = await ring.run(other, 'RESTORE', '{gone}a', 0, dump, 'REPLACE');
    expect(reply).to.match(/^-UNAVAILABLE/);
  });

  it('refuses the whole transaction if it includes a pop', async () => {
    await ring.run(other, 'SET', '{gone}order', 'open');
    const connection = ring.connect(other);
    const lines = ['MULTI', 'SET {gone}order paid', 'LPOP {gone}queue', 'EXEC'];
    const replies = lines.map((line) => connection.send(...line.split(' ')));
    expect((await ring.time.run(Promise.all(replies))).at(-1)).to.match(/^-UNAVAILABLE/);
    expect(await ring.run(other, 'GET', '{gone}order')).to.equal('open');
  });
});
