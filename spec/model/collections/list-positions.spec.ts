import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  assignListPositions,
  positionAfter,
  positionBefore,
  positionBetween,
} from '../../../lib/model/collections/list-positions.ts';

const segmentBytes = 13;
const nowMs = 1_800_000_000_000;

/** Where to add an item: at either end, or after the item with this index. */
type InsertionPoint = 'left' | 'right' | number;

const mark = fc.integer({ min: 0, max: 2 ** 48 - 1 });
const place: fc.Arbitrary<InsertionPoint> = fc.oneof(
  fc.constantFrom<InsertionPoint>('left', 'right'),
  fc.nat({ max: 1000 }),
);

function withItem(
  list: readonly string[],
  where: InsertionPoint,
  atMs: number,
  unique: number,
): string[] {
  if (where === 'left') return [positionBefore(list[0], atMs, unique), ...list];
  if (where === 'right' || list.length < 2)
    return [...list, positionAfter(list.at(-1), atMs, unique)];
  const at = where % (list.length - 1);
  const [left, right] = [list[at] ?? '', list[at + 1] ?? ''];
  return list.toSpliced(at + 1, 0, positionBetween(left, right, unique));
}

function isSorted(list: readonly string[]): boolean {
  return list.every((position, at) => at === 0 || (list[at - 1] ?? '') < position);
}

function longest(list: readonly string[]): number {
  return Math.max(...list.map(({ length }) => length));
}

describe('list positions', () => {
  it('sorts the pushes of a node that has seen nothing around a list built in bulk', () => {
    const built = [...assignListPositions(new Array(5000).fill(''), nowMs, () => 7)];
    const all = [
      positionBefore(undefined, nowMs, 1),
      ...built.map(([position]) => position),
      positionAfter(undefined, nowMs, 1),
    ];
    expect([...new Set(all)].sort()).to.deep.equal(all);
  });

  it('sorts positions in list order for any insertion points and clock readings', async () => {
    const step = fc.record({ place, atMs: fc.integer({ min: 0, max: 4_000_000_000_000 }), mark });
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60, size: 'max' }), (steps) => {
        let list: string[] = [];
        for (const { place: where, atMs, mark: unique } of steps) {
          list = withItem(list, where, atMs, unique);
        }
        expect(isSorted(list)).to.equal(true);
      }),
    );
  });

  it('allows inserts between items that different nodes inserted at the same point', async () => {
    await fc.assert(
      fc.property(fc.uniqueArray(mark, { minLength: 3, maxLength: 20 }), (marks) => {
        const left = positionAfter(undefined, nowMs, 0);
        const right = positionAfter(left, nowMs, 0);
        const concurrent = marks.map((unique) => positionBetween(left, right, unique)).sort();
        const all = [left, ...concurrent, right];
        const merged = all.flatMap((position, at) => {
          const next = all[at + 1];
          return next === undefined ? position : [position, positionBetween(position, next, 0)];
        });
        expect(isSorted(merged)).to.equal(true);
      }),
    );
  });

  it('orders items by time when two nodes push to the same end', () => {
    const [one, other] = [positionAfter(undefined, nowMs, 1), positionAfter(undefined, nowMs, 2)];
    const later = positionAfter(one, nowMs + 2, 1);
    const meanwhile = positionAfter(other, nowMs + 1, 2);
    expect([later, one, meanwhile, other].sort()).to.deep.equal([one, other, meanwhile, later]);
  });

  it('keeps positions one segment long when items are only pushed at the ends', () => {
    let left: string | undefined;
    let right: string | undefined;
    for (let pushed = 0; pushed < 10_000; pushed += 1) {
      left = positionBefore(left, nowMs, pushed);
      right = positionAfter(right, nowMs, pushed);
    }
    expect(longest([left ?? '', right ?? ''])).to.equal(segmentBytes);
  });

  for (const [title, at] of [
    ['before the same item', (size: number) => size - 2],
    ['after the same item', () => 0],
  ] as const) {
    it(`uses at most two segments when items are repeatedly inserted ${title}`, () => {
      const first = positionAfter(undefined, nowMs, 0);
      let list = [first, positionAfter(first, nowMs, 0)];
      for (let unique = 1; unique < 2000; unique += 1) {
        list = withItem(list, at(list.length), nowMs, unique);
      }
      expect(isSorted(list)).to.equal(true);
      expect(longest(list)).to.equal(2 * segmentBytes);
    });
  }

  it('grows positions slowly when each item is inserted between the previous two', () => {
    const first = positionAfter(undefined, nowMs, 0);
    let [left, right] = [first, positionAfter(first, nowMs, 0)];
    for (let unique = 1; unique <= 1000; unique += 1) {
      const middle = positionBetween(left, right, unique);
      expect(isSorted([left, middle, right])).to.equal(true);
      if (unique % 2 === 0) left = middle;
      else right = middle;
    }
    expect(longest([left, right])).to.be.below(1000);
  });
});
