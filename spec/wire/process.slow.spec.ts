/** Tests the server process: command line, configuration file, signals and exit codes. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { RawClient } from '../support/raw-client.ts';
import {
  createTempDirectory,
  type ExitResult,
  runRedynamo,
  ServerProcess,
  useServer,
} from '../support/server-process.ts';

describe('the server process', () => {
  it('prints the common options for --help, the others for --help all, and its version for --version', async () => {
    const help = await runRedynamo('--help');
    expect(help).to.include({ code: 0, stderr: '' });
    expect(help.stdout)
      .to.match(/Usage: redynamo/)
      .and.match(/--appendfsync/)
      .and.not.match(/--sibling-limit/);
    expect((await runRedynamo('--help', 'all')).stdout).to.match(/--sibling-limit/);
    const version = await runRedynamo('--version');
    expect(version).to.include({ code: 0, stderr: '' });
    expect(version.stdout).to.match(/^redynamo \d+\.\d+\.\d+\n$/);
  });

  describe('startup errors (one line on stderr, exit code 1)', () => {
    it('rejects an unknown directive', async () => {
      expectStartupError(
        await runRedynamo('--no-such-thing', '1'),
        /unknown directive.*no-such-thing/,
      );
    });

    it('rejects an invalid directive value', async () => {
      expectStartupError(
        await runRedynamo('--appendfsync', 'sometimes'),
        /'appendfsync'.*everysec/,
      );
    });

    it('reports the file and line number of an invalid configuration line', async () => {
      const conf = join(createTempDirectory(), 'bad.conf');
      writeFileSync(conf, '# fine\nport 0\nmaxclients many\n');
      expectStartupError(await runRedynamo(conf), /bad\.conf:3: .*'maxclients'/);
    });

    it('rejects a configuration file that does not exist', async () => {
      expectStartupError(await runRedynamo('/nowhere/at-all.conf'), /\/nowhere\/at-all\.conf/);
    });

    it('rejects a seed that is not host:port', async () => {
      const dir = createTempDirectory();
      const seeds = await runRedynamo('--port', '0', '--dir', dir, '--seeds', 'somewhere');
      expectStartupError(seeds, /bad value for 'seeds': expected host:port, got 'somewhere'/);
    });

    describe('while another server is running', () => {
      const server = useServer();

      it('fails to start on a port that is in use', async () => {
        const line = ['--port', String(server().port), '--bind', '127.0.0.1'];
        const exit = await runRedynamo(...line, '--dir', createTempDirectory());
        expectStartupError(
          exit,
          new RegExp(`127\\.0\\.0\\.1:${server().port}: the port is in use`),
        );
      });

      it('fails to start on a data directory that another process is using', async () => {
        const exit = await runRedynamo('--port', '0', '--bind', '127.0.0.1', '--dir', server().dir);
        expectStartupError(exit, /another process/);
        const client = await RawClient.connect(server().port);
        expect(await client.command('PING')).to.equal('PONG');
        await client.close();
      });
    });

    it('rejects a partition count that differs from the stored ring', async () => {
      const server = await ServerProcess.start('--partitions', '4');
      await server.stop();
      const line = ['--port', '0', '--bind', '127.0.0.1', '--dir', server.dir];
      const exit = await runRedynamo(...line, '--partitions', '8');
      expectStartupError(exit, /partitions is 8 .* created with 4/);
      await server.restart('--partitions', '4');
      await server.remove();
    });
  });

  describe('clean shutdown (exit code 0, nothing on stderr)', () => {
    for (const signal of ['SIGTERM', 'SIGINT'] satisfies NodeJS.Signals[]) {
      it(`stops on ${signal} and keeps its data`, () =>
        expectCleanStop(async (server) => void server.kill(signal)));
    }

    it('stops on SHUTDOWN and keeps its data', () =>
      expectCleanStop(async (_, client) => client.send('SHUTDOWN\r\n')));

    it('stops while a client is still sending commands', async () => {
      const server = await ServerProcess.start();
      const client = await RawClient.connect(server.port, { undecoded: true });
      client.send('PING\r\n'.repeat(20_000));
      await client.receive(7);
      expect(await server.stop()).to.include({ code: 0, stderr: '' });
      await server.remove();
    });
  });

  it('enforces requirepass from the first connection', async () => {
    const server = await ServerProcess.start('--requirepass', 'a "secret"');
    const client = await RawClient.connect(server.port);
    expect(await client.command('GET', 'a'))
      .to.be.an('error')
      .with.property('message', noAuth);
    expect(await client.command('AUTH', 'a "secret"')).to.equal('OK');
    expect(await client.command('GET', 'a')).to.equal(null);
    await client.close();
    await server.remove();
  });

  it('reads a configuration file and lets the command line override it', async () => {
    const dir = createTempDirectory();
    const conf = join(dir, 'redynamo.conf');
    writeFileSync(conf, '# mine\nmaxclients 33\n\ntimeout 44\n');
    const server = await ServerProcess.startWithConf(conf, '--maxclients', '55');
    const client = await RawClient.connect(server.port);
    expect(await client.command('CONFIG', 'GET', 'maxclients')).to.deep.equal(['maxclients', '55']);
    expect(await client.command('CONFIG', 'GET', 'timeout')).to.deep.equal(['timeout', '44']);
    expect(await client.command('INFO', 'server')).to.include(`config_file:${conf}`);
    await client.close();
    await server.remove();
  });
});

const noAuth = 'NOAUTH Authentication required.';

function expectStartupError(exit: ExitResult, line: RegExp): void {
  expect(exit.code).to.equal(1);
  expect(exit.stderr).to.match(line);
  expect(exit.stderr.trimEnd().split('\n')).to.have.length(1);
}

async function expectCleanStop(
  stop: (server: ServerProcess, client: RawClient) => Promise<void>,
): Promise<void> {
  const server = await ServerProcess.start('--appendfsync', 'no');
  const client = await RawClient.connect(server.port);
  await client.command('MSET', 'a', '1', 'b', '2');
  await stop(server, client);
  await client.readUntilClosed();
  expect(await server.child.exited).to.include({ code: 0, stderr: '' });
  await server.restart();
  const later = await RawClient.connect(server.port);
  expect(await later.command('MGET', 'a', 'b')).to.deep.equal(['1', '2']);
  expect(await later.command('DBSIZE')).to.equal(2);
  await later.close();
  await server.remove();
}
