import { expect } from 'chai';
import { mapKey } from '../../../lib/base/bytes.ts';
import { testDataKey } from '../../contract/store-contract.ts';
import { StoreHarness } from './store-harness.ts';

describe('the write buffer under little load', () => {
  let harness: StoreHarness;
  const isFlushed = () => harness.disk.rows.has(mapKey(testDataKey('first')));

  beforeEach(async () => {
    harness = new StoreHarness(1, { buffered: {} });
    await harness.start();
    await harness.isIntact();
    await harness.time.advance(3000);
    await harness.run(harness.writer.write('first', 'value'));
  });

  /** Writes 50 KB per second, which is less than 1/64 of the buffer. */
  async function writeSlowly(seconds: number): Promise<void> {
    for (let step = 0; step < 4 * seconds; step += 1) {
      await harness.run(harness.writer.write('other', `${step}`.padEnd(12_500)));
      await harness.time.advance(250);
    }
  }

  it('is flushed after a second without writes', async () => {
    await harness.time.advance(1500);
    expect(isFlushed()).to.equal(true);
  });

  it('is flushed during slow writes only once it holds a full engine batch', async () => {
    await writeSlowly(9);
    expect(isFlushed()).to.equal(false);
    await writeSlowly(4);
    expect(isFlushed()).to.equal(true);
  });
});
