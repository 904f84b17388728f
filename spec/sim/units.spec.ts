/** Transactions in a ring whose nodes fail and recover. */
import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

const keys = Array.from({ length: 60 }, (_, number) => `key${number}`);

describe('a transaction while one owner is down', () => {
  it('writes all its keys correctly while hints accumulate for that owner', async () => {
    const ring = await new SimRing(81, { nodes: 3 }).found();
    ring.crash(2, 'process');
    await ring.time.advance(1500);
    const script = 'for _, key in ipairs(KEYS) do redis.call("SET", key, ARGV[1]) end return 1';
    for (let round = 1; round <= 10; round += 1) {
      const value = `${round}`.repeat(900 + round);
      const answer = await ring.run(round % 2, 'EVAL', script, keys.length, ...keys, value);
      expect(answer, `round ${round}`).to.equal(1);
      const held = await ring.run(0, 'MGET', ...keys);
      expect(held, `round ${round}`).to.deep.equal(keys.map(() => value));
    }
  });
});

describe('a transaction that holds leases from other nodes', () => {
  it('continues with the next owner soon after a granting node is partitioned', async () => {
    const script = 'for _, key in ipairs(KEYS) do redis.call("INCR", key) end return 1';
    const some = keys.slice(0, 6);
    for (let afterMs = 1; afterMs <= 4; afterMs += 0.5) {
      const ring = await new SimRing(83, { nodes: 3 }).found();
      await ring.run(2, 'EVAL', script, some.length, ...some);
      const beganMs = ring.time.nowMs;
      const answer = ring.begin(2, ring.session(2), 'EVAL', script, some.length, ...some);
      await ring.time.advance(afterMs);
      ring.split();
      expect(await ring.time.run(answer), `cut after ${afterMs} ms`).to.equal(1);
      expect(ring.time.nowMs - beganMs, `cut after ${afterMs} ms`).to.be.below(2000);
    }
  });
});

