/** Stream entries that arrive behind the last ID of a consumer group. */

import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

type Entry = readonly [id: string, fields: readonly [name: string, value: string]];

function valuesIn(reply: unknown): readonly string[] {
  if (reply === '*nil') return [];
  expect(reply).to.be.an('array');
  return (reply as [[string, Entry[]]])[0][1].map(([, [, value]]) => value);
}

describe('late stream entries', () => {
  let ring: SimRing;
  let heal: () => void;
  const run = (node: number, text: string) => ring.run(node, ...text.split(' '));
  const read = async (node: number, group: string, options = '', key = 's') =>
    valuesIn(await run(node, `XREADGROUP GROUP ${group} c ${options}STREAMS ${key} >`));
  const lag = async () => ((await run(1, 'XINFO GROUPS s')) as [{ lag: number }])[0].lag;
  const converge = async (): Promise<void> => {
    heal();
    await ring.time.advance(20_000);
  };

  // Groups g and h read past a, b and c, which only node 0 has.
  beforeEach(async () => {
    ring = await new SimRing(71, { nodes: 3, quorum: [3, 1, 1] }).bootstrap();
    for (const group of 'gh') await run(1, `XGROUP CREATE s ${group} $ MKSTREAM`);
    await run(1, 'XADD s * n first');
    await ring.time.advance(500);
    heal = ring.isolateFirstNode();
    await ring.time.advance(3000);
    for (const value of 'abc') await run(0, `XADD s * n ${value}`);
    await ring.time.advance(50);
    await run(1, 'XADD s * n last');
    for (const group of 'gh') expect(await read(1, group, 'NOACK ')).to.eql(['first', 'last']);
  });

  it('reach every group once, before new entries, and count toward the lag', async () => {
    await converge();
    await run(2, 'XADD s * n new');
    expect(await lag()).to.equal(4);
    expect(await read(2, 'g', 'COUNT 2 ')).to.eql(['a', 'b']);
    expect(await lag()).to.equal(2);
    expect(await read(0, 'g', 'COUNT 2 ')).to.eql(['c', 'new']);
    expect(await lag()).to.equal(0);
    expect(await read(1, 'h', 'NOACK ')).to.eql(['a', 'b', 'c', 'new']);
    for (const group of 'gh') expect(await read(1, group)).to.eql([]);
  });

  it('wake a blocked consumer', async () => {
    const words = 'XREADGROUP GROUP g c COUNT 1 BLOCK 8000 STREAMS s >'.split(' ');
    const reply = ring.begin(1, ring.session(1), ...words);
    await ring.time.advance(100);
    await converge();
    expect(valuesIn(await ring.time.run(reply))).to.have.length(1);
  });

  it('are delivered once across failovers and restarts', async () => {
    await converge();
    for (const [node, value] of ['a', 'b', 'c'].entries()) {
      ring.crash(node, 'process');
      await ring.time.advance(3000);
      expect(await read((node + 1) % 3, 'g', 'COUNT 1 NOACK ')).to.eql([value]);
      await ring.startAll();
      await converge();
    }
    expect(await read(0, 'g')).to.eql([]);
  });

  it('are not delivered again if their own side has read them', async () => {
    expect(await read(0, 'g')).to.eql(['first', 'a', 'b', 'c']);
    await converge();
    expect(await lag()).to.equal(0);
    expect(await read(1, 'g')).to.eql([]);
  });

  it('are skipped by a group that was created or set beyond them', async () => {
    await run(1, 'XGROUP SETID s g $');
    await run(1, 'XGROUP CREATE s i $');
    await converge();
    for (const group of 'gi') expect(await read(1, group)).to.eql([]);
    await run(1, 'XGROUP SETID s h 0');
    expect(await read(1, 'h')).to.eql(['first', 'a', 'b', 'c', 'last']);
    expect(await read(1, 'h')).to.eql([]);
  });

  it('are not delivered after being trimmed or deleted', async () => {
    await converge();
    await run(1, 'XTRIM s MAXLEN 3');
    const [[id]] = (await run(1, 'XRANGE s - +')) as [Entry];
    await run(1, `XDEL s ${id}`);
    expect(await read(1, 'g')).to.eql(['c']);
    expect(await lag()).to.equal(0);
  });

  it('stay undelivered in a copy, and become claimable in a dump', async () => {
    await converge();
    await run(1, 'COPY s {s}copy');
    expect(await read(1, 'g', '', '{s}copy')).to.eql(['a', 'b', 'c']);
    const restore = "return redis.call('RESTORE', KEYS[2], 0, redis.call('DUMP', KEYS[1]))";
    expect(await ring.run(1, 'EVAL', restore, 2, 's', '{s}dump')).to.equal('+OK');
    expect(valuesIn([await run(1, 'XAUTOCLAIM {s}dump g c 60000 0')])).to.eql(['a', 'b', 'c']);
  });
});
