/** Writes on the smaller side of a network partition, and their merge once it heals. */

import { expect } from 'chai';
import { SplitRing } from './split-ring.ts';

const refused = /^-UNAVAILABLE/;

for (const [owners, role] of [
  [1, 'owner'],
  [0, 'fallback'],
] as const) {
  describe(`sloppy writes on ${owners === 1 ? 'a lone owner' : 'a fallback'}`, () => {
    let ring: SplitRing;
    let key: string;
    beforeEach(async () => {
      ring = await SplitRing.start(770 + owners);
      key = await ring.newKey(owners);
    });

    it('merge with the other side, are counted and leave nothing behind', async () => {
      const cases = [
        ['HSET @ # 1', 'HKEYS @'],
        ['SADD @ #', 'SMEMBERS @'],
        ['RPUSH @ #', 'LRANGE @ 0 -1'],
        ['ZADD @ CH 1 #', 'ZRANGE @ 0 -1'],
        ['GEOADD @ 1 1 #', 'ZRANGE @ 0 -1'],
      ].map((pair, at) => pair.map((command) => command.replace('@', `{${key}}${at}`)));
      const add = (node: number, item: string) =>
        ring.on(node, ...cases.map(([write = '']) => write.replace('#', item)));
      await add(3, 'old');
      await ring.split();
      await add(0, 'a');
      await add(1, 'b');
      await add(3, 'c');
      expect(await ring.total(`writes_sloppy_${role}`)).to.equal(2 * cases.length);
      await ring.heal();
      for (const [, read = ''] of cases)
        expect(await ring.minority(read), read).to.have.members(['old', 'a', 'b', 'c']);
      await ring.untilZero('unowned_records_pending');
    });

    it('exclude commands that depend on missing data, also after an accepted write', async () => {
      await ring.split();
      expect(await ring.minority(`RPUSH ${key} job`)).to.equal(1);
      const commands = [
        ...['LPOP @', 'LSET @ 0 x', 'LTRIM @ 1 0', 'RPUSHX @ x', 'LLEN @', 'EXISTS @', 'SETNX @ 1'],
        ...[
          'EXPIRE @ 9 NX',
          'INCR {@}n',
          'HINCRBY {@}n f 1',
          'ZADD {@}n INCR 1 m',
          'ZADD {@}n GT 1 m',
        ],
        ...[
          'HSETNX {@}n f 1',
          'XADD {@}n 1-1 f *',
          'APPEND {@}n x',
          'RENAME @ {@}n',
          'GETDEL {@}n',
        ],
        ...[
          "EVAL redis.call('SADD',KEYS[1],1) 1 {@}n",
          'MULTI;RPUSH @ x;LPOP @;EXEC',
          'WATCH @;MULTI;RPUSH @ x;EXEC',
        ],
      ];
      for (const command of commands)
        expect(await ring.minority(...command.replaceAll('@', key).split(';')), command).to.match(
          refused,
        );
      await ring.heal();
      expect(await ring.majority(`LRANGE ${key} 0 -1`)).to.deep.equal(['job']);
      expect(await ring.majority(`EXISTS {${key}}n`)).to.equal(0);
    });

    it('keep an expiry that either side has set', async () => {
      const [old, theirs, ours, longer] = ['a', 'b', 'c', 'd'].map((name) => `{${key}}${name}`);
      await ring.majority(
        `HSET ${old} f 1`,
        `EXPIRE ${old} 500`,
        `HSET ${longer} f 1`,
        `EXPIRE ${longer} 5`,
      );
      await ring.split();
      await ring.minority(`HSET ${old} g 1`, `HSET ${theirs} g 1`);
      for (const name of [ours, longer])
        expect(
          await ring.minority('MULTI', `HSET ${name} g 1`, `EXPIRE ${name} 500`, 'EXEC'),
        ).to.deep.equal([1, 1]);
      await ring.majority(`HSET ${theirs} f 1`, `EXPIRE ${theirs} 500`, `HSET ${ours} f 1`);
      await ring.ring.time.advance(5000);
      await ring.heal();
      for (const name of [old, theirs, ours, longer]) {
        expect(await ring.majority(`TTL ${name}`), name).to.be.within(450, 500);
        expect(await ring.majority(`HKEYS ${name}`), name).to.have.members(['f', 'g']);
        expect(await ring.minority(`TTL ${name}`), name).to.be.within(450, 500);
      }
    });

    it('expire exactly the elements that were written before the expiry', async () => {
      const [gone, reused, cut] = ['a', 'b', 'c'].map((name) => `{${key}}${name}`);
      for (const name of [gone, reused, cut]) await ring.majority(`SADD ${name} old`);
      await ring.split();
      await ring.majority(`EXPIRE ${gone} 2`, `EXPIRE ${reused} 2`);
      await ring.minority(
        `SADD ${gone} early`,
        `SADD ${reused} early`,
        `SADD ${cut} early`,
        `EXPIRE ${cut} 2`,
      );
      await ring.ring.time.advance(4000);
      await ring.minority(`SADD ${reused} late`);
      await ring.majority(`SADD ${cut} late`);
      await ring.heal();
      expect(await ring.majority(`EXISTS ${gone}`)).to.equal(0);
      expect(await ring.majority(`SMEMBERS ${gone}`)).to.deep.equal([]);
      for (const name of [reused, cut]) {
        expect(await ring.majority(`SMEMBERS ${name}`), name).to.deep.equal(['late']);
        expect(await ring.majority(`TTL ${name}`), name).to.equal(-1);
      }
    });

    it('neither hide a value of another type nor restore deleted elements', async () => {
      const [text, list] = [`{${key}}a`, `{${key}}b`];
      await ring.majority(`SADD ${key} old`);
      await ring.split();
      await ring.majority(`SET ${text} v`, `RPUSH ${list} v`, `DEL ${key}`);
      await ring.minority(`SADD ${text} new`, `SADD ${list} new`, `SADD ${key} new`);
      await ring.heal();
      for (const delayMs of [0, 5000]) {
        await ring.ring.time.advance(delayMs);
        expect(await ring.majority(`GET ${text}`)).to.equal('v');
        expect(await ring.majority(`LRANGE ${list} 0 -1`)).to.deep.equal(['v']);
        expect(await ring.majority(`SMEMBERS ${key}`)).to.deep.equal(['new']);
      }
    });

    it(`${owners === 1 ? 'include' : 'exclude'} removals and the expiry of an existing key`, async () => {
      const [text, lease] = [`{${key}}a`, `{${key}}b`];
      await ring.majority(`SADD ${key} x y`, `SET ${text} v`, `SET ${lease} v`);
      await ring.split();
      for (const command of [`SREM ${key} x`, `DEL ${text}`, `EXPIRE ${lease} 500`])
        expect(`${await ring.minority(command)}`, command).to.match(owners === 1 ? /^1$/ : refused);
      expect(await ring.minority(`SETNX ${text} lock`)).to.match(refused);
      await ring.heal();
      expect(await ring.majority(`SCARD ${key}`)).to.equal(2 - owners);
      expect(await ring.majority(`EXISTS ${text}`)).to.equal(1 - owners);
      expect(await ring.majority(`PERSIST ${lease}`)).to.equal(owners);
    });

    it('all reach a client that drains the key during the handoff', async () => {
      const items = Array.from({ length: 300 }, (_, at) => `${1000 - at}`);
      await ring.split();
      await ring.minority(...items.map((item) => `SADD ${key} ${item}`));
      ring.reconnect();
      const drained: string[] = [];
      for (let round = 0; round < 1500 && drained.length < items.length; round += 1) {
        const reply = await ring.majority('MULTI', `SMEMBERS ${key}`, `DEL ${key}`, 'EXEC');
        if (Array.isArray(reply)) drained.push(...reply[0]);
        await ring.ring.time.advance(2);
      }
      expect(drained).to.have.members(items);
    });

    it('follow the settings of the connection, the database and the node, in that order', async () => {
      await ring.split();
      for (const node of [0, 1]) {
        const [sadd, incr] = [`SADD ${key} m${node}`, `INCR {${key}}n${node}`];
        const [set, get] = [`SET {${key}}s v`, `GET {${key}}s`];
        expect(await ring.on(node, set, get)).to.equal('v');
        for (const command of [sadd, incr, set, get])
          expect(
            await ring.on(node, 'DYN.POLICY QUORUM-STRICT yes SLOPPY-INCREMENTS yes', command),
            command,
          ).to.match(refused);
        expect(await ring.on(node, 'DYN.POLICY sloppy-increments YES', incr)).to.equal(1);
        expect(await ring.on(node, 'DYN.POLICY sloppy-increments YES', 'RESET', incr)).to.match(
          refused,
        );
        await ring.ring.run(
          node,
          'CONFIG',
          'SET',
          'sloppy-increments',
          'yes',
          'sloppy-increments-db',
          '2 no',
          'quorum-strict-db',
          '1 yes',
        );
        expect(await ring.on(node, incr)).to.equal(2);
        expect(await ring.on(node, 'SELECT 2', incr)).to.match(refused);
        expect(await ring.on(node, 'SELECT 1', sadd)).to.match(refused);
        expect(await ring.on(node, 'SELECT 1', 'DYN.POLICY QUORUM-STRICT no', sadd)).to.equal(1);
      }
    });
  });
}
