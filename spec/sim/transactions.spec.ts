/** Transactions in a ring whose nodes fail and recover. */

import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

const keys = Array.from({ length: 60 }, (_, number) => `key${number}`);

describe('a transaction while one owner is down', () => {
  it('writes all its keys correctly while hints accumulate for that owner', async () => {
    const ring = await new SimRing(81, { nodes: 3 }).bootstrap();
    ring.crash(2, 'process');
    await ring.time.advance(1500);
    const script = 'for _, key in ipairs(KEYS) do redis.call("SET", key, ARGV[1]) end return 1';
    for (let round = 1; round <= 10; round += 1) {
      const value = `${round}`.repeat(900 + round);
      const reply = await ring.run(round % 2, 'EVAL', script, keys.length, ...keys, value);
      expect(reply, `round ${round}`).to.equal(1);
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
      const ring = await new SimRing(83, { nodes: 3 }).bootstrap();
      await ring.run(2, 'EVAL', script, some.length, ...some);
      const startedMs = ring.time.nowMs;
      const reply = ring.begin(2, ring.session(2), 'EVAL', script, some.length, ...some);
      await ring.time.advance(afterMs);
      ring.isolateFirstNode();
      expect(await ring.time.run(reply), `cut after ${afterMs} ms`).to.equal(1);
      expect(ring.time.nowMs - startedMs, `cut after ${afterMs} ms`).to.be.below(2000);
    }
  });
});

