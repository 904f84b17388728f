import { expect } from 'chai';
import { StoreError } from '../../../lib/base/errors.ts';
import { BufferFlusher } from '../../../lib/storage/engine/log/buffer-flusher.ts';
import { CommitLog } from '../../../lib/storage/engine/log/commit-log.ts';
import { ObjectBuffer } from '../../../lib/storage/engine/log/object-buffer.ts';
import { SimStorage } from '../../sim/sim-storage.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

/**
 * A commit log whose segments cannot be deleted. It throws after 100 syncs so that an infinite loop
 * fails the test.
 */
class StuckLog extends CommitLog {
  syncs = 0;
  override async sync(): Promise<void> {
    this.syncs += 1;
    if (this.syncs > 100) throw new Error('the log is being synced in an infinite loop');
    await super.sync();
  }
  override trim(): Promise<void> {
    return Promise.reject(new StoreError('io', 'EMFILE: too many open files'));
  }
}

describe('BufferFlusher', () => {
  it('stops flushing the buffer after a failure and reports the failure once', async () => {
    const time = new VirtualTime(7);
    const { crc32 } = time.system(() => true).hashes;
    const engine = new SimStorage(time.timers(), time.random);
    const buffer = new ObjectBuffer(2 ** 12, 1);
    const log = new StuckLog(engine.files, crc32, 100);
    const failures: StoreError[] = [];
    const flusher = new BufferFlusher(engine, buffer, log, {
      crc32,
      frame: 0,
      chunkBytes: 100,
      onFailure: (error) => failures.push(error),
    });
    await time.run(engine.open());
    for (let row = 0; row < 20; row += 1) {
      const frame = buffer.add([{ key: Buffer.of(row), row: Buffer.alloc(100) }]);
      if (frame !== undefined) await time.run(log.append(frame));
      buffer.publish();
    }
    const reached = flusher.flushed().then(
      () => 'moved',
      (error: unknown) => String(error),
    );
    expect(await time.run(reached)).to.match(/EMFILE/);
    await time.run(flusher.stop(new StoreError('closed')));
    await time.run(new Promise<void>((later) => time.timers().after(1000, later)));
    expect(failures).to.have.length(1);
    expect(buffer.usedBytes).to.be.above(0);
    expect(log.syncs).to.be.below(10);
  });
});
