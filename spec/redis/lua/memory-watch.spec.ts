import { expect } from 'chai';
import { maxScriptMemoryBytes, ScriptMemoryMonitor } from '../../../lib/redis/lua/memory-watch.ts';

/** True if any of the checks reports the limit while memory grows by `bytesPerCheck` each time. */
function isNoticed(bytesPerQuestion: number, questions: number): boolean {
  let used = 5 * maxScriptMemoryBytes;
  const watch = new ScriptMemoryMonitor(() => used);
  return Array.from({ length: questions }).some(() => {
    used += bytesPerQuestion;
    return watch.isOverLimit();
  });
}

describe('script memory monitor', () => {
  it('reports the limit once the process has grown by that much during the script', () => {
    expect(isNoticed(maxScriptMemoryBytes / 100, 110)).to.equal(true);
  });

  it('ignores memory that was in use before the script started', () => {
    expect(isNoticed(0, 1000)).to.equal(false);
    expect(isNoticed(maxScriptMemoryBytes / 100, 90)).to.equal(false);
  });
});
