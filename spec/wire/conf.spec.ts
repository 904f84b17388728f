/** Tests the deployment examples in `conf/` as far as possible without Docker or systemd. */
import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { reservePorts } from '../support/ports.ts';
import { RawClient } from '../support/raw-client.ts';
import { until } from '../support/ring-process.ts';
import { root } from '../support/root.ts';
import { type Child, createTempDirectory, spawnRedynamo } from '../support/server-process.ts';

const example = (name: string): string => readFileSync(join(root, 'conf', name), 'utf8');
const ready = /ready to accept connections/;

describe('the examples in conf/', () => {
  const children: Child[] = [];

  function spawn(args: readonly string[], prefix: readonly string[] = []): Child {
    const child = spawnRedynamo(args, prefix);
    children.push(child);
    return child;
  }

  afterEach(async () => {
    await Promise.all(children.splice(0).map((child) => child.kill('SIGTERM')));
  });

  it('compose.yaml configures three nodes that form a ring', async () => {
    const compose = example('compose.yaml');
    const first = await reservePorts(3);
    const here = (text: string): string =>
      text.replaceAll(/\bn(\d):16379/g, (_, node) => `127.0.0.1:${first + Number(node) + 9999}`);
    const [, content = ''] = /content: \|\n((?: {6}.*\n)+)/.exec(compose) ?? [];
    const conf = join(createTempDirectory(), 'ring.conf');
    writeFileSync(conf, here(content.replaceAll(/\$\{.*?\}/g, 'secret')));

    const commands = [...compose.matchAll(/command: \[(.*)\]/g)].map(([, words = '']) =>
      words.replaceAll('"', '').replaceAll('/ring.conf', conf).split(', '),
    );
    expect(commands).to.have.length(3);
    const nodes = commands.map((command, index) => {
      const ports = ['--port', `${first + index}`, '--peer-port', `${first + index + 10_000}`];
      const location = ['--bind', '127.0.0.1', '--dir', createTempDirectory()];
      const reached = command.map((word, at) =>
        command[at - 1] === '--announce-host' ? 'localhost' : word,
      );
      return spawn([...reached, ...ports, ...location]);
    });
    await Promise.all(nodes.map((node) => node.waitForOutput(ready)));
    const client = await RawClient.connect(first);
    await client.command('AUTH', 'secret');
    await until('all members are up', async () =>
      String(await client.command('INFO', 'dynamo')).includes('members_up:3'),
    );
    await client.close();
  });

  it('entrypoint.sh accepts the same arguments as the Redis container image', () => {
    const dir = realpathSync(createTempDirectory());
    mkdirSync(join(dir, 'data'));
    const conf = (name: string, text: string): string => {
      writeFileSync(join(dir, name), text);
      return join(dir, name);
    };
    for (const name of ['redynamo', 'redis-server']) {
      chmodSync(conf(name, '#!/bin/sh\necho "$(basename "$0")|$PWD|$*"\n'), 0o755);
    }
    chmodSync(conf('id', '#!/bin/sh\necho 1000\n'), 0o755);
    const env = { ...process.env, PATH: `${dir}:${process.env['PATH']}` };
    const run = (...args: readonly string[]): string =>
      execFileSync('sh', [join(root, 'conf', 'entrypoint.sh'), ...args], { cwd: dir, env })
        .toString()
        .trim();
    const [plain, here] = [conf('a.conf', 'timeout 3\n'), conf('b.conf', 'port 1\r\ndir ./\r\n')];
    expect(run()).to.equal(`redynamo|${dir}|`);
    expect(run('--save', '')).to.equal(`redynamo|${dir}|--save`);
    expect(run(plain, '--port', '7')).to.equal(`redynamo|${dir}|${plain} --port 7`);
    expect(run('redis-server', here)).to.equal(`redis-server|${dir}/data|${here}`);
    expect(run('sh', '-c', 'redis-server --port 7')).to.equal(`redis-server|${dir}|--port 7`);
  });

  for (const [owner, user] of [
    ['999:999', '999:999'],
    ['0:0', '1000:1000'],
  ] as const) {
    it(`entrypoint.sh drops from root to ${user} if the volume belongs to ${owner}`, () => {
      const dir = createTempDirectory();
      mkdirSync(join(dir, 'data'));
      const programs = { id: 'echo 0', stat: `echo ${owner}`, find: 'echo $*', setpriv: 'echo $*' };
      for (const [name, body] of Object.entries(programs))
        writeFileSync(join(dir, name), `#!/bin/sh\n${body}\n`, { mode: 0o755 });
      const env = { ...process.env, PATH: `${dir}:${process.env['PATH']}` };
      const script = join(root, 'conf', 'entrypoint.sh');
      const output = execFileSync('sh', [script, 'redis-server'], { cwd: dir, env });
      const [uid, gid] = user.split(':');
      expect(`${output}`.split('\n')).to.deep.equal([
        `-H data -xdev ! -uid ${uid} -exec chown -h ${user} {} +`,
        `--reuid ${uid} --regid ${gid} --clear-groups sh ${script} redis-server`,
        '',
      ]);
    });
  }

  it('redynamo.service lets the server write its configuration, socket and pidfile', () => {
    const unit = example('redynamo.service');
    const [, directory] = /install -o redynamo .* conf\/redynamo.conf (.*)\/$/m.exec(unit) ?? [];
    expect(unit).to.include(`\nReadWritePaths=-${directory}\n`);
    expect(unit).to.include('\nRuntimeDirectory=redynamo\n');
  });

  it('keeps links and modes of rewritten files under the umask of redynamo.service', async () => {
    const [links, files] = [createTempDirectory(), createTempDirectory()];
    const expected = { conf: 'aclfile', acl: 'user default' };
    for (const name of Object.keys(expected)) {
      writeFileSync(join(files, name), '');
      chmodSync(join(files, name), 0o640);
      symlinkSync(join(files, name), join(links, name));
    }
    const port = await reservePorts(1);
    const args = [join(links, 'conf'), '--aclfile', join(links, 'acl'), '--port', String(port)];
    const umask = ['sh', '-c', 'umask 077 && exec "$@"', 'sh'];
    await spawn(
      [...args, '--bind', '127.0.0.1', '--dir', createTempDirectory()],
      umask,
    ).waitForOutput(ready);
    const client = await RawClient.connect(port);
    await client.command('CONFIG', 'REWRITE');
    await client.command('ACL', 'SAVE');
    await client.close();
    for (const [name, text] of Object.entries(expected)) {
      expect(readFileSync(join(files, name), 'utf8')).to.include(text);
      expect(statSync(join(files, name)).mode & 0o777).to.equal(0o640);
    }
  });

  it('redynamo.service notifies systemd when the server is ready and when it is stopping', async () => {
    const [, start = ''] = /^ExecStart=redynamo (.*)$/m.exec(example('redynamo.service')) ?? [];
    const dir = createTempDirectory();
    const notificationsFile = join(dir, 'heard');
    const notify = join(dir, 'systemd-notify');
    writeFileSync(notify, `#!/bin/sh\necho "$@" >>${notificationsFile}\n`);
    chmodSync(notify, 0o755);
    const args = start
      .replace('/etc/redynamo.conf', join(root, 'conf', 'redynamo.conf'))
      .replace('/var/lib/redynamo', join(dir, 'data'))
      .split(' ');
    const manager = ['env', `PATH=${dir}:${process.env['PATH']}`, `NOTIFY_SOCKET=${dir}/socket`];
    const child = spawn([...args, '--port', '0', '--bind', '127.0.0.1'], manager);
    await child.waitForOutput(ready);
    const lines = (): string => readFileSync(notificationsFile, 'utf8');
    await until('READY=1', async () => lines() === 'READY=1\n');
    expect(await child.kill('SIGTERM')).to.include({ code: 0 });
    await until('STOPPING=1', async () => lines() === 'READY=1\nSTOPPING=1\n');
  });
});
