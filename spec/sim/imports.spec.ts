import { expect } from 'chai';
import { simulateImports } from './imports.ts';

describe('a live import under faults', () => {
  for (let seed = 1; seed <= 9; seed += 1) {
    it(`ends with the source's data (seed ${seed})`, async () => {
      expect((await simulateImports(seed)).failures).to.deep.equal([]);
    });
  }
});
