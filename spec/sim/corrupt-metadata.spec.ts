/** Recovery from one corrupt row of node metadata or of a function library. */
import { expect } from 'chai';
import { rowBodyStart } from '../../lib/storage/engine/row.ts';
import { corruptRow, lastRowOf, restartNode, runCommands } from './corruption.ts';
import { SimRing } from './sim-ring.ts';

describe('a node with one corrupt metadata row', () => {
  async function createFlushedRing(nodes: number): Promise<SimRing> {
    const ring = await new SimRing(1, { nodes }).bootstrap();
    await runCommands(ring, 0, ['SET old 1', 'FLUSHALL', 'SET a 1', 'SET b 1']);
    await ring.time.advance(5000);
    return ring;
  }

  for (const nodes of [1, 3]) {
    for (const name of ['flush', 'reclaimed', 'node']) {
      it(`starts in a ring of ${nodes} when its ${name} row is corrupt`, async () => {
        const ring = await createFlushedRing(nodes);
        corruptRow(ring, 0, `m${name}`);
        await restartNode(ring, 0);
        expect(await runCommands(ring, 0, ['GET old', 'GET a', 'DBSIZE'])).to.deep.equal([
          null,
          '1',
          2,
        ]);
      });
    }
  }

  it('rewrites a corrupt copy at startup, and so survives later corruption of the other copy', async () => {
    const ring = await createFlushedRing(1);
    for (const name of ['mflush', 'mflush-1']) {
      corruptRow(ring, 0, name);
      await restartNode(ring, 0);
    }
    await restartNode(ring, 0);
    expect(await runCommands(ring, 0, ['GET old', 'GET a'])).to.deep.equal([null, '1']);
    expect((await ring.info(0)).get('storage_state')).to.equal('ok');
  });

  for (const name of ['node', 'ring-0', 'ring-1']) {
    it(`reports healthy storage on the second restart after its ${name} row is corrupted`, async () => {
      const ring = await createFlushedRing(1);
      corruptRow(ring, 0, `m${name}`);
      await restartNode(ring, 0);
      await restartNode(ring, 0);
      expect((await ring.info(0)).get('storage_state')).to.equal('ok');
    });
  }

  it('adds the second copy of a metadata row that an older release wrote only once', async () => {
    const ring = await createFlushedRing(1);
    ring.at(0).disk.revert(Buffer.from('mflush-1'), undefined);
    await restartNode(ring, 0);
    corruptRow(ring, 0, 'mflush');
    await restartNode(ring, 0);
    expect(await runCommands(ring, 0, ['GET old', 'GET a'])).to.deep.equal([null, '1']);
  });

  it('still reports lost records when the stored loss counter is corrupt', async () => {
    const ring = await createFlushedRing(1);
    ring.at(0).disk.revert(Buffer.from(lastRowOf(ring, 0, '\x01a') ?? '', 'latin1'), undefined);
    await restartNode(ring, 0);
    corruptRow(ring, 0, 'mlosses');
    await restartNode(ring, 0);
    expect((await ring.info(0)).get('lost_records')).to.equal('1');
  });

  it('ignores a corrupt flush timestamp when recounting keys', async () => {
    const ring = await createFlushedRing(1);
    const { disk } = ring.at(0);
    const row = Buffer.from(disk.rows.get('mflush') ?? []);
    row.writeUInt8(row.readUInt8(rowBodyStart) ^ 8, rowBodyStart);
    disk.revert(Buffer.from('mflush'), row);
    // A failed batch triggers a recount scan.
    disk.failBatches = 1;
    await runCommands(ring, 0, ['SET a 2']);
    await ring.time.advance(60_000);
    expect(await runCommands(ring, 0, ['DBSIZE', 'DEL b', 'DBSIZE'])).to.deep.equal([2, 1, 1]);
  });
});

describe('a single node with a corrupt function library', () => {
  const source = (name: string): string =>
    `#!lua name=${name}\nredis.register_function('f${name}', function() return 1 end)`;

  async function createDamagedRing(): Promise<SimRing> {
    const ring = await new SimRing(1, { nodes: 1 }).bootstrap();
    for (const name of ['bad', 'good']) await ring.run(0, 'FUNCTION', 'LOAD', source(name));
    await ring.time.advance(1000);
    corruptRow(ring, 0, lastRowOf(ring, 0, 'bad'));
    await restartNode(ring, 0);
    return ring;
  }

  it('removes the corrupt library on FUNCTION FLUSH', async () => {
    const ring = await createDamagedRing();
    expect(await ring.run(0, 'FUNCTION', 'FLUSH')).to.equal('+OK');
    await restartNode(ring, 0);
    expect((await ring.info(0)).get('storage_state')).to.equal('ok');
  });

  it('still runs other libraries and SAVE, and lets the corrupt library be replaced', async () => {
    const ring = await createDamagedRing();
    expect(await runCommands(ring, 0, ['FCALL fgood 0', 'SAVE'])).to.deep.equal([1, '+OK']);
    expect(await ring.run(0, 'FUNCTION', 'LOAD', 'REPLACE', source('bad'))).to.equal('bad');
    expect(await ring.run(0, 'FCALL', 'fbad', 0)).to.equal(1);
  });
});
