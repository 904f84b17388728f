/** Dumps replace only this node's own dumps, and their time is reported correctly. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { DumpFileWriter } from '../../../lib/redis/rdb/dump-file.ts';
import { decodeSaveRecord } from '../../../lib/storage/dumps/save-record.ts';
import { SaveManager } from '../../../lib/storage/dumps/saves.ts';
import { SimFiles } from '../../sim/sim-files.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { ManualTime } from '../../support/manual-time.ts';
import { root } from '../../support/root.ts';

const fixture = readFileSync(join(root, 'spec', 'fixtures', 'last-save-v1'));

describe('Saves', () => {
  let time: ManualTime;
  let files: SimFiles;

  beforeEach(() => {
    time = new ManualTime();
    const disk = { wait: async () => {}, freeBytes: () => 0, requireSpace: noop };
    files = new SimFiles(time.system().random, disk);
  });

  const open = () => SaveManager.open(files, time.system(), 'dump.rdb');
  const put = (name: string, text: string | Buffer) => files.write(name, Buffer.from(text), true);
  const info = (saves: SaveManager) => Object.fromEntries(saves.fields());

  function save(saves: SaveManager, meanwhile = async () => {}): Promise<void> {
    return saves.run('dump.rdb', {
      async *chunks(id) {
        yield Buffer.from(`REDIS0010${id}`);
        await meanwhile();
      },
      isIncomplete: () => false,
    });
  }

  it('keeps a dump that appears during the save', async () => {
    await save(await open(), () => put('dump.rdb', 'REDIS0011late'));
    expect(String(await files.read('dump.rdb.kept-1'))).to.equal('REDIS0011late');
  });

  it('reports the last successful save after a failure and after a restart', async () => {
    const saves = await open();
    expect(info(saves)).to.include({ rdb_last_backup_time: 0 });
    await time.advance(5000);
    await save(saves);
    const savedAt = Math.floor(time.wallMs() / 1000);
    const expected = { rdb_last_save_time: savedAt, rdb_last_backup_time: savedAt };
    await time.advance(5000);
    await save(saves, () => Promise.reject(new Error('failed'))).catch(noop);
    expect(info(saves)).to.include({ ...expected, rdb_last_bgsave_status: 'err', rdb_saves: 1 });
    expect(await files.names()).to.have.members(['dump.rdb', 'last-save']);
    expect(info(await open())).to.include(expected);
  });

  it('removes only its own temporary files at startup', async () => {
    const others = ['temp-12.rdb', 'dump.rdb.part'];
    for (const name of [...others, 'redynamo-save-0123456789abcdef.tmp']) await put(name, 'x');
    await open();
    expect(await files.names()).to.have.members(others);
  });

  it('reads the last save time from the dump header when there is no last-save file', async () => {
    await put('dump.rdb', new DumpFileWriter().header('0.1.0', 1_700_000_000_000));
    expect((await open()).lastAtMs).to.equal(1_700_000_000_000);
  });

  it('reads version 1 of the last-save file', async () => {
    await put('last-save', fixture);
    await put('dump.rdb', 'REDIS0010 0123456789abcdef');
    const saves = await open();
    expect(info(saves)).to.include({ rdb_last_backup_time: 1_767_225_600 });
    await save(saves);
    expect(await files.names()).to.have.members(['dump.rdb', 'last-save']);
  });

  it('decodes a damaged last-save file to either a valid record or undefined', async () => {
    const offset = fc.nat(fixture.length);
    await fc.assert(
      fc.property(offset, offset, fc.json(), (from, to, noise) => {
        const parts = [fixture.subarray(0, from), Buffer.from(noise), fixture.subarray(to)];
        const record = decodeSaveRecord(Buffer.concat(parts));
        return record === undefined || record.dumps.every(([, id]) => id.length === 16);
      }),
    );
  });
});

describe('SHUTDOWN ABORT', () => {
  it('cancels a SHUTDOWN SAVE and releases the writes that it held', async () => {
    const frame = new FakeNode();
    const shutdown = frame.run(frame.connect(), 'shutdown save');
    const writer = frame.connect();
    const write = frame.run(writer, 'set key value');
    frame.runSync(frame.connect(), 'client unpause');
    expect(writer.isPaused).to.equal(true);
    expect(frame.runSync(frame.connect(), 'shutdown abort')).to.equal('+OK');
    const deleted = frame.run(frame.connect(), 'del key');
    expect([await write, await deleted]).to.deep.equal(['+OK', 1]);
    expect(await shutdown).to.equal('-ERR Errors trying to SHUTDOWN. Check logs.');
    expect(frame.shutdowns).to.equal(0);
  });
});