describe('a transaction on strings while two of three owners are down', () => {
  let ring: SimRing;
  let survivor: number;
  let downOwners: readonly number[];
  const exec = async (...lines: readonly string[]): Promise<unknown> => {
    const connection = ring.connect(survivor);
    const watches = lines.filter((line) => line.startsWith('WATCH'));
    const all = [...watches, 'MULTI', ...lines.slice(watches.length), 'EXEC'];
    const replies = all.map((line) => connection.send(...line.split(' ')));
    return (await ring.time.run(Promise.all(replies))).at(-1);
  };

  beforeEach(async () => {
    ring = await new SimRing(85, { nodes: 5 }).bootstrap();
    const names = (await ring.run(0, 'DYN.RING', 'OWNERS', '{k}')) as string[];
    [survivor = 0, ...downOwners] = names.map((name) => Number(name.slice(1)) - 1);
    await ring.run(0, 'MSET', '{k}cold', 1, '{k}old', 1);
    await ring.run(0, 'HSET', '{k}hash', 'field', 1);
    for (const index of downOwners) ring.crash(index, 'process');
    await ring.time.advance(3000);
  });

  it('overwrites keys and updates hinted keys with a sloppy quorum, like single commands', async () => {
    expect(await exec('SET {k}a 1', 'EXPIRE {k}a 900', 'SET {k}old 2')).to.eql(['+OK', 1, '+OK']);
    expect(await exec('WATCH {k}a', 'INCR {k}a', 'MSET {k}b 7')).to.eql([2, '+OK']);
    expect(await ring.run(survivor, 'COPY', '{k}a', '{k}c', 'REPLACE')).to.equal(1);
    expect(await ring.run(survivor, 'RENAME', '{k}b', '{k}d')).to.equal('+OK');
    expect(
      await ring.run(survivor, 'EVAL', "return redis.call('INCR', KEYS[1])", 1, '{k}c'),
    ).to.eql(3);
  });

  it('survives on fallback nodes if the last owner fails permanently', async () => {
    expect(await exec('SET {k}a 1', 'SET {k}old 2')).to.eql(['+OK', '+OK']);
    ring.crash(survivor, 'power');
    await ring.time.run(Promise.all(downOwners.map((index) => ring.start(index))));
    await ring.time.advance(30_000);
    expect(await ring.run(downOwners[0] ?? 0, 'MGET', '{k}a', '{k}old')).to.eql(['1', '2']);
  });

  it('is refused if it reads and writes two keys, since returning owners could undo half of it', async () => {
    await ring.run(survivor, 'MSET', '{k}ann', 5, '{k}bob', 5);
    expect(await exec('DECR {k}ann', 'INCR {k}bob')).to.match(/^-UNAVAILABLE/);
    const swap = ['WATCH {k}ann {k}bob', 'MSET {k}ann 4 {k}bob 6'];
    expect(await exec(...swap)).to.match(/^-UNAVAILABLE/);
    expect(await ring.run(survivor, 'MGET', '{k}ann', '{k}bob')).to.eql(['5', '5']);
  });

  /** Finds a key with the same coordinator that still has a quorum of owners. */
  const findHealthyKey = async (): Promise<string> => {
    for (let at = 0; ; at += 1) {
      const names = (await ring.run(survivor, 'DYN.RING', 'OWNERS', `k${at}`)) as readonly string[];
      const up = names.filter((name) => !downOwners.includes(Number(name.slice(1)) - 1));
      if (up.length > 1 && up[0] === `n${survivor + 1}`) return `k${at}`;
    }
  };

  it('is refused if it updates two keys and only the first has a quorum of owners', async () => {
    const healthy = await findHealthyKey();
    await ring.run(survivor, 'SET', '{k}bob', 5);
    expect(await exec(`DECR ${healthy}`, 'INCR {k}bob')).to.match(/^-UNAVAILABLE/);
    expect(await ring.run(survivor, 'MGET', healthy, '{k}bob')).to.eql([null, '5']);
  });

  it('does not fail transactions on healthy keys that were queued with it', async () => {
    const healthy = await findHealthyKey();
    const replies = keys.map((_, at) => {
      const connection = ring.connect(survivor);
      void connection.send('MULTI');
      void connection.send('LLEN', healthy);
      if (at % 5 === 4) void connection.send('LLEN', '{k}list');
      return connection.send('EXEC');
    });
    for (const [at, reply] of (await ring.time.run(Promise.all(replies))).entries()) {
      expect(`${reply}`, `client ${at}`).to.match(at % 5 === 4 ? /^-UNAVAILABLE/ : /^0$/);
    }
  });

  it('is not refused because a concurrent transaction lacks a quorum', async () => {
    const replies = keys.map((key, at) => {
      const connection = ring.connect(survivor);
      void connection.send('MULTI');
      void connection.send(...(at % 2 === 0 ? ['SET', `{k}${key}`, 1] : ['INCR', '{k}cold']));
      return connection.send('EXEC');
    });
    for (const [at, reply] of (await ring.time.run(Promise.all(replies))).entries()) {
      expect(`${reply}`, `client ${at}`).to.match(at % 2 === 0 ? /^\+OK/ : /^-UNAVAILABLE/);
    }
  });

  it('is refused entirely if it reads a collection or a key without a read quorum', async () => {
    const needingOwners = [
      ['INCR {k}cold'],
      ['GET {k}cold', 'SET {k}cold 2'],
      ['SET {k}cold 2 NX'],
      ['SETEX {k}cold 0 2', 'INCR {k}cold'],
      ['SET {k}cold 2', 'MOVE {k}cold 1'],
      ['COPY {k}a {k}cold'],
      ['HSETNX {k}hash field 2'],
      ['SET {k}new 1', 'DEL {k}new', 'SADD {k}new member', 'SCARD {k}new'],
    ];
    await ring.run(survivor, 'SET', '{k}a', 'before');
    for (const lines of needingOwners) {
      expect(await exec('SET {k}a after', ...lines), lines.join('; ')).to.match(/^-UNAVAILABLE/);
      expect(await ring.run(survivor, 'GET', '{k}a')).to.equal('before');
    }
  });
});

describe('a partly forwarded transaction', () => {
  it('appears in MONITOR in command order, with the database of each command', async () => {
    const ring = await new SimRing(86, { nodes: 5 }).bootstrap();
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
