import { expect } from 'chai';
import * as fc from 'fast-check';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { Spool } from '../../../lib/server/live-import/spool.ts';
import { LevelStorage } from '../../../lib/storage/engine/level/level-storage.ts';
import { silentLog } from '../../support/logs.ts';
import { createTempDirectory } from '../../support/server-process.ts';

function createSpool() {
  const system = createRealSystem(silentLog);
  const { files } = new LevelStorage(createTempDirectory(), system);
  return { files, spool: new Spool({ disk: { files }, system }, 4) };
}

describe('Spool', () => {
  it('returns all bytes in order, whenever the reader starts, and leaves no files', () =>
    fc.assert(
      fc.property(fc.array(fc.string({ minLength: 1 })), fc.nat(10), async (pieces, ahead) => {
        const { files, spool } = createSpool();
        let output = '';
        for (const piece of pieces.slice(0, ahead)) await spool.push(Buffer.from(piece));
        const reading = (async () => {
          for await (const piece of spool.read()) output += piece;
        })();
        for (const piece of pieces.slice(ahead)) await spool.push(Buffer.from(piece));
        spool.end();
        await reading;
        expect([output, await files.names()]).to.deep.equal([pieces.join(''), []]);
      }),
      { numRuns: 20 },
    ));

  it('keeps only the last segment in memory', async () => {
    const { files, spool } = createSpool();
    for (const piece of ['aaaa', 'bbbb', 'cccc']) await spool.push(Buffer.from(piece));
    expect(await files.names()).to.have.length(2);
    await spool.discard();
    expect(await files.names()).to.deep.equal([]);
  });
});
