import { expect } from 'chai';
import * as fc from 'fast-check';
import { notLoaded } from '../../../lib/base/errors.ts';
import { Elements, unorderedLayout } from '../../../lib/model/collections/elements.ts';
import {
  defaultPageLimits,
  type ElementLayout,
} from '../../../lib/model/collections/paged-store.ts';
import {
  type Element,
  previewBytes,
  ranksOfValue,
} from '../../../lib/model/collections/pages/ordering.ts';
import { Page } from '../../../lib/model/collections/pages/page.ts';
import { PageCache } from '../../../lib/model/collections/pages/page-cache.ts';
import type { Pager } from '../../../lib/model/collections/pages/pager.ts';
import { TreeReader } from '../../../lib/model/collections/pages/tree-reader.ts';
import { SeededRandom } from '../../sim/seeded-random.ts';
import { tinyIndexLimits } from '../../sim/tiny-pages.ts';

const listLayout: ElementLayout = { primaryOrder: 'name', sortKeyOf: () => undefined };
const scoreLayout: ElementLayout = { primaryOrder: 'hash', sortKeyOf: (score) => score };
const paged = { ...defaultPageLimits, maxSmallElements: 0 };

const compare = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);
const pairs = (elements: Iterable<Element>) =>
  Array.from(elements, ({ name, value }) => [name, value]);

/** Stands in for storage: the encoded pages, and the values that they omit. */
class MemoryFile {
  readonly pages = new Map<number, Buffer>();
  readonly values = new Map<string, string>();
  readonly cache: PageCache;
  reads = 0;
  isAvailable = true;
  #nextPage = 1000;

  constructor(maxBytes: number) {
    this.cache = new PageCache({ maxBytes: () => maxBytes, onPressure: () => {} });
  }

