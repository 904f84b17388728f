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

  /** Writes 400 KB per second, which is less than 1/64 of the buffer. */
  async function writeSlowly(seconds: number): Promise<void> {
    for (let step = 0; step < 4 * seconds; step += 1) {
      await harness.run(harness.writer.write('other', `${step}`.padEnd(100_000)));
      await harness.time.advance(250);
    }
  }

  it('is flushed after a second without writes', async () => {
    await harness.time.advance(1500);
    expect(isFlushed()).to.equal(true);
  });

  it('counts that second from the last write', async () => {
    await harness.time.advance(100);
    await harness.run(harness.writer.write('other', 'value'));
    await harness.time.advance(950);
    expect(isFlushed()).to.equal(false);
    await harness.time.advance(250);
    expect(isFlushed()).to.equal(true);
  });

  it('is flushed during slow writes down to its newest quarter', async () => {
    await writeSlowly(19);
    expect(isFlushed()).to.equal(false);
    await writeSlowly(5);
    expect(isFlushed()).to.equal(true);
    expect(harness.disk.rows.has(mapKey(testDataKey('other')))).to.equal(false);
  });
});
