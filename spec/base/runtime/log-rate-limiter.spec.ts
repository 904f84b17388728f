import { expect } from 'chai';
import {
  LogRateLimiter,
  linesPerPeriod,
  rateLimitPeriodMs,
} from '../../../lib/base/runtime/log-rate-limiter.ts';

describe('LogRateLimiter', () => {
  it('limits the lines per minute separately for each message', () => {
    const limiter = new LogRateLimiter();
    limiter.rollPeriod(0);
    const admitted = Array.from({ length: 1000 }, () => limiter.admit('a'));
    expect(admitted.filter((isAdmitted) => isAdmitted)).to.have.length(linesPerPeriod);
    expect(limiter.admit('b')).to.equal(true);
  });

  it('counts suppressed lines and resumes logging in the next minute', () => {
    const limiter = new LogRateLimiter();
    limiter.rollPeriod(0);
    for (let count = 0; count < linesPerPeriod + 5; count += 1) limiter.admit('a');
    limiter.admit('b');
    expect(limiter.rollPeriod(rateLimitPeriodMs - 1)).to.deep.equal([]);
    expect(limiter.rollPeriod(rateLimitPeriodMs)).to.deep.equal([{ text: 'a', lines: 5 }]);
    expect(limiter.admit('a')).to.equal(true);
    expect(limiter.rollPeriod(2 * rateLimitPeriodMs)).to.deep.equal([]);
  });
});
