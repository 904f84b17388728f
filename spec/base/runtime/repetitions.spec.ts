import { expect } from 'chai';
import {
  LogRateLimiter,
  linesPerPeriod,
  rateLimitPeriodMs,
} from '../../../lib/base/runtime/repetitions.ts';

describe('LogRateLimiter', () => {
  it('limits the lines per minute separately for each message', () => {
    const repetitions = new LogRateLimiter();
    repetitions.rollPeriod(0);
    const admitted = Array.from({ length: 1000 }, () => repetitions.admit('a'));
    expect(admitted.filter((isAdmitted) => isAdmitted)).to.have.length(linesPerPeriod);
    expect(repetitions.admit('b')).to.equal(true);
  });

  it('counts suppressed lines and resumes logging in the next minute', () => {
    const repetitions = new LogRateLimiter();
    repetitions.rollPeriod(0);
    for (let count = 0; count < linesPerPeriod + 5; count += 1) repetitions.admit('a');
    repetitions.admit('b');
    expect(repetitions.rollPeriod(rateLimitPeriodMs - 1)).to.deep.equal([]);
    expect(repetitions.rollPeriod(rateLimitPeriodMs)).to.deep.equal([{ text: 'a', lines: 5 }]);
    expect(repetitions.admit('a')).to.equal(true);
    expect(repetitions.rollPeriod(2 * rateLimitPeriodMs)).to.deep.equal([]);
  });
});
