import { expect } from 'chai';
import fc from 'fast-check';
import { ChainedHashTable, type HashTableItem } from '../../lib/base/chains.ts';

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
  it('behaves like a Map even when hashes collide', () => {
    const step = fc.record({
      name: fc.integer({ min: 0, max: 300 }),
      does: fc.constantFrom('add', 'add', 'add', 'remove'),
    });
    fc.assert(
      fc.property(fc.array(step, { maxLength: 600 }), (steps) => {
        const chains = new ChainedHashTable<Item>();
        const model = new Map<string, Item>();
        for (const { name, does } of steps) {
          const [text, hash] = [String(name), (name % 90) * 0x1000_0040];
          const held = model.get(text);
          expect(chains.find(hash, isNamed, text)).to.equal(held);
          if (does === 'remove') {
            expect(held !== undefined && chains.remove(held)).to.equal(model.delete(text));
          } else if (held === undefined) {
            const item = new Item(hash, text);
            chains.add(item);
            model.set(text, item);
          }
          expect(chains.size).to.equal(model.size);
        }
        expect([...chains]).to.have.members([...model.values()]);
      }),
    );
  });

  it('clears the next pointer of removed items', () => {
    const chains = new ChainedHashTable<Item>();
    const items = Array.from({ length: 10 }, (_, at) => new Item(64 * at, 'same place'));
    for (const item of items) chains.add(item);
    for (const item of items.slice(0, 5)) expect(chains.remove(item)).to.equal(true);
    expect(chains.remove(items[0] as Item)).to.equal(false);
    expect(chains.clear()).to.have.members(items.slice(5));
    expect(chains.size).to.equal(0);
    expect(items.every(({ next }) => next === undefined)).to.equal(true);
  });
});
