import { expect } from 'chai';
import { entryLength } from '../../../lib/storage/engine/log/frame.ts';

describe('commit log frames', () => {
  it('aligns entries to 8 bytes, even for the largest value', () => {
    const longest = 2 ** 31 - 1;
    for (const bytes of [0, 1, 4, 5, 100, longest]) {
      const length = entryLength(0, bytes);
      expect(length % 8).to.equal(0);
      expect(length).to.be.within(bytes + 20, bytes + 27);
    }
  });
});
