import { expect } from 'chai';
import * as fc from 'fast-check';
import { ChainedHashTable, type HashTableItem } from '../../lib/base/chained-hash-table.ts';

class Item implements HashTableItem<Item> {
  readonly hash32: number;
  readonly name: string;
  next: Item | undefined;

  constructor(hash32: number, name: string) {
    this.hash32 = hash32;
    this.name = name;
  }
}

const isNamed = (item: Item, name: string): boolean => item.name === name;

describe('ChainedHashTable', () => {
  it('behaves like a Map even when hashes collide', async () => {
    const step = fc.record({
      name: fc.integer({ min: 0, max: 300 }),
      does: fc.constantFrom('add', 'add', 'add', 'remove'),
    });
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 600 }), (steps) => {
        const table = new ChainedHashTable<Item>();
        const model = new Map<string, Item>();
        for (const { name, does } of steps) {
          const [text, hash] = [String(name), (name % 90) * 0x1000_0040];
          const existing = model.get(text);
          expect(table.find(hash, isNamed, text)).to.equal(existing);
          if (does === 'remove') {
            expect(existing !== undefined && table.remove(existing)).to.equal(model.delete(text));
          } else if (existing === undefined) {
            const item = new Item(hash, text);
            table.add(item);
            model.set(text, item);
          }
          expect(table.size).to.equal(model.size);
        }
        expect([...table]).to.have.members([...model.values()]);
      }),
    );
  });

  it('clears the next pointer of removed items', () => {
    const table = new ChainedHashTable<Item>();
    const items = Array.from({ length: 10 }, (_, at) => new Item(64 * at, 'same place'));
    for (const item of items) table.add(item);
    for (const item of items.slice(0, 5)) expect(table.remove(item)).to.equal(true);
    expect(table.remove(items[0] as Item)).to.equal(false);
    expect(table.clear()).to.have.members(items.slice(5));
    expect(table.size).to.equal(0);
    expect(items.every(({ next }) => next === undefined)).to.equal(true);
  });
});
