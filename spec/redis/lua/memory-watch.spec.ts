import { expect } from 'chai';
import { MemoryWatch, scriptBytesMax } from '../../../lib/redis/lua/memory-watch.ts';

/** Whether any of so many questions was answered with yes, while the process grows by this each. */
function isNoticed(bytesPerQuestion: number, questions: number): boolean {
  let used = 5 * scriptBytesMax;
  const watch = new MemoryWatch(() => used);
  return Array.from({ length: questions }).some(() => {
    used += bytesPerQuestion;
    return watch.isTooMuch();
  });
}

describe('the memory that a script takes', () => {
  it('is too much when the process has grown by the limit since the script began', () => {
    expect(isNoticed(scriptBytesMax / 100, 110)).to.equal(true);
  });

  it('is not what the process had before', () => {
    expect(isNoticed(0, 1000)).to.equal(false);
    expect(isNoticed(scriptBytesMax / 100, 90)).to.equal(false);
  });
});
