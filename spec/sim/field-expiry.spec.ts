/** Hash field expiry in simulated rings (rule: expired fields). */
import { expect } from 'chai';
import { keyFamilies } from '../../lib/storage/engine/keys.ts';
import { SeededRandom } from './seeded-random.ts';
import { SimRing } from './sim-ring.ts';

const range = (length: number) => Array.from({ length }, (_, at) => at);
const pairs = (length: number) => range(length).flatMap((at) => [`f${at}`, at]);
const names = (length: number) => range(length).map((at) => `f${at}`);

function countRows(ring: SimRing, family: number) {
  return ring.present.map(
    (node) =>
      [...ring.at(node).disk.recovered().keys()].filter((key) => key.charCodeAt(0) === family)
        .length,
  );
}

async function expectNothingLeft(ring: SimRing) {
  const isEmpty = () =>
    [keyFamilies.data, keyFamilies.fields].every((family) =>
      countRows(ring, family).every((count) => count === 0),
    );
  for (let waits = 0; waits < 30 && !isEmpty(); waits += 1) await ring.time.advance(10_000);
  expect(isEmpty()).to.equal(true);
}

async function removedFields(ring: SimRing) {
  let sum = 0;
  for (const node of ring.present)
    sum += Number((await ring.info(node, 'stats')).get('expired_subkeys'));
  return sum;
}

for (const nodes of [1, 4]) {
  describe(`hash field expiry on ${nodes} node(s)`, () => {
    it('removes fields that nobody reads, after a restart too, and leaves no rows', async () => {
      const ring = await new SimRing(1, { nodes }).bootstrap();
      await ring.run(0, 'HSETEX', 'all', 'EX', 20, 'FIELDS', 700, ...pairs(700));
      await ring.run(0, 'HSETEX', 'some', 'EX', 20, 'FIELDS', 700, ...pairs(700));
      await ring.run(0, 'HEXPIRE', 'some', 40, 'FIELDS', 10, ...names(10));
      await ring.time.advance(2000);
      for (const node of ring.present) ring.crash(node, 'power');
      await ring.startAll();
      await ring.until(
        async () => (await removedFields(ring)) === 1390,
        60_000,
        'the fields are removed',
      );
      expect([await ring.run(0, 'EXISTS', 'all'), await ring.run(0, 'HLEN', 'some')]).to.deep.equal(
        [0, 10],
      );
      await expectNothingLeft(ring);
    });

    it('expires the fields of a copy, which is stored in chunks', async () => {
      const ring = await new SimRing(2, { nodes }).bootstrap();
      await ring.run(0, 'HSETEX', '{h}', 'EX', 60, 'FIELDS', 1500, ...pairs(1500));
      await ring.run(0, 'HEXPIRE', '{h}', 20, 'FIELDS', 10, ...names(10));
      await ring.run(0, 'RENAME', '{h}', '{h}copy');
      await ring.time.advance(40_000);
      expect(await removedFields(ring)).to.equal(10);
      expect(countRows(ring, keyFamilies.fields).filter((count) => count > 1)).to.deep.equal([]);
      await expectNothingLeft(ring);
    });

    it('aborts a transaction that watches a field while it expires', async () => {
      const ring = await new SimRing(3, { nodes }).bootstrap();
      const client = ring.connect(0);
      await ring.run(0, 'HSET', 'h', 'a', 1, 'b', 2);
      await ring.run(0, 'HPEXPIRE', 'h', 500, 'FIELDS', 1, 'a');
      await ring.time.run(client.send('WATCH', 'h'));
      await ring.time.advance(500);
      await ring.time.run(client.send('MULTI'));
      expect(await ring.time.run(client.send('EXEC'))).to.equal('*nil');
    });
  });
}

