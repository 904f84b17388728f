/**
 * Tests that after a failed batch no write is acknowledged until storage has been reopened and
 * checked (invariant I21).
 */
import { expect } from 'chai';
import { StoreError } from '../../../lib/base/errors.ts';
import type { Deferred } from '../../../lib/base/maybe-promise.ts';
import { familyRange, parseBatchKey } from '../../../lib/storage/engine/keys.ts';
import type { StoreOptions } from '../../../lib/storage/engine/store.ts';
import { captureError, captureErrorCode } from '../../contract/storage-contract.ts';
import { testDataKey } from '../../contract/store-contract.ts';
import { StoreHarness } from './store-harness.ts';

async function createHarness(
  seed: number,
  options: Partial<StoreOptions> = {},
): Promise<StoreHarness> {
  const harness = new StoreHarness(seed, { appendfsync: 'always', ...options });
  await harness.start();
  await harness.run(harness.writer.write('old', 'v'));
  await harness.isIntact();
  // Wait for the integrity scan's corrections to be written.
  await harness.run(harness.store.settled());
  return harness;
}

describe('write fence after a storage failure', () => {
  it('rolls back pending changes and then rejects their writers in the same tick', async () => {
    const order: string[] = [];
    const harness = await createHarness(1, { onFence: () => order.push('fence') });
    harness.disk.failBatches = 1;
    const track = (name: string) => (write: Deferred<void>) =>
      write.listen(
        () => order.push(`${name} ok`),
        (error) => {
          order.push(`${name} ${error instanceof StoreError ? error.code : error}`);
          if (order.length === 2) void Promise.resolve().then(() => order.push('next turn'));
        },
      );
    track('first')(harness.writer.write('a', '1'));
    await harness.time.advance(0.1);
    track('second')(harness.writer.write('b', '1'));
    track('third')(harness.writer.write('c', '1'));
    await harness.time.advance(3);
    expect(order).to.deep.equal([
      'fence',
      'first unknown',
      'second fenced',
      'third fenced',
      'next turn',
    ]);
  });

  it('rejects writes immediately after a failed batch and resumes once storage is reopened', async () => {
    let reopened = 0;
    const harness = await createHarness(2, {
      onReopened: () => {
        reopened += 1;
      },
    });
    harness.disk.failBatches = 1;
    harness.disk.failOpens = 3;
    const lost = harness.writer.write('a', '1');
    expect(await harness.run(captureErrorCode(() => lost))).to.equal('unknown');
    expect(harness.store.state).to.equal('fenced');
    expect(await captureErrorCode(() => harness.writer.write('b', '1'))).to.equal('fenced');
    expect(await captureErrorCode(() => harness.store.sync())).to.equal('fenced');
    await harness.time.advance(10_000);
    expect(reopened).to.equal(1);
    expect(harness.store.state).to.equal('ok');
    harness.writer.rows.clear();
    await harness.run(harness.writer.write('b', '2'));
    expect(await harness.read('old')).to.equal('v');
    expect(await harness.read('b')).to.equal('2');
    expect(harness.store.lostRecords).to.equal(0);
  });

  it('makes a read wait while storage reopens, and fails it after a timeout', async () => {
    const harness = await createHarness(3);
    harness.disk.failBatches = 1;
    harness.disk.slowness = 1000;
    harness.writer.write('a', '1');
    while (harness.store.state !== 'fenced') await harness.time.advance(1);
    await harness.time.advance(15);
    expect(await harness.read('old')).to.equal('v');
    harness.disk.slowness = 10;

    await harness.time.advance(1000);
    expect(String(harness.store.state)).to.equal('ok');
    harness.disk.failBatches = 1;
    harness.disk.failOpens = 1000;
    harness.writer.write('a', '2');
    while (harness.store.state !== 'fenced') await harness.time.advance(1);
    await harness.time.advance(200);
    const failure = await harness.run(
      captureError((async () => harness.store.get(testDataKey('old')))()),
    );
    expect(failure).to.include({ code: 'io' });
    expect(await captureErrorCode(() => harness.store.snapshot())).to.equal('io');
    await harness.run(harness.store.close());
  });

  it('loses no acknowledged write when a full disk regains space', async () => {
    for (let seed = 0; seed < 20; seed += 1) {
      const harness = await createHarness(seed);
      harness.disk.setFreeBytes(2000);
      let acknowledged = -1;
      for (let index = 0; index < 100 && harness.store.state !== 'fenced'; index += 1) {
        const failure = await harness.run(
          captureError(harness.writer.write(`k${index}`, 'x'.repeat(50))),
        );
        if (failure === undefined) acknowledged = index;
      }
      expect(await captureErrorCode(() => harness.writer.write('b', '1'))).to.equal('full');
      harness.disk.setFreeBytes(0);
      await harness.time.advance(20_000);
      expect(harness.store.state, 'no free space besides the ballast').to.equal('fenced');
      expect(await harness.read('old')).to.equal('v');
      expect(await captureErrorCode(() => harness.writer.write('b', '1'))).to.equal('full');

      harness.disk.setFreeBytes(Number.POSITIVE_INFINITY);
      await harness.time.advance(6000);
      harness.writer.rows.clear();
      await harness.run(harness.writer.write('after', 'v'));
      harness.crash('power');
      expect((await harness.start()).lost).to.equal(0);
      expect(await harness.isIntact(), `seed ${seed}`).to.equal(true);
      for (let index = 0; index <= acknowledged; index += 1) {
        expect(await harness.read(`k${index}`)).to.equal('x'.repeat(50));
      }
      expect(await harness.read('after')).to.equal('v');
    }
  });

  it('counts acknowledged batches that are missing after storage reopens', async () => {
    const harness = await createHarness(5);
    harness.disk.loseBatches = 1;
    await harness.run(harness.writer.write('lost', 'v'));
    await harness.run(harness.writer.write('kept', 'v'));
    harness.disk.failBatches = 1;
    harness.disk.failedBatches = 'lose';
    await harness.run(captureError(harness.writer.write('x', 'v')));
    await harness.time.advance(1000);
    expect(harness.store.lostRecords).to.be.at.least(1);
    expect(harness.store.state).to.equal('degraded');
    expect(await harness.read('kept')).to.equal('v');
    expect(await harness.read('lost')).to.equal(undefined);
  });

  it('closes during recovery without writing a clean shutdown marker', async () => {
    const harness = await createHarness(6);
    harness.disk.failBatches = 1;
    harness.disk.failOpens = 5;
    await harness.run(captureError(harness.writer.write('a', '1')));
    await harness.run(harness.store.close({ epoch: 1, lastTimestamp: 1 }));
    harness.disk.failOpens = 0;
    expect((await harness.start()).marker).to.equal(undefined);
    expect(await harness.isIntact()).to.equal(true);
  });

  it('fails the startup integrity check when a batch fails before it completes', async () => {
    const harness = new StoreHarness(7);
    harness.disk.failBatches = 1;
    await harness.start();
    expect(await harness.isIntact()).to.equal(false);
    await harness.time.advance(1000);
    expect(harness.store.state).to.equal('ok');
  });

  it('serves reads after starting on a full disk, and accepts writes once space is freed', async () => {
    for (let seed = 0; seed < 20; seed += 1) {
      const buffered = seed % 2 === 0 ? { bufferBytes: 2 ** 12 } : undefined;
      const harness = new StoreHarness(seed, {
        appendfsync: 'always',
        ballastBytes: 20_000,
        buffered,
      });
      await harness.start();
      await harness.isIntact();
      for (let index = 0; index < 20; index += 1) {
        await harness.run(harness.writer.write(`k${index}`, 'x'.repeat(50)));
      }
      harness.crash(seed % 3 === 0 ? 'power' : 'process');
      harness.disk.setFreeBytes(0);
      expect((await harness.start()).problems).to.deep.equal([]);
      expect(harness.store.state).to.equal('fenced');
      expect(await captureErrorCode(() => harness.writer.write('late', '1'))).to.equal('full');
      harness.disk.setFreeBytes(0);
      await harness.time.advance(10_000);
      expect(harness.store.records).to.equal(20);
      for (let index = 0; index < 20; index += 1) {
        expect(await harness.read(`k${index}`)).to.equal('x'.repeat(50));
      }
      const batches = harness.store.cursor({ ...familyRange('batch'), reverse: true });
      const numbers = (await harness.run(batches.next(1000))).map(
        ({ key }) => parseBatchKey(key) ?? 0,
      );
      expect(numbers).to.deep.equal([...numbers].sort((a, b) => b - a));
      expect(numbers[0]).to.equal(harness.store.lastBatch);

      harness.disk.setFreeBytes(Number.POSITIVE_INFINITY);
      await harness.time.advance(10_000);
      harness.writer.rows.delete('late');
      await harness.run(harness.writer.write('late', 'v'));
      expect(await harness.read('late')).to.equal('v');
      expect(harness.store.lostRecords).to.equal(0);
    }
  });

  it('runs without a ballast file when the disk is too full to create one', async () => {
    const harness = new StoreHarness(8);
    harness.disk.setFreeBytes(10_000);
    await harness.start();
    await harness.run(harness.writer.write('a', '1'));
    expect(await harness.isIntact()).to.equal(true);
  });
});
