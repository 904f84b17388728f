import { expect } from 'chai';
import { CompactionThrottle } from '../../../lib/storage/engine/level/compaction-throttle.ts';

const megabyte = 1e6;

function pauseAfter(tables: number, megabytes = 1): number {
  const throttle = new CompactionThrottle(() => tables);
  let pauseMs = 0;
  for (let at = 0; at < megabytes * 10; at += 1) {
    throttle.recordWrite(megabyte / 10);
    pauseMs += throttle.takeDelayMs();
  }
  return pauseMs;
}

describe('CompactionThrottle', () => {
  it('does not delay writes while level 0 has at most three tables', () => {
    for (const tables of [0, 1, 2, 3]) expect(pauseAfter(tables, 100)).to.equal(0);
  });

  it('increases the write delay with each level-0 table from four to eleven', () => {
    const pauses = [4, 5, 6, 7, 8, 9, 10, 11].map((tables) => pauseAfter(tables, 30));
    expect(pauses).to.deep.equal([...pauses].sort((a, b) => a - b));
    expect(new Set(pauses).size).to.equal(pauses.length);
    expect(pauses[0]).to.be.greaterThan(0);
  });

  it('returns each delay once and counts tables only after enough bytes are written', () => {
    let counted = 0;
    const throttle = new CompactionThrottle(() => {
      counted += 1;
      return 11;
    });
    for (let at = 0; at < 100; at += 1) throttle.recordWrite(1000);
    expect(counted).to.equal(0);
    expect(throttle.takeDelayMs()).to.equal(0);
    throttle.recordWrite(megabyte);
    expect(counted).to.equal(1);
    expect(throttle.takeDelayMs()).to.be.greaterThan(0);
    expect(throttle.takeDelayMs()).to.equal(0);
  });
});