  attach(pager: Pager): void {
    const get = (id: number, format: Page['format']): Page => {
      if (!this.isAvailable) throw notLoaded;
      this.reads += 1;
      return Page.decode(id, format, this.pages.get(id) as Buffer);
    };
    const readValue = (name: string): string => this.values.get(name) as string;
    this.#nextPage = Math.max(this.#nextPage, pager.nextId);
    pager.attach({ get, readValue, allocate: () => this.#nextPage++ }, this.cache);
  }

  checkpoint(pager: Pager): void {
    if (!pager.isAttached) this.attach(pager);
    const { unwritten, freed } = pager.takeFrozen();
    for (const page of unwritten) {
      this.pages.set(page.id, page.encode());
      pager.markWritten(page);
    }
    for (const id of freed) expect(this.pages.delete(id), `page ${id}`).to.equal(true);
  }
}

describe('collection elements', () => {
  for (const [order, layout] of [
    ['name', listLayout],
    ['value', scoreLayout],
  ] as const) {
    const sorted = (model: Map<string, string>): string[][] =>
      [...model].sort(([a, x], [b, y]) => (order === 'value' && compare(x, y)) || compare(a, b));

    it(`equal an array sorted by ${order} through changes, checkpoints and reopening`, () => {
      for (let seed = 1; seed <= 30; seed += 1) {
        const random = new SeededRandom(seed);
        const limits = { ...tinyIndexLimits(random), maxSmallElements: random.pick([0, 20, 1000]) };
        if (limits.maxSmallElements === 1000) limits.maxSmallBytes = 2 ** 20;
        const file = new MemoryFile(random.pick([0, 5000, 2 ** 20]));
        const model = file.values;
        let elements = new Elements(layout, seed, limits, true);
        const namePrefix = random.pick(['', 'a long shared prefix ', 'x'.repeat(300)]);
        for (let round = 0; round < 20; round += 1) {
          const [start, step] = [random.below(300), random.pick([1, -1, 37])];
          const removes = random.chance(0.4);
          for (let count = random.below(150), at = start; count > 0; count -= 1, at += step) {
            const name = namePrefix + `${(at + 3000) % 300}`.padStart(3, '\xff');
            const value = `${random.below(5)}`.padStart(random.pick([0, 1, 9, 32, 33, 500]), 'v');
            const before = removes ? elements.take(name)?.value : elements.set(name, value);
            expect(before, `seed ${seed}`).to.equal(model.get(name));
            if (removes) model.delete(name);
            else model.set(name, value);
          }
          const store = elements.paged;
          if (store !== undefined && random.chance(0.5)) {
            file.checkpoint(store.pager);
            if (random.chance(0.3)) {
              elements = new Elements(layout, seed, limits, true, store.state);
              store.pager.close();
              file.attach(elements.paged?.pager as Pager);
            }
          }
          const expected = sorted(model);
          const ranked = elements.ranked(order);
          const [from, to] = [random.below(model.size + 2), random.below(model.size + 2)];
          expect(pairs(ranked.range()), `seed ${seed}`).to.deep.equal(expected);
          expect(pairs(ranked.slice(from, to))).to.deep.equal(expected.slice(from, to));
          expect(pairs(ranked.range(from, to, true))).to.deep.equal(
            expected.slice(from, to).reverse(),
          );
          expect(ranked.nameAt(from)).to.equal(expected[from]?.[0]);
          const ranks = expected.map(([name = '', value = '']) => ranked.rankOf({ name, value }));
          expect(ranks).to.deep.equal([...expected.keys()]);
          const wanted = expected[from]?.[1] ?? '';
          expect([...ranksOfValue(ranked, wanted)]).to.deep.equal(
            [...expected.keys()].filter((at) => expected[at]?.[1] === wanted),
          );
        }
        for (const name of model.keys()) elements.remove(name);
        if (elements.paged !== undefined) file.checkpoint(elements.paged.pager);
        expect([elements.size, file.pages.size, file.cache.bytes]).to.deep.equal([0, 0, 0]);
      }
    });
  }

  it('keep a frozen state readable while they change', () => {
    const elements = new Elements(listLayout, 0, { ...paged, maxPageEntries: 4 });
    for (let n = 100; n < 200; n += 1) elements.put(`${n}`, 'old');
    const { pager, primary } = elements.paged as NonNullable<Elements['paged']>;
    const before = pairs(elements);
    pager.freeze();
    const frozen = new TreeReader(pager, primary.format, primary);
    for (let n = 100; n < 200; n += 1)
      if (n % 3) elements.remove(`${n}`);
      else elements.put(`${n}`, 'new');
    expect(pairs(frozen.range())).to.deep.equal(before);
  });

  it('read one page per level for a cold lookup, and stay within the cache', () => {
    const file = new MemoryFile(100_000);
    const elements = new Elements(listLayout, 0, paged);
    for (let n = 0; n < 100_000; n += 1) elements.put(`${n}`.padStart(6, '0'), 'v');
    file.checkpoint(elements.paged?.pager as Pager);
    expect(file.pages.size, 'appends fill their pages').to.be.below(1.05 * (100_000 / 128));
    expect(elements.ranked('name').at(4321)?.name).to.equal('004321');
    expect(file.reads).to.be.within(1, 3);
    expect(pairs(elements)).to.have.length(100_000);
    expect(file.cache.bytes).to.be.at.most(100_000);
  });

  it('refuse all access after a failed read, which may have left a change half done', () => {
    const file = new MemoryFile(0);
    const elements = new Elements(scoreLayout, 0, paged);
    elements.put('a', '1');
    file.checkpoint(elements.paged?.pager as Pager);
    file.isAvailable = false;
    expect(() => elements.set('a', '2')).to.throw(notLoaded);
    file.isAvailable = true;
    elements.restore('a', '1');
    expect(() => elements.get('a')).to.throw(notLoaded);
  });

  it('distinguish long values that begin alike', () => {
    const file = new MemoryFile(0);
    const elements = new Elements(listLayout, 0, { ...paged, maxInlineBytes: previewBytes }, true);
    const start = 'v'.repeat(previewBytes);
    for (const [name, value] of Object.entries({ a: `${start}1`, b: start, c: `${start}2` })) {
      elements.put(name, value);
      file.values.set(name, value);
    }
    file.checkpoint(elements.paged?.pager as Pager);
    const ranksOf = (value: string) => [...ranksOfValue(elements.ranked('name'), value, true)];
    expect([start, `${start}2`].map(ranksOf)).to.deep.equal([[1], [2]]);
  });

  it('restore the iteration order of a small collection when removals are undone', async () => {
    await fc.assert(
      fc.property(fc.uniqueArray(fc.nat(49)), (indexes) => {
        const elements = new Elements();
        for (let at = 0; at < 50; at += 1) elements.set(`${at * 7}`, `${at}`);
        const before = pairs(elements);
        const taken = indexes.flatMap((at) => elements.take(`${at * 7}`) ?? []);
        for (const { name, value, serial } of taken.reverse())
          elements.restore(name, value, serial);
        expect(pairs(elements)).to.deep.equal(before);
      }),
    );
  });

  it('scan each lasting element exactly once, even if they move to pages meanwhile', async () => {
    const sizes = fc.integer({ min: 1, max: 700 });
    await fc.assert(
      fc.property(sizes, sizes, (size, count) => {
        const elements = new Elements(unorderedLayout, 7);
        for (let n = 0; n < size; n += 1) elements.set(`stays ${n}`, '');
        const seen: string[] = [];
        let from = 0;
        do {
          const { next, page } = elements.page(from, count);
          seen.push(...page.map(({ name }) => name).filter((name) => name.startsWith('stays')));
          if (elements.size < size + 600)
            for (let n = 0; n < 50; n += 1) elements.set(`comes ${from} ${n}`, '');
          elements.remove(`comes ${from} 0`);
          from = next;
        } while (from !== 0);
        expect([seen.length, new Set(seen).size]).to.deep.equal([size, size]);
      }),
      { numRuns: 15 },
    );
  });

  it('sample distinct elements uniformly', () => {
    for (const limits of [defaultPageLimits, { ...paged, maxPageEntries: 4 }]) {
      const random = new SeededRandom(1);
      const elements = new Elements(unorderedLayout, 1, limits);
      for (let n = 0; n < 20; n += 1) elements.put(`${n}`, '');
      const counts = new Array(20).fill(0);
      for (let round = 0; round < 4000; round += 1) {
        const names = new Set(
          elements.sample(5, (limit) => random.below(limit)).map(({ name }) => name),
        );
        expect(names.size).to.equal(5);
        for (const name of names) counts[Number(name)] += 1;
      }
      for (const count of counts) expect(count).to.be.within(880, 1120);
      expect(elements.sample(30, (limit) => random.below(limit))).to.have.length(20);
    }
  });

  it('merge sparse pages', () => {
    const elements = new Elements(listLayout, 0, paged);
    for (let n = 0; n < 50_000; n += 1) elements.put(`${n}`.padStart(5, '0'), '');
    for (let n = 0; n < 50_000; n += 1) if (n % 100 !== 0) elements.remove(`${n}`.padStart(5, '0'));
    expect(elements.paged?.pager.dirtyPages).to.be.below(30);
  });
});
