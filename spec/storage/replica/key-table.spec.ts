import { expect } from 'chai';
import * as fc from 'fast-check';
import { type HashedKey, KeyTable } from '../../../lib/storage/records/key-table.ts';

describe('KeyTable', () => {
  it('behaves like a Map when hashes collide', async () => {
    const keys = Array.from({ length: 9 }, (_, at) => ({
      id: `${at}`,
      hash32: 2 ** 32 - 1 - (at % 3),
    }));
    const step = fc.tuple(
      fc.constantFrom(...keys),
      fc.constantFrom('set', 'set', 'set', 'delete', 'delete', 'clear'),
    );
    const property = fc.property(fc.array(step, { size: '+1' }), (steps) => {
      const table = new KeyTable<HashedKey>();
      const model = new Map<string, HashedKey>();
      for (const [key, action] of steps) {
        expect(table.get(key)).to.equal(model.get(key.id));
        if (action === 'clear') {
          table.clear();
          model.clear();
        } else {
          table.delete(key);
          model.delete(key.id);
        }
        if (action === 'set') {
          const entry = { ...key };
          table.add(entry);
          model.set(key.id, entry);
        }
        expect(table.get(key)).to.equal(model.get(key.id));
        expect(table.entries).to.have.members([...model.values()]);
      }
    });
    await fc.assert(property);
  });
});
