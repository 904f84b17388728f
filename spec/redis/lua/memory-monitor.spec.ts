import { expect } from 'chai';
import {
  maxScriptMemoryBytes,
  ScriptMemoryMonitor,
} from '../../../lib/redis/lua/memory-monitor.ts';

/** True if any of the checks reports the limit while memory grows by `bytesPerCheck` each time. */
function hitsLimit(bytesPerCheck: number, checks: number): boolean {
  let used = 5 * maxScriptMemoryBytes;
  const monitor = new ScriptMemoryMonitor(() => used);
  return Array.from({ length: checks }).some(() => {
    used += bytesPerCheck;
    return monitor.isOverLimit();
  });
}

describe('script memory monitor', () => {
  it('reports the limit once the process has grown by that much during the script', () => {
    expect(hitsLimit(maxScriptMemoryBytes / 100, 110)).to.equal(true);
  });

  it('ignores memory that was in use before the script started', () => {
    expect(hitsLimit(0, 1000)).to.equal(false);
    expect(hitsLimit(maxScriptMemoryBytes / 100, 90)).to.equal(false);
  });
});
