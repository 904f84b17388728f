/** Tests that the save commands write a dump and never overwrite unrelated files. */
import { readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { RawClient } from '../support/raw-client.ts';
import { until } from '../support/ring-process.ts';
import { ServerProcess } from '../support/server-process.ts';

describe('backups', () => {
  let server: ServerProcess;
  let client: RawClient;

  beforeEach(async () => {
    server = await ServerProcess.start();
    client = await RawClient.connect(server.port);
  });

  afterEach(async () => {
    await client.close();
    await server.remove();
  });

  const run = (line: string) => client.command(...line.split(' '));
  const read = (name: string) => readFileSync(join(server.dir, name), 'latin1');
  const put = (name: string, text: string) => writeFileSync(join(server.dir, name), text, 'latin1');

  async function crashAndRestart(): Promise<void> {
    await client.close();
    await server.kill('SIGKILL');
    await server.restart();
    client = await RawClient.connect(server.port);
  }

  it("replace only the node's latest dump, across restarts and changes of dbfilename", async () => {
    put('dump.rdb', 'REDIS0010first');
    put('dump.rdb.part', 'download');
    put('other.rdb', 'VALKEY080second');
    expect(await run('SAVE')).to.equal('OK');
    const restored = read('dump.rdb');
    await run('CONFIG SET dbfilename other.rdb');
    await run('SAVE');
    await crashAndRestart();
    await run('SAVE');
    put('dump.rdb', restored);
    await run('SAVE');
    const kept = readdirSync(server.dir).filter((name) => name.includes('.rdb.'));
    expect(Object.fromEntries(kept.map((name) => [name, read(name)]))).to.deep.equal({
      'dump.rdb.kept-1': 'REDIS0010first',
      'dump.rdb.kept-2': restored,
      'dump.rdb.part': 'download',
      'other.rdb.kept-1': 'VALKEY080second',
    });
  });

  it('point DYN.LOAD to a dump that an empty save has displaced', async () => {
    put('dump.rdb', `REDIS0009\x00\x01k\x01v\xff${'\x00'.repeat(8)}`);
    await run('SAVE');
    expect(String(await run('DYN.LOAD'))).to.include('kept as "dump.rdb.kept-1"');
    expect(await run('DYN.LOAD FILE dump.rdb.kept-1')).to.equal(1);
  });

  it('refuse reserved names and unreadable files', async () => {
    symlinkSync(join(server.dir, 'missing'), join(server.dir, 'dump.rdb'));
    expect(String(await run('SAVE'))).to.match(/cannot read the existing file dump.rdb/);
    await run('CONFIG SET dbfilename clean-stop');
    expect(String(await run('SAVE'))).to.match(/clean-stop is reserved/);
  });

  it('preserve LASTSAVE across a crash', async () => {
    await run('SAVE');
    const savedAt = Number(await run('LASTSAVE'));
    await until('the next second', async () => Date.now() >= (savedAt + 1) * 1000);
    await crashAndRestart();
    expect(await run('LASTSAVE')).to.equal(savedAt);
    expect(await run('INFO persistence')).to.include(`rdb_last_save_time:${savedAt}\r\n`);
  });

  it('include the transaction that contains the BGSAVE', async () => {
    for (const line of ['MULTI', 'BGSAVE SCHEDULE', 'SET key committed']) await run(line);
    expect(await run('EXEC')).to.deep.equal(['Background saving scheduled', 'OK']);
    await server.child.waitForOutput(/saved the dump file/);
    expect(read('dump.rdb')).to.include('committed');
  });

  it('are written by SHUTDOWN SAVE, even while a BGSAVE is running', async () => {
    await Promise.allSettled(['BGSAVE', 'SET key latest', 'SHUTDOWN SAVE'].map(run));
    const { code, stdout } = await server.child.exited;
    expect(code).to.equal(0);
    expect(stdout.match(/saved the dump file/g)).to.have.length(2);
    expect(read('dump.rdb')).to.include('latest');
  });

  it('must succeed for SHUTDOWN SAVE to stop the node, unless it is forced', async () => {
    put('dump.rdb', 'notes');
    expect(String(await run('SHUTDOWN SAVE'))).to.match(/Errors trying to SHUTDOWN/);
    expect(await run('SET key value')).to.equal('OK');
    await Promise.allSettled([run('SHUTDOWN SAVE FORCE')]);
    expect((await server.child.exited).code).to.equal(0);
    expect(read('dump.rdb')).to.equal('notes');
  });
});
