/**
 * Tests how the process copes with its environment: signals, unwritable logs and resource limits.
 */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, constants, openSync, readFileSync, readSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { linesPerPeriod } from '../../lib/base/runtime/log-rate-limiter.ts';
import { reservePorts } from '../support/ports.ts';
import { RawClient } from '../support/raw-client.ts';
import { until } from '../support/ring-process.ts';
import {
  createTempDirectory,
  describeIfInstalled,
  runRedynamo,
  ServerProcess,
  spawnRedynamo,
  useServer,
} from '../support/server-process.ts';

const loggedSignals = ['SIGHUP', 'SIGUSR1', 'SIGUSR2'] as const;
const ignoredSignals = ['SIGPIPE', 'SIGTTIN', 'SIGTTOU', 'SIGWINCH', 'SIGCHLD', 'SIGCONT'] as const;

describe('signal handling and logging', () => {
  const server = useServer();
  let client: RawClient;
  beforeEach(async () => {
    client = await RawClient.connect(server().port);
  });
  afterEach(() => client.close());

  it('keeps running after signals used for job control and log rotation', async () => {
    const { child } = server();
    for (const signal of [...loggedSignals, ...ignoredSignals]) {
      child.process.kill(signal);
      expect(await client.command('PING'), signal).to.equal('PONG');
    }
    for (const signal of loggedSignals)
      await child.waitForOutput(new RegExp(`"signal":"${signal}"`));
    expect(child.stderr).to.equal('');
  });

  for (const signal of ['SIGQUIT', 'SIGPWR'] as const) {
    it(`stops cleanly on ${signal}`, async () => {
      const other = await ServerProcess.start();
      expect(await other.kill(signal)).to.include({ code: 0, stderr: '' });
      await other.remove();
    });
  }

  it('closes an inspector that was opened during startup, as an early SIGUSR1 would do', async () => {
    const opens = "data:text/javascript,import{open}from'node:inspector';open(0)";
    const line = ['--port', '0', '--bind', '127.0.0.1', '--dir', createTempDirectory()];
    const child = spawnRedynamo(line, ['env', `NODE_OPTIONS=--import=${opens}`]);
    await child.waitForOutput(/ready to accept connections/);
    const [, port] = /ws:\/\/127.0.0.1:(\d+)/.exec(child.stderr) ?? [];
    expect(Number(port)).to.be.above(0);
    const refusal = await RawClient.connect(Number(port)).catch((error: unknown) => error);
    expect(refusal).to.have.property('code', 'ECONNREFUSED');
    expect(await child.kill('SIGTERM')).to.include({ code: 0 });
  });

  it('rate-limits log messages about failed authentication', async () => {
    await client.command('CONFIG', 'SET', 'requirepass', 'secret');
    const guesses = Array.from({ length: 1000 }, (_, guess) => client.command('AUTH', `${guess}`));
    for (const reply of await Promise.all(guesses)) expect(reply).to.be.an('error');
    await client.command('AUTH', 'secret');
    await client.command('CONFIG', 'SET', 'requirepass', '');
    const lines = server().child.stdout.match(/client authentication failed/g);
    expect(lines).to.have.length(linesPerPeriod);
  });

  it('keeps running after its stdout pipe is closed', async () => {
    server().child.process.stdout?.destroy();
    for (const signal of loggedSignals) {
      server().child.process.kill(signal);
      expect(await client.command('SET', 'a', signal)).to.equal('OK');
    }
  });

  /**
   * Starts a node with an unwritable log, and checks that it reports this on stderr and accepts
   * writes.
   */
  async function startWithUnwritableLog(args: readonly string[], prefix: readonly string[] = []) {
    const port = await reservePorts(1);
    const line = ['--port', String(port), '--bind', '127.0.0.1', '--dir', createTempDirectory()];
    const child = spawnRedynamo([...line, ...args], prefix);
    if (child.process.stderr !== null) await once(child.process.stderr, 'data');
    expect(child.stderr).to.match(
      /^redynamo: cannot write to the log; buffering log lines: \w+.*\n$/,
    );
    const other = await RawClient.connect(port);
    expect(await other.command('SET', 'a', '1')).to.equal('OK');
    await other.close();
    return child;
  }

  it('starts and serves clients when the log file is on a full disk', async function () {
    if (process.platform !== 'linux') this.skip();
    const child = await startWithUnwritableLog(['--logfile', '/dev/full']);
    expect(await child.kill('SIGTERM')).to.include({ code: 0 });
  });

  it('starts and accepts clients when both stdout and stderr are on a full disk', async function () {
    if (process.platform !== 'linux') this.skip();
    const port = await reservePorts(1);
    const line = ['--port', String(port), '--bind', '127.0.0.1', '--dir', createTempDirectory()];
    const child = spawnRedynamo(line, ['sh', '-c', 'exec "$@" >/dev/full 2>&1', 'sh']);
    const ended = child.exited.then(({ code }) => `exited with ${code}`);
    const served = until('the server accepts connections', () =>
      RawClient.connect(port).then(
        (client) => client.close().then(() => true),
        () => false,
      ),
    );
    expect(await Promise.race([served, ended])).to.equal(undefined);
    expect(await child.kill('SIGTERM')).to.include({ code: 0 });
  });

  it('serves clients while its log pipe is full, and writes the buffered lines later', async () => {
    const fifo = join(createTempDirectory(), 'log');
    execFileSync('mkfifo', [fifo]);
    const reader = openSync(fifo, constants.O_RDWR | constants.O_NONBLOCK);
    const isFull = (): boolean => {
      try {
        writeSync(reader, Buffer.alloc(4096));
        return false;
      } catch {
        return true;
      }
    };
    while (!isFull());
    const child = await startWithUnwritableLog([], ['sh', '-c', 'exec "$@" >"$0"', fifo]);
    let text = '';
    await until('the buffered log lines arrive', async () => {
      const page = Buffer.alloc(65_536);
      text += page.toString('latin1', 0, readSync(reader, page));
      return text.includes('ready to accept connections');
    });
    expect(text).to.include('founded a ring');
    closeSync(reader);
    expect(await child.kill('SIGTERM')).to.include({ code: 0 });
  });

  it('writes a fatal startup error to the log file, in case stderr is discarded', async () => {
    const dir = createTempDirectory();
    const logfile = join(dir, 'log');
    const line = ['--port', String(server().port), '--bind', '127.0.0.1', '--dir', dir];
    const exit = await runRedynamo(...line, '--logfile', logfile);
    expect(exit).to.include({ code: 1 });
    expect(readFileSync(logfile, 'utf8')).to.match(
      /"reason":"[^"]*in use".*exiting after a fatal error/,
    );
  });

  it('refuses to start when logfile is a directory', async () => {
    const exit = await runRedynamo('--port', '0', '--logfile', createTempDirectory());
    expect(exit.code).to.equal(1);
    expect(exit.stderr).to.match(/^redynamo: bad value for 'logfile': EISDIR.*\n$/);
  });
});

