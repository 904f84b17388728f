import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { sleepFor } from '../../../lib/base/runtime/interfaces.ts';
import { BackupSchedule } from '../../../lib/server/backup/backup-schedule.ts';
import { BackupSeries } from '../../../lib/server/backup/backup-series.ts';
import { DirectoryStore } from '../../../lib/server/backup/directory-store.ts';
import { Config } from '../../../lib/server/config/config.ts';
import { SimFiles } from '../../sim/sim-files.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { root } from '../../support/root.ts';

const minuteMs = 60_000;
const intervalMs = 5 * minuteMs;

describe('BackupSchedule', () => {
  let time: VirtualTime;
  let dataFiles: SimFiles;
  let files: SimFiles;
  let settings: Config;
  let schedule: BackupSchedule;
  let freeBytes: number;
  let isReady: boolean;
  let midway: () => unknown;

  beforeEach(async () => {
    time = new VirtualTime(1);
    const disk = { wait: async () => {}, freeBytes: () => freeBytes, requireSpace: noop };
    dataFiles = new SimFiles(time.random, disk);
    files = new SimFiles(time.random, disk);
    settings = new Config();
    settings.applyDirective('backup-interval', ['5M']);
    settings.applyDirective('backup-keep', ['2']);
    [freeBytes, isReady, midway] = [1000, true, noop];
    await start();
  });

  async function start(directoryId = '7'): Promise<void> {
    const system = time.system();
    const sizeOf = async (name: string) => (await files.read(name))?.length;
    const store = new DirectoryStore({ files, sizeOf, prepare: async () => {} }, () => 100);
    const series = new BackupSeries({ system, dataFiles, store, directoryId });
    await series.recover();
    schedule = new BackupSchedule({ system, settings, series, isReady: () => isReady });
    schedule.start(async function* ({ id }) {
      yield Buffer.from(`REDIS0010${id}`);
      await midway();
      yield Buffer.from('end');
    });
    await time.advance(1000);
  }

  const names = async () => [...(await files.names())].sort();
  const info = () => Object.fromEntries(schedule.fields);

  it('writes a dated file per interval and retains the newest', async () => {
    const [first] = await names();
    const minute = new Date(time.wallMs - 500).toISOString().slice(0, 16).replaceAll(/[-:]/g, '');
    expect(first).to.match(new RegExp(`^redynamo-${minute}\\d\\dZ-[0-9a-f]{8}\\.rdb$`));
    await time.advance(intervalMs);
    const [, second] = await names();
    await time.advance(intervalMs);
    expect(await names())
      .to.have.length(2)
      .and.include(second)
      .and.not.include(first);
  });

  it('never deletes a file that it did not write, even under one of its own names', async () => {
    const [replaced = ''] = await names();
    const copy = 'redynamo-20000101T000000Z-00000000.rdb';
    await files.rename(replaced, copy);
    await files.write(replaced, Buffer.from('REDIS0010other'), true);
    await time.advance(4 * intervalMs);
    expect(await names())
      .to.have.length(4)
      .and.include.members([replaced, copy]);
  });

  it('keeps existing backups if its record is damaged', async () => {
    const [first] = await names();
    await schedule.stop();
    await dataFiles.write('last-backup', Buffer.from('{'), true);
    await start();
    await time.advance(3 * intervalMs);
    expect(await names())
      .to.have.length(3)
      .and.include(first);
  });

  it("keeps the original's backups in a copy of the node", async () => {
    await time.advance(intervalMs);
    const originals = await names();
    await schedule.stop();
    await start('8');
    await time.advance(3 * intervalMs);
    expect(await names())
      .to.have.length(4)
      .and.include.members(originals);
  });

  it('removes the temporary file that a crash has left', async () => {
    midway = () => new Promise(noop);
    await time.advance(intervalMs);
    expect((await names())[0]).to.match(/^\.redynamo-.*\.tmp$/);
    midway = noop;
    await start();
    expect(await names()).to.have.length(2);
    expect((await names()).join()).not.to.include('.tmp');
  });

  for (const fixture of ['last-save-v1', 'last-backup-v1']) {
    it(`continues the series in ${fixture}, and binds it to the directory`, async () => {
      const record = readFileSync(join(root, 'spec/fixtures', fixture));
      const [[name, id]] = JSON.parse(`${record}`).dumps;
      await schedule.stop();
      await files.write(name, Buffer.from(`REDIS0010${id}`), true);
      await dataFiles.write('last-backup', record, true);
      isReady = false;
      await start();
      expect(`${await dataFiles.read('last-backup')}`).to.include('"directoryId":"7"');
      isReady = true;
      await time.advance(3 * intervalMs);
      expect(await names()).not.to.include(name);
    });
  }

  const failures = {
    'a read fails': () => Promise.reject(new RedisError('UNAVAILABLE')),
    'free space runs low': () => {
      freeBytes = 100;
    },
  };
  for (const [condition, fail] of Object.entries(failures)) {
    it(`changes no file when ${condition}, and retries after a minute`, async () => {
      settings.set([['backup-keep', '1']]);
      const before = await names();
      midway = fail;
      await time.advance(intervalMs);
      expect(await names()).to.deep.equal(before);
      expect(info()).to.include({
        backup_last_status: 'err',
        backup_failures: 1,
        backup_age_seconds: 300,
      });
      [freeBytes, midway] = [1000, noop];
      await time.advance(minuteMs);
      expect(info()).to.include({ backup_last_status: 'ok', backup_age_seconds: 0 });
    });
  }

  it('continues its age, schedule and retention after a restart', async () => {
    const [first] = await names();
    await schedule.stop();
    await time.advance(minuteMs);
    await start();
    expect(info()).to.include({ backup_age_seconds: 61, backup_last_size_bytes: 28 });
    await time.advance(2 * intervalMs);
    expect(await names())
      .to.have.length(2)
      .and.not.include(first);
  });

  it('abandons a backup at shutdown, and repeats it once the node is ready again', async () => {
    midway = () => sleepFor(time.timers(), 1000);
    await time.advance(intervalMs);
    expect(info()).to.include({ backup_in_progress: 1 });
    await time.run(schedule.stop());
    [isReady, midway] = [false, noop];
    await start();
    expect(await names()).to.have.length(1);
    isReady = true;
    await time.advance(1000);
    expect(await names()).to.have.length(2);
  });

  it('follows CONFIG SET and rejects invalid intervals', async () => {
    settings.set([['backup-interval', '0']]);
    await time.advance(2 * intervalMs);
    expect(await names()).to.have.length(1);
    for (const text of ['', '-1', '5ms', '367d']) {
      expect(() => settings.set([['backup-interval', text]])).to.throw('number of seconds');
    }
  });
});
