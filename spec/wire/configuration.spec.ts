/** Tests how the built server handles real-world configuration files and data directories. */
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { Config, findDirective } from '../../lib/server/config/config.ts';
import { RawClient, type RawReply } from '../support/raw-client.ts';
import {
  createTempDirectory,
  describeIfInstalled,
  RealRedis,
  runRedynamo,
  ServerProcess,
  spawnRedynamo,
} from '../support/server-process.ts';

const ready = /"port":(\d+)[^\n]*"msg":"ready to accept connections"/;

async function sendAll(
  port: number,
  ...requests: readonly (readonly (string | Buffer)[])[]
): Promise<RawReply[]> {
  const client = await RawClient.connect(port);
  const replies: RawReply[] = [];
  for (const request of requests) replies.push(await client.command(...request));
  await client.close();
  return replies;
}

describe('the configuration', () => {
  it('accepts a password and a directory name that are not valid UTF-8', async () => {
    const parent = createTempDirectory();
    const file = join(parent, 'x.conf');
    writeFileSync(file, `requirepass "caf\\xe9"\ndir "${parent}/caf\\xe9"\n`);
    const server = spawnRedynamo([file, '--port', '0', '--bind', '127.0.0.1']);
    const [, port] = await server.waitForOutput(ready);
    const name = Buffer.from('café', 'latin1');
    const [wrong, right] = await sendAll(Number(port), ['AUTH', 'café'], ['AUTH', name]);
    expect(String(wrong)).to.include('WRONGPASS');
    expect(right).to.equal('OK');
    const level = Buffer.concat([Buffer.from(`${parent}/`), name, Buffer.from('/level')]);
    expect(existsSync(level)).to.equal(true);
    expect((await server.kill('SIGTERM')).code).to.equal(0);
  });

  it('accepts a non-UTF-8 password on the command line', async () => {
    const line = ['--port', '0', '--bind', '127.0.0.1', '--dir', createTempDirectory()];
    const shell = 'exec "$@" --requirepass "$(printf "caf\\351")"';
    const server = spawnRedynamo(line, ['sh', '-c', shell, 'sh']);
    const [, port] = await server.waitForOutput(ready);
    expect(await sendAll(Number(port), ['AUTH', Buffer.from('café', 'latin1')])).to.deep.equal([
      'OK',
    ]);
    await server.kill('SIGTERM');
  });

  it('can be read from standard input and overridden on the command line', async () => {
    const dir = createTempDirectory();
    const line = ['-', '--port', '0', '--bind', '127.0.0.1', '--dir', dir, '--timeout 9'];
    const server = spawnRedynamo(line, [], undefined, 'timeout 5\nmaxclients 7\n');
    const [, port] = await server.waitForOutput(ready);
    const [reply] = await sendAll(Number(port), ['CONFIG', 'GET', 'maxclients', 'timeout']);
    expect(reply).to.have.members(['maxclients', '7', 'timeout', '9']);
    await server.kill('SIGTERM');
  });
});

describe('a relative logfile or pidfile', () => {
  it('is resolved against dir, as in Redis, and dir keeps mode 0700', async () => {
    const parent = createTempDirectory();
    const dir = join(parent, 'data');
    const file = join(parent, 'x.conf');
    writeFileSync(file, `logfile redis.log\npidfile redis.pid\ndir ${dir}\ndaemonize yes\n`);
    const exit = await runRedynamo(file, '--port', '0', '--bind', '127.0.0.1');
    expect(exit).to.deep.equal({ code: 0, stdout: '', stderr: '' });
    const pidfile = join(dir, 'redis.pid');
    process.kill(Number(readFileSync(pidfile, 'utf8')));
    expect(readFileSync(join(dir, 'redis.log'), 'utf8')).to.match(ready);
    expect(statSync(dir).mode & 0o777).to.equal(0o700);
    while (existsSync(pidfile)) await new Promise((resolve) => setTimeout(resolve, 20));
  });
});

describe('daemonize yes', () => {
  it('returns once the daemon accepts clients, or fails with its startup error', async () => {
    const dir = createTempDirectory();
    const [pidfile, logfile] = [join(dir, 'pid'), join(dir, 'log')];
    const line = ['--port', '0', '--bind', '127.0.0.1', '--daemonize', 'yes', '--dir', dir];
    const exit = await runRedynamo(...line, '--pidfile', pidfile, '--logfile', logfile);
    expect(exit).to.deep.equal({ code: 0, stdout: '', stderr: '' });
    const pid = Number(readFileSync(pidfile, 'utf8'));
    try {
      const [, port] = ready.exec(readFileSync(logfile, 'utf8')) ?? [];
      expect(await sendAll(Number(port), ['PING'])).to.deep.equal(['PONG']);
      const second = await runRedynamo(...line);
      expect(second.code).to.equal(1);
      expect(second.stderr).to.match(/^redynamo: .*another process.*\n$/);
    } finally {
      process.kill(pid);
    }
    while (existsSync(pidfile)) await new Promise((resolve) => setTimeout(resolve, 20));
  });
});

describe('startup', () => {
  it('warns about an unloaded Redis dump, and about keys outside database 0 in cluster mode', async () => {
    const server = await ServerProcess.start();
    await sendAll(server.port, ['SELECT', '3'], ['SET', 'k', 'v']);
    await server.stop();
    writeFileSync(join(server.dir, 'dump.rdb'), 'REDIS0010');
    await server.restart('--cluster-enabled', 'yes');
    await server.child.waitForOutput(/"files":\["dump\.rdb"\].*Redis data files/);
    await server.child.waitForOutput(/"keys":\{"db3":1\}.*outside database 0/);
    await server.remove();
  });
});

describeIfInstalled('redis-server', 'the directives of redis-server', () => {
  it('are all accepted with their Redis default values', async () => {
    const redis = await RealRedis.start();
    const [reply] = await sendAll(redis.port, ['CONFIG', 'GET', '*']);
    await redis.remove();
    const words = Array.isArray(reply) ? reply.map(String) : [];
    expect(words.length).to.be.above(300);
    for (let at = 0; at < words.length; at += 2) {
      const [name = '', value = ''] = words.slice(at, at + 2);
      const values = findDirective(name)?.group === undefined ? [value] : value.split(' ');
      expect(() => new Config().applyDirective(name, values), name).to.not.throw();
    }
  });
});