describe('an unsupported Node.js version', () => {
  it('causes a one-line error that states the required version', async () => {
    const old =
      "data:text/javascript,Object.defineProperty(process.versions,'node',{value:'24.1.0'})";
    const exit = await spawnRedynamo([], ['env', `NODE_OPTIONS=--import=${old}`]).exited;
    expect(exit).to.include({ code: 1, stdout: '' });
    expect(exit.stderr).to.match(
      /^redynamo: .*: Node.js 26 or newer is required, but this is v24\.1\.0\n$/,
    );
  });
});

describe('the open file limit', () => {
  it('caps maxclients, and CONFIG SET reports the maximum', async () => {
    const limited = ['sh', '-c', 'ulimit -n 300 && exec "$@"', 'sh'];
    const line = ['--port', '0', '--bind', '127.0.0.1', '--dir', createTempDirectory()];
    const child = spawnRedynamo(line, limited);
    const [, port] = await child.waitForOutput(
      /"port":(\d+)[^\n]*"msg":"ready to accept connections"/,
    );
    expect(child.stdout).to.match(/"maxclients":172,"wanted":10000,"openFilesMax":300/);
    const client = await RawClient.connect(Number(port));
    expect(await client.command('CONFIG', 'GET', 'maxclients')).to.deep.equal([
      'maxclients',
      '172',
    ]);
    expect(await client.command('CONFIG', 'SET', 'maxclients', '173'))
      .to.be.an('error')
      .with.property('message')
      .that.matches(/^ERR CONFIG SET failed .* specified number of clients, try with 172$/);
    expect(await client.command('CONFIG', 'SET', 'maxclients', '171')).to.equal('OK');
    await client.close();
    await child.kill('SIGTERM');
  });

  it('causes a one-line error when it is too low for the server to start', async () => {
    const limited = ['sh', '-c', 'ulimit -n 22 && exec "$@"', 'sh'];
    const exit = await spawnRedynamo(['--port', '0', '--dir', createTempDirectory()], limited)
      .exited;
    expect(exit.code).to.equal(1);
    expect(exit.stderr).to.match(/^redynamo: .*too many open files.*\n$/i);
  });

  describeIfInstalled('prlimit', 'when file descriptors run out', () => {
    const server = useServer();

    function setLimit(files: number): void {
      execFileSync('prlimit', ['--pid', String(server().pid), `--nofile=${files}:`]);
    }

    it('the node serves cached reads, fails writes, and recovers when the limit is raised', async () => {
      const client = await RawClient.connect(server().port);
      const value = 'x'.repeat(1_000_000);
      expect(await client.command('SET', 'small', '1')).to.equal('OK');
      setLimit(10);
      expect(await client.command('INFO')).to.include('used_memory:');
      server().child.process.kill('SIGHUP');
      let reply = await client.command('SET', 'a', value);
      for (let count = 0; count < 100 && reply === 'OK'; count += 1) {
        reply = await client.command('SET', `${count}`, value);
      }
      expect(reply)
        .to.be.an('error')
        .with.property('message')
        .that.matches(/^(MISCONF|UNCERTAIN)/);
      // Reading a cached value needs no file descriptor.
      expect(await client.command('GET', 'small')).to.equal('1');
      setLimit(1000);
      await until(
        'writes are accepted again',
        async () => (await client.command('SET', 'b', '1')) === 'OK',
      );
      expect(await client.command('GET', 'a')).to.equal(value);
      await client.close();
    });
  });
});

describe('the container memory limit', () => {
  it('reduces cache-bytes to fit the available memory', async () => {
    const limit = 'data:text/javascript,process.constrainedMemory=()=>2**28';
    const line = ['--port', '0', '--bind', '127.0.0.1', '--dir', createTempDirectory()];
    const child = spawnRedynamo(line, ['env', `NODE_OPTIONS=--import=${limit}`]);
    const [, port] = await child.waitForOutput(
      /"port":(\d+)[^\n]*"msg":"ready to accept connections"/,
    );
    expect(child.stdout).to.include('cache-bytes was reduced to fit the memory');
    const client = await RawClient.connect(Number(port));
    expect(await client.command('CONFIG', 'GET', 'cache-bytes')).to.deep.equal([
      'cache-bytes',
      String(2 ** 26),
    ]);
    await client.close();
    await child.kill('SIGTERM');
  });
});
