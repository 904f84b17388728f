import { setImmediate as endTick } from 'node:timers/promises';
import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { ReadCoalescer } from '../../../lib/replication/blocking/read-coalescer.ts';

describe('ReadCoalescer', () => {
  it('gives callers that arrive during a read the result of the next one', async () => {
    const coalescer = new ReadCoalescer();
    const started: Deferred<string>[] = [];
    const read = (): PromiseLike<string> =>
      coalescer.read('id', () => {
        const result = new Deferred<string>();
        started.push(result);
        return result;
      });
    const results = [read(), read()];
    await endTick();
    results.push(read(), read());
    await endTick();
    expect(started).to.have.length(1);
    started[0]?.resolve('old');
    await endTick();
    started[1]?.resolve('new');
    expect(await Promise.all(results)).to.deep.equal(['old', 'old', 'new', 'new']);
    expect([started.length, coalescer.size]).to.deep.equal([2, 0]);
  });

  it('passes an error only to the callers with the same id', async () => {
    const coalescer = new ReadCoalescer();
    const fail = (): never => {
      throw new Error('failed');
    };
    const results = [fail, () => 'unused'].map((run) => coalescer.read('a', run));
    results.push(coalescer.read('b', () => 'other'));
    const texts = await Promise.all(results.map((result) => result.then(String, String)));
    expect(texts).to.deep.equal(['Error: failed', 'Error: failed', 'other']);
    expect(coalescer.size).to.equal(0);
  });
});