describe('a transaction on strings while two of three owners are down', () => {
  let ring: SimRing;
  let left: number;
  let gone: readonly number[];
  const exec = async (...lines: readonly string[]): Promise<unknown> => {
    const connection = ring.connect(left);
    const watches = lines.filter((line) => line.startsWith('WATCH'));
    const all = [...watches, 'MULTI', ...lines.slice(watches.length), 'EXEC'];
    const replies = all.map((line) => connection.send(...line.split(' ')));
    return (await ring.time.run(Promise.all(replies))).at(-1);
  };

  beforeEach(async () => {
    ring = await new SimRing(85, { nodes: 5 }).found();
    const names = (await ring.run(0, 'DYN.RING', 'OWNERS', '{k}')) as string[];
    [left = 0, ...gone] = names.map((name) => Number(name.slice(1)) - 1);
    await ring.run(0, 'MSET', '{k}cold', 1, '{k}old', 1);
    await ring.run(0, 'HSET', '{k}hash', 'field', 1);
    for (const index of gone) ring.crash(index, 'process');
    await ring.time.advance(3000);
  });

  it('overwrites keys and updates hinted keys with a sloppy quorum, like single commands', async () => {
    expect(await exec('SET {k}a 1', 'EXPIRE {k}a 900', 'SET {k}old 2')).to.eql(['+OK', 1, '+OK']);
    expect(await exec('WATCH {k}a', 'INCR {k}a', 'MSET {k}b 7')).to.eql([2, '+OK']);
    expect(await ring.run(left, 'COPY', '{k}a', '{k}c', 'REPLACE')).to.equal(1);
    expect(await ring.run(left, 'RENAME', '{k}b', '{k}d')).to.equal('+OK');
    expect(await ring.run(left, 'EVAL', "return redis.call('INCR', KEYS[1])", 1, '{k}c')).to.eql(3);
  });

  it('survives on fallback nodes if the last owner fails permanently', async () => {
    expect(await exec('SET {k}a 1', 'SET {k}old 2')).to.eql(['+OK', '+OK']);
    ring.crash(left, 'power');
    await ring.time.run(Promise.all(gone.map((index) => ring.start(index))));
    await ring.time.advance(30_000);
    expect(await ring.run(gone[0] ?? 0, 'MGET', '{k}a', '{k}old')).to.eql(['1', '2']);
  });

  it('is refused if it reads and writes two keys, since returning owners could undo half of it', async () => {
    await ring.run(left, 'MSET', '{k}ann', 5, '{k}bob', 5);
    expect(await exec('DECR {k}ann', 'INCR {k}bob')).to.match(/^-UNAVAILABLE/);
    const swap = ['WATCH {k}ann {k}bob', 'MSET {k}ann 4 {k}bob 6'];
    expect(await exec(...swap)).to.match(/^-UNAVAILABLE/);
    expect(await ring.run(left, 'MGET', '{k}ann', '{k}bob')).to.eql(['5', '5']);
  });

  /** Finds a key with the same coordinator that still has a quorum of owners. */
  const soundKey = async (): Promise<string> => {
    for (let at = 0; ; at += 1) {
      const names = (await ring.run(left, 'DYN.RING', 'OWNERS', `k${at}`)) as readonly string[];
      const up = names.filter((name) => !gone.includes(Number(name.slice(1)) - 1));
      if (up.length > 1 && up[0] === `n${left + 1}`) return `k${at}`;
    }
  };

  it('is refused if it updates two keys and only the first has a quorum of owners', async () => {
    const sound = await soundKey();
    await ring.run(left, 'SET', '{k}bob', 5);
    expect(await exec(`DECR ${sound}`, 'INCR {k}bob')).to.match(/^-UNAVAILABLE/);
    expect(await ring.run(left, 'MGET', sound, '{k}bob')).to.eql([null, '5']);
  });

  it('does not fail transactions on healthy keys that were queued with it', async () => {
    const sound = await soundKey();
    const answers = keys.map((_, at) => {
      const connection = ring.connect(left);
      void connection.send('MULTI');
      void connection.send('LLEN', sound);
      if (at % 5 === 4) void connection.send('LLEN', '{k}list');
      return connection.send('EXEC');
    });
    for (const [at, answer] of (await ring.time.run(Promise.all(answers))).entries()) {
      expect(`${answer}`, `client ${at}`).to.match(at % 5 === 4 ? /^-UNAVAILABLE/ : /^0$/);
    }
  });

  it('is not refused because a concurrent transaction lacks a quorum', async () => {
    const answers = keys.map((key, at) => {
      const connection = ring.connect(left);
      void connection.send('MULTI');
      void connection.send(...(at % 2 === 0 ? ['SET', `{k}${key}`, 1] : ['INCR', '{k}cold']));
      return connection.send('EXEC');
    });
    for (const [at, answer] of (await ring.time.run(Promise.all(answers))).entries()) {
      expect(`${answer}`, `client ${at}`).to.match(at % 2 === 0 ? /^\+OK/ : /^-UNAVAILABLE/);
    }
  });

  it('is refused entirely if it uses a collection or reads a key without a read quorum', async () => {
    const needingOwners = [
      ['INCR {k}cold'],
      ['GET {k}cold', 'SET {k}cold 2'],
      ['SET {k}cold 2 NX'],
      ['SETEX {k}cold 0 2', 'INCR {k}cold'],
      ['SET {k}cold 2', 'MOVE {k}cold 1'],
      ['COPY {k}a {k}cold'],
      ['HSET {k}hash field 2'],
      ['SET {k}new 1', 'DEL {k}new', 'SADD {k}new member'],
    ];
    await ring.run(left, 'SET', '{k}a', 'before');
    for (const lines of needingOwners) {
      expect(await exec('SET {k}a after', ...lines), lines.join('; ')).to.match(/^-UNAVAILABLE/);
      expect(await ring.run(left, 'GET', '{k}a')).to.equal('before');
    }
  });
});

describe('a partly forwarded transaction', () => {
  it('appears in MONITOR in command order, with the database of each command', async () => {
    const ring = await new SimRing(86, { nodes: 5 }).found();
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'key')) as readonly string[];
    const node = ring.present.find((at) => !owners.includes(`n${at + 1}`)) ?? 0;
    const monitor = ring.connect(node);
    await ring.time.run(monitor.send('MONITOR'));
    const client = ring.connect(node);
    const lines = ['MULTI', 'CLIENT ID', 'SELECT 1', 'SET key 1', 'SELECT 0', 'EXEC'];
    await ring.time.run(Promise.all(lines.map((line) => client.send(...line.split(' ')))));
    const shown = ring.at(node).messagesTo(monitor.session);
    const brief = shown.map((line) => /\[(\d+) .*?\] "(\w+)"/.exec(`${line}`)?.slice(1).join(' '));
    expect(brief).to.eql(['0 MULTI', '0 CLIENT', '1 SELECT', '1 SET', '0 SELECT', '0 EXEC']);
  });
});
