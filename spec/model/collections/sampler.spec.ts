import { expect } from 'chai';
import fc from 'fast-check';
import { Elements } from '../../../lib/model/collections/elements.ts';
import { SeededRandom } from '../../sim/seeded-random.ts';

const names = (elements: Iterable<{ name: string }>): string[] => [...elements].map((e) => e.name);

/** The lower threshold makes some collections use slabs. */
const maxMap = fc.constantFrom(10, 1000);

describe('random sampling of elements', () => {
  it('returns distinct live elements, up to the size of the collection', () => {
    const step = fc.record({
      kind: fc.constantFrom('set', 'set', 'delete', 'sample'),
      from: fc.nat(60),
      count: fc.nat(40),
    });
    fc.assert(
      fc.property(
        fc.array(step, { maxLength: 60 }),
        fc.integer(),
        maxMap,
        (steps, seed, threshold) => {
          const random = new SeededRandom(seed);
          const elements = new Elements(1, threshold);
          for (const { kind, from, count } of steps) {
            for (let at = from; at < from + count; at += 1) {
              if (kind === 'set') elements.set(String(at), '');
              if (kind === 'delete') elements.delete(String(at));
            }
            const drawn = names(elements.sample(count, (limit) => random.below(limit)));
            expect(drawn).to.have.length(Math.min(count, elements.size));
            expect(new Set(drawn).size).to.equal(drawn.length);
            expect(drawn.every((name) => elements.has(name))).to.equal(true);
          }
        },
      ),
    );
  });

  for (const threshold of [1000, 5]) {
    it(`samples uniformly after inserts and deletes, with a slab threshold of ${threshold}`, () => {
      const random = new SeededRandom(7);
      const below = (limit: number): number => random.below(limit);
      const rounds = 10_000;
      const seen = new Map<string, number>();
      const elements = new Elements(1, threshold);
      for (let n = 0; n < 20; n += 1) elements.set(`old ${n}`, '');
      for (let round = 0; round < rounds; round += 1) {
        // Every round has the same ten elements, but their insertion history varies.
        if (round % 100 === 0) {
          for (const name of names(elements)) elements.delete(name);
          for (let n = 0; n < 15; n += 1) elements.set(String((n + round) % 15), '');
          for (let n = 10; n < 15; n += 1) elements.delete(String(n));
        }
        for (const [count, places] of [[1, 1] as const, [3, 3] as const]) {
          const drawn = names(elements.sample(count, below));
          expect(drawn).to.have.length(places);
          for (const [place, name] of drawn.entries()) {
            const key = `${name} in place ${place} of ${count}`;
            seen.set(key, (seen.get(key) ?? 0) + 1);
          }
        }
      }
      expect(seen.size).to.equal(40);
      const deviation = Math.sqrt(rounds * 0.1 * 0.9);
      for (const [key, times] of seen) {
        expect(Math.abs(times - rounds / 10), `${key}: ${times} times`).to.be.below(5 * deviation);
      }
    });
  }
});
