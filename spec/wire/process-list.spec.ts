/** Secrets given on the command line do not stay in the process list. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { reservePorts } from '../support/ports.ts';
import { RawClient } from '../support/raw-client.ts';
import { until } from '../support/ring-process.ts';
import { root } from '../support/root.ts';
import { type Child, createTempDirectory, spawnRedynamo } from '../support/server-process.ts';

const secrets = [
  ...['--requirepass', '--sesame à', '--MasterAuth=sesame', '--tls-key-file-pass sesame'],
  ...['--user', 'app', 'on', '>sesame', '--rename-command', 'debug', 'sesame'],
];

describe('the process list', () => {
  let child: Child;
  let port: number;
  let dir: string;
  let args: string[];
  beforeEach(async () => {
    port = await reservePorts(1);
    dir = createTempDirectory();
    args = [...secrets, '--dir', dir, '--port', String(port)];
  });
  afterEach(() => child.kill('SIGTERM'));

  async function expectMasked(pid: number | string | undefined): Promise<void> {
    const read = (name: string) =>
      readFileSync(`/proc/${pid}/${name}`, 'utf8').replaceAll('\0', ' ');
    expect(read('cmdline')).to.include(`--port ${port}`).and.not.include('sesame');
    expect(read('environ').includes('sesame')).to.equal(false);
    expect(read('comm')).to.equal(readFileSync('/proc/self/comm', 'utf8'));
    const client = await RawClient.connect(port);
    const replies = [
      await client.command('AUTH', 'wrong'),
      await client.command('AUTH', '--sesame à'),
    ];
    await client.close();
    expect(String(replies)).to.match(/WRONGPASS.*,OK$/);
  }

  it('shows no secret of a server started by the container entrypoint', async () => {
    child = spawnRedynamo(
      [...args, '--bind', '127.0.0.1'],
      ['env', '-C', createTempDirectory(), 'sh', join(root, 'conf/entrypoint.sh')],
    );
    await child.waitForOutput(/ready to accept connections/);
    await expectMasked(child.process.pid);
  });

  it('shows no secret of a daemon', async () => {
    const pidfile = join(dir, 'pid');
    child = spawnRedynamo([
      ...args,
      '--bind',
      '127.0.0.1',
      '--daemonize',
      'yes',
      '--pidfile',
      pidfile,
    ]);
    expect(await child.exited).to.include({ code: 0 });
    const pid = Number(readFileSync(pidfile, 'utf8'));
    try {
      await expectMasked(pid);
    } finally {
      process.kill(pid);
      await until('the daemon has stopped', async () => !existsSync(pidfile));
    }
  });

  it('shows no secret of a local ring or its nodes', async () => {
    child = spawnRedynamo(['1', ...args], [], join(root, 'dist/local-ring/main.js'));
    const [, pid] = await child.waitForOutput(/pid (\d+) +redis-cli/);
    await expectMasked(child.process.pid);
    await expectMasked(pid);
  });
});
