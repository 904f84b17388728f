/** With `sloppy-reads`, the remaining owner of a key answers reads (rule: sloppy reads). */

import { expect } from 'chai';
import { SplitRing } from './split-ring.ts';

const refused = /^-UNAVAILABLE/;

describe('sloppy reads', () => {
  let ring: SplitRing;
  /** A hash tag with one owner on the minority side, and a key with none. */
  let tag = '';
  let ownerless = '';

  /** Runs commands in which `@` stands for the tag. */
  const on = (node: number, ...commands: string[]) =>
    ring.on(node, ...commands.map((command) => command.replaceAll('@', `{${tag}}`)));

  before(async () => {
    ring = await SplitRing.start(1, { 'sloppy-reads': 'yes' });
    [tag, ownerless] = [await ring.newKey(1), await ring.newKey(0)];
    await on(
      3,
      'SET @text v',
      'HSET @hash f v',
      'RPUSH @list a b',
      'SADD @set m',
      'ZADD @zset 1 m',
    );
    await on(
      3,
      'XADD @stream 1-1 f v',
      'PFADD @log a',
      'HSET @cart milk 1',
      'HSET @old f v',
      'PEXPIRE @old 1500',
    );
    await on(3, 'SET @brief v PX 1500', `SET ${ownerless} v`);
    await ring.split();
  });

  for (const [command, expected] of [
    ['GET @text', 'v'],
    ['GET @none', null],
    ['GET @brief', null],
    ['MGET @text @none', ['v', null]],
    ['EXISTS @text @hash @old', 2],
    ['TYPE @list', '+list'],
    ['TTL @hash', -1],
    ['HVALS @hash', ['v']],
    ['HLEN @old', 0],
    ['LRANGE @list 0 -1', ['a', 'b']],
    ['SINTERCARD 2 @set @set', 1],
    ['ZRANGE @zset 0 -1', ['m']],
    ['XLEN @stream', 1],
    ['PFCOUNT @log', 1n],
    ['MULTI;GET @text;HGET @hash f;EXEC', ['v', 'v']],
  ] as const) {
    it(`answers ${command} on the owner and through another node`, async () => {
      for (const node of [0, 1]) {
        const before = await ring.total('reads_sloppy');
        expect(await on(node, ...command.split(';'))).to.deep.equal(expected);
        expect(await ring.total('reads_sloppy')).to.be.above(before);
      }
    });
  }

  for (const commands of [
    "EVAL_RO return(redis.call('GET',KEYS[1])) 1 @text",
    'WATCH @text',
    'LPOP @list',
    'MULTI;GET @text;SADD @set n;EXEC',
    'HELLO 3;CLIENT TRACKING ON;GET @text',
    'DYN.POLICY QUORUM-STRICT YES;GET @text',
    'DYN.POLICY SLOPPY-READS NO;HLEN @hash',
  ]) {
    it(`refuses ${commands}`, async () => {
      for (const node of [0, 1]) expect(await on(node, ...commands.split(';'))).to.match(refused);
    });
  }

  it('answers XREAD only if it does not block', async () => {
    expect(JSON.stringify(await on(0, 'XREAD STREAMS @stream 0'))).to.include('1-1');
    expect(JSON.stringify(await on(0, 'XREAD BLOCK 50 STREAMS @stream 0'))).not.to.include('1-1');
  });

  it('takes the most specific setting', async () => {
    await ring.ring.run(0, 'CONFIG', 'SET', 'sloppy-reads-db', '1 no');
    expect(await on(0, 'SELECT 1', 'HLEN @hash')).to.match(refused);
    expect(await on(0, 'SELECT 1', 'DYN.POLICY SLOPPY-READS YES', 'HLEN @hash')).to.equal(0);
    expect(await on(0, 'DYN.POLICY SLOPPY-READS NO', 'RESET', 'HLEN @hash')).to.equal(1);
  });

  it('shows the sloppy writes of its side', async () => {
    expect(await on(0, 'HSET @cart eggs 2', 'EXPIRE @cart 100', 'HKEYS @cart')).to.have.members([
      'milk',
      'eggs',
    ]);
    expect(await on(1, 'DEL @cart', 'HSET @cart tea 1', 'HKEYS @cart')).to.deep.equal(['tea']);
  });

  it('refuses a collection that still contains expired elements', async () => {
    expect(await on(0, 'HSET @old g w', 'HKEYS @old')).to.match(refused);
  });

  it('never answers from a fallback', async () => {
    expect(await on(0, `GET ${ownerless}`)).to.match(refused);
    expect(await on(0, `SADD {${ownerless}}set m`, `SCARD {${ownerless}}set`)).to.match(refused);
  });

  it('never answers from an owner that has lost records', async () => {
    for (const node of [0, 1]) {
      const { disk } = ring.ring.at(node);
      if (disk.drop((key) => key.includes(`{${tag}}zset`)) > 0)
        disk.reportDamage?.('a simulated block is damaged');
    }
    for (const node of [0, 1])
      for (const command of ['GET @text', 'HLEN @none'])
        expect(await on(node, command)).to.match(refused);
  });
});