describe('hash field expiry under failures', () => {
  const snapshot = `return {redis.call('HLEN', KEYS[1]), redis.call('HKEYS', KEYS[1]), redis.call('TIME')}`;

  for (const seed of range(6)) {
    it(`never shows an expired field or loses another, seed ${seed}`, async () => {
      const directives = { 'quorum-strict': seed % 2 === 0 ? 'no' : 'yes' };
      const ring = await new SimRing(seed, { nodes: 3, directives }).bootstrap();
      const random = new SeededRandom(seed);
      /** Each field is written once, and its name is its expiry time or `kept`. */
      const kept: string[] = [];
      let reads = 0;
      for (const round of range(8)) {
        const victim = random.below(3);
        const others = range(3).filter((node) => node !== victim);
        const isCut = random.below(2) === 0;
        if (isCut)
          for (const other of others) void [ring.cut(victim, other), ring.cut(other, victim)];
        else ring.crash(victim, 'process');
        for (const step of range(20)) {
          const node = random.pick(isCut ? range(3) : others);
          const atMs = Math.round(ring.time.wallMs) + random.below(3000);
          await ring.run(node, 'HSETEX', 'h', 'PXAT', atMs, 'FIELDS', 1, `${atMs}`, 1);
          const name = `kept ${round} ${step}`;
          if (step === 0 && (await ring.run(node, 'HSET', 'h', name, 1)) === 1) kept.push(name);
          await ring.time.advance(random.below(300));
          const reply = await ring.run(node, 'EVAL', snapshot, 1, 'h');
          if (!Array.isArray(reply)) continue;
          const [length, fields, [seconds, micros]] = reply;
          reads += 1;
          expect(fields).to.have.length(length);
          const nowMs = Number(seconds) * 1000 + Math.floor(Number(micros) / 1000);
          expect(
            fields.filter((field: string) => Number(field) < nowMs - ring.clockErrorMs),
          ).to.deep.equal([]);
        }
        if (isCut)
          for (const other of others) void [ring.heal(victim, other), ring.heal(other, victim)];
        await ring.startAll();
      }
      expect(reads).to.be.above(50);
      await ring.until(
        () => countRows(ring, keyFamilies.fields).every((count) => count === 0),
        300_000,
        'the index is empty',
      );
      for (const node of range(3)) {
        const fields = (await ring.run(node, 'HKEYS', 'h')) as string[];
        expect(fields).to.include.members(kept);
        expect(fields.filter((field) => !field.startsWith('kept'))).to.deep.equal([]);
      }
    });
  }

  it('hides expired fields that cannot be removed for lack of a quorum', async () => {
    const ring = await new SimRing(9, { nodes: 3, quorum: [3, 1, 2] }).bootstrap();
    await ring.run(0, 'HSETEX', 'h', 'EX', 10, 'FIELDS', 600, ...pairs(600));
    await ring.run(0, 'HSET', 'h', 'kept', 1);
    ring.isolateFirstNode();
    await ring.time.advance(20_000);
    const reads = [
      ['HLEN'],
      ['HKEYS'],
      ['HGET', 'f1'],
      ['HEXISTS', 'f1'],
      ['HRANDFIELD'],
      ['HRANDFIELD', 5],
      ['HSCAN', 0, 'COUNT', 1000],
      ['HTTL', 'FIELDS', 1, 'f1'],
    ];
    const replies: unknown[] = [];
    for (const [name = '', ...rest] of reads) replies.push(await ring.run(0, name, 'h', ...rest));
    expect(replies).to.deep.equal([
      1,
      ['kept'],
      null,
      0,
      'kept',
      ['kept'],
      ['0', ['kept', '1']],
      [-2],
    ]);
    expect((await ring.info(0, 'stats')).get('expired_subkeys')).to.equal('0');
  });
});

describe('WAITAOF', () => {
  for (const [nodes, copies] of [
    [1, 1],
    [4, 3],
  ] as const) {
    it(`makes a write survive a power failure of ${nodes} node(s)`, async () => {
      const ring = await new SimRing(4, { nodes, directives: { appendfsync: 'no' } }).bootstrap();
      const client = ring.connect(0);
      for (const at of range(10)) await ring.time.run(client.send('SET', at, at));
      expect(await ring.time.run(client.send('WAITAOF', 1, copies - 1, 0))).to.deep.equal([
        1,
        copies - 1,
      ]);
      for (const node of ring.present) ring.crash(node, 'power');
      await ring.startAll();
      expect(await ring.run(0, 'MGET', ...range(10))).to.deep.equal(range(10).map(String));
    });
  }

  it('does not count a member that is down', async () => {
    const ring = await new SimRing(5, { nodes: 3 }).bootstrap();
    ring.crash(2, 'process');
    await ring.time.advance(20_000);
    const client = ring.connect(0);
    await ring.time.run(client.send('SET', 'k', 1));
    expect(await ring.time.run(client.send('WAITAOF', 1, 1, 0))).to.deep.equal([1, 1]);
    expect(await ring.time.run(client.send('WAITAOF', 1, 2, 300))).to.deep.equal([1, 1]);
  });
});
