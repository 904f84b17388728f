import { expect } from 'chai';
import fc from 'fast-check';
import { Elements } from '../../../lib/model/collections/elements.ts';

/** Generates batches that set or delete ranges of names, with values of varying length. */
const steps = fc.array(
  fc.record({
    kind: fc.constantFrom<'set' | 'delete'>('set', 'set', 'delete'),
    from: fc.nat(400),
    count: fc.nat(400),
    length: fc.constantFrom(0, 8, 8, 100, 3000, 40_000),
  }),
  { minLength: 1, maxLength: 20 },
);

describe('in-memory collection elements', () => {
  it('sets and deletes elements whose names are too long for a Map to hash', () => {
    const elements = new Elements(1);
    const names = Array.from({ length: 100 }, (_, at) => `${at}`.padStart(17_000, 'x'));
    for (const [at, name] of names.entries()) elements.set(name, `${at}`);
    for (const [at, name] of names.entries()) expect(elements.delete(name)).to.equal(`${at}`);
    expect(elements.size).to.equal(0);
  });

  for (const [storeLabel, maxMap] of [
    ['in a map store', 10_000],
    ['in a slab store', 0],
    ['when switching between map and slab stores', 100],
  ] as const) {
    it(`restores iteration order when removed elements are put back, ${storeLabel}`, () => {
      fc.assert(
        fc.property(fc.uniqueArray(fc.nat(49)), (indexes) => {
          const elements = new Elements(1, maxMap);
          for (let at = 0; at < 50; at += 1) elements.set(`${at * 7}`, `${at}`);
          const listed = (): readonly string[] => Array.from(elements, ({ name }) => name);
          const before = listed();
          const taken = indexes.flatMap((at) => elements.take(`${at * 7}`) ?? []);
          for (const element of taken.reverse()) elements.putBack(element);
          expect(listed()).to.deep.equal(before);
        }),
      );
    });

    it(`behaves like a Map from names to values, ${storeLabel}`, () => {
      fc.assert(
        fc.property(steps, (changes) => {
          const elements = new Elements(1, maxMap);
          const map = new Map<string, string>();
          for (const [round, { kind, from, count, length }] of changes.entries()) {
            for (let at = from; at < from + count; at += length > 100 ? 50 : 1) {
              const name = `\xff${at}`;
              const value = String.fromCharCode(round + 200).repeat(length);
              // Exercise each kind of update both with and without a preceding lookup.
              if (at % 3 === 0) expect(elements.has(name)).to.equal(map.has(name));
              const isNew = kind === 'set' && at % 2 === 0 && !map.has(name);
              if (isNew) elements.add(name, value);
              else {
                const before = kind === 'set' ? elements.set(name, value) : elements.delete(name);
                expect(before).to.equal(map.get(name));
              }
              if (kind === 'set') map.set(name, value);
              else map.delete(name);
            }
          }
          expect(elements.size).to.equal(map.size);
          for (let at = 0; at < 800; at += 1) {
            expect(elements.get(`\xff${at}`)).to.equal(map.get(`\xff${at}`));
            expect(elements.has(`\xff${at}`)).to.equal(map.has(`\xff${at}`));
          }
          const found = [...elements].map(({ name, value }) => [name, value]);
          expect(new Map(found as [string, string][])).to.deep.equal(map);
        }),
        { numRuns: 40 },
      );
    });
  }

  it('does not return a stale cached value after updating the last accessed element', () => {
    const elements = new Elements(1, 0);
    elements.add('a', 'first');
    for (const value of ['other', 'a longer one']) {
      elements.set('a', value);
      expect(elements.ranked('name').at(0)?.value).to.equal(value);
    }
    expect(elements.delete('a')).to.equal('a longer one');
  });

  for (const [storeLabel, maxMap] of [
    ['in a map store', 10_000],
    ['in a slab store', 0],
  ] as const) {
    it(`scans each existing element exactly once despite concurrent changes, ${storeLabel}`, () => {
      fc.assert(
        fc.property(
          fc.integer({ min: 1, max: 2000 }),
          fc.integer({ min: 1, max: 3000 }),
          (size, count) => {
            const elements = new Elements(7, maxMap);
            for (let n = 0; n < size; n += 1) elements.set(`stays ${n}`, '');
            const seen: string[] = [];
            let from = 0;
            do {
              const { next, page } = elements.page(from, count);
              seen.push(...page.map(({ name }) => name).filter((name) => name.startsWith('stays')));
              elements.set(`comes ${from}`, '');
              if (from % 2 === 0) elements.delete(`comes ${from}`);
              from = next;
            } while (from !== 0);
            expect(seen).to.have.length(size);
            expect(new Set(seen).size).to.equal(size);
          },
        ),
        { numRuns: 30 },
      );
    });
  }

  it('needs few random draws to sample after most elements were deleted', () => {
    const elements = new Elements(1, 100);
    for (let n = 0; n < 10_000; n += 1) elements.add(String(n), '');
    for (let n = 0; n < 9990; n += 1) elements.delete(String(n));
    let draws = 0;
    const drawn = elements.sample(5, (limit) => {
      draws += 1;
      return draws % limit;
    });
    expect(drawn).to.have.length(5);
    expect(draws).to.be.below(50);
  });

  it('releases memory and preserves sort order when a large collection shrinks', () => {
    const elements = new Elements(1, 100);
    for (let n = 0; n < 50_000; n += 1) elements.add(String(n).padStart(5, '0'), '');
    elements.ranked('name');
    const peakBytes = elements.bytes;
    for (let n = 0; n < 49_500; n += 1) elements.delete(String(n).padStart(5, '0'));
    expect(elements.bytes).to.be.below(peakBytes / 10);
    const [first] = elements.ranked('name').range(0, 1, false);
    expect([elements.size, first?.name]).to.deep.equal([500, '49500']);
  });

  it('keeps memory bounded under churn when a few elements are never deleted', () => {
    const elements = new Elements(1, 100);
    const value = 'x'.repeat(100);
    for (let n = 0; n < 60_000; n += 1) {
      elements.set(String(n), value);
      if (n >= 1000 && n % 1000 !== 0) elements.delete(String(n - 999));
    }
    expect(elements.size).to.be.below(1200);
    expect(elements.bytes).to.be.below(2 ** 20);
  });
});
