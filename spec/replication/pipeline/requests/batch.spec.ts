import { expect } from 'chai';
import {
  maxBatchSize,
  nextBatchSize,
} from '../../../../lib/replication/pipeline/requests/batch.ts';
import type { WriteRequest } from '../../../../lib/replication/pipeline/requests/write-request.ts';

/** Returns the size of the first batch of requests that have these numbers of keys. */
function sizeFor(keyCounts: readonly number[]): number {
  const queue = keyCounts.map((length) => ({ recordKeys: { length }, runsAlone: false }));
  return nextBatchSize(queue as WriteRequest[]);
}

describe('nextBatchSize', () => {
  it('ends a batch before the request that would take it over 8,192 keys', () => {
    expect(sizeFor([4096, 4095, 1, 1])).to.equal(3);
    expect(sizeFor([4096, 4097, 1])).to.equal(1);
  });

  it('gives a request that exceeds the key limit a batch of its own', () => {
    expect(sizeFor([8193, 1])).to.equal(1);
  });

  it('limits the number of requests when they have few keys', () => {
    expect(sizeFor(new Array(maxBatchSize + 1).fill(1))).to.equal(maxBatchSize);
  });
});
