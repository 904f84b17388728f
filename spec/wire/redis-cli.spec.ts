/** Compatibility tests with redis-cli 7, including its scanning and diagnostic modes. */
import { expect } from 'chai';
import { encodeRequest, RawClient } from '../support/raw-client.ts';
import {
  Child,
  describeIfInstalled,
  type ExitResult,
  run,
  useServer,
} from '../support/server-process.ts';

describeIfInstalled('redis-cli', 'redis-cli', () => {
  const server = useServer();

  function cli(args: readonly string[], input?: string | Buffer): Promise<ExitResult> {
    return run('redis-cli', ['-p', String(server().port), ...args], input);
  }

  async function cliOutput(args: readonly string[], input?: string | Buffer): Promise<string> {
    const exit = await cli(args, input);
    expect(exit).to.include({ code: 0, stderr: '' });
    return exit.stdout;
  }

  before(async () => {
    const client = await RawClient.connect(server().port);
    for (let n = 0; n < 300; n += 1) await client.command('SET', `key:${n}`, 'x'.repeat(n + 1));
    await client.close();
  });

  it('runs a command given on the command line', async () => {
    expect(await cliOutput(['SET', 'a', 'b c'])).to.equal('OK\n');
    expect(await cliOutput(['GET', 'a'])).to.equal('b c\n');
    expect(await cliOutput(['--no-raw', 'GET', 'missing'])).to.equal('(nil)\n');
    expect(await cliOutput(['DEL', 'a'])).to.equal('1\n');
    expect(await cliOutput(['-n', '5', 'DBSIZE'])).to.equal('0\n');
  });

  it('runs commands from standard input and prints errors', async () => {
    const text = await cliOutput([], 'SET n 1\nINCR n\nFOO bar\nDEL n\n');
    expect(text).to.equal(
      "OK\n2\nERR unknown command 'FOO', with args beginning with: 'bar' \n\n1\n",
    );
  });

  it('uses RESP3 with -3 and prints maps', async () => {
    expect(await cliOutput(['-3', '--no-raw', 'CONFIG', 'GET', 'maxclients'])).to.equal(
      '1# "maxclients" => "10000"\n',
    );
    expect(await cliOutput(['-3', '--no-raw', 'DYN.QUORUM'])).to.match(/"r" => \(integer\) 1/);
  });

  it('fetches command help with COMMAND DOCS', async () => {
    const text = await cliOutput(['COMMAND', 'DOCS', 'set', 'dyn.put']);
    expect(text).to.include('Set the string value of a key').and.include('dyn.put');
  });

  it('lists every key with --scan', async () => {
    const names = (await cliOutput(['--scan', '--pattern', 'key:*'])).trim().split('\n');
    expect(new Set(names).size).to.equal(300);
    expect(names).to.have.length(300);
  });

  it('finds the biggest keys with --bigkeys and --memkeys', async () => {
    expect(await cliOutput(['--bigkeys'])).to.match(
      /Biggest string found '"key:299"' has 300 bytes/,
    );
    expect(await cliOutput(['--memkeys'])).to.match(
      /Biggest string found '"key:299"' has \d+ bytes/,
    );
  });

  it('bulk-loads keys with --pipe', async () => {
    const requests = Array.from({ length: 5000 }, (_, n) => encodeRequest('SET', `p:${n}`, n));
    const text = await cliOutput(['-n', '2', '--pipe'], Buffer.concat(requests));
    expect(text).to.match(/errors: 0, replies: 5000/);
    expect(await cliOutput(['-n', '2', 'DBSIZE'])).to.equal('5000\n');
    expect(await cliOutput(['-n', '2', 'GET', 'p:4999'])).to.equal('4999\n');
  });

  it('measures latency with --latency', async () => {
    const text = await cliOutput(['--latency', '-i', '0.2']);
    expect(text).to.match(/^\d+ \d+ \d+\.\d+ \d+\n$/);
  });

  it('prints live statistics with --stat', async () => {
    const args = ['-p', `${server().port}`, '--stat', '-i', '0.05'];
    const child = new Child('redis-cli', args);
    const line = /\n(?:\d+ +[\d.]+[BKMG] +\d+ +\d+ +\d+ \(\+\d+\) +\d+ *\n?){3}/;
    await child.waitForOutput(line);
    await child.kill('SIGTERM');
  });

  it('gets an error from CLUSTER INFO when cluster mode is disabled', async () => {
    expect((await cli(['CLUSTER', 'INFO'])).stdout).to.equal(
      'ERR This instance has cluster support disabled\n',
    );
  });

  it('reads and resolves siblings with DYN.GET and DYN.PUT', async () => {
    const context = (await cliOutput(['DYN.CONTEXT', 'GET', 'cart'])).trim();
    await cliOutput(['DYN.PUT', 'cart', context, 'milk']);
    await cliOutput(['DYN.PUT', 'cart', context, 'bread']);
    expect(await cliOutput(['GET', 'cart'])).to.equal('bread\n');
    const [merged = '', ...siblings] = (await cliOutput(['DYN.GET', 'cart'])).trim().split('\n');
    expect(siblings).to.deep.equal(['bread', 'milk']);
    await cliOutput(['DYN.PUT', 'cart', merged, 'bread,milk']);
    const shown = (await cliOutput(['DYN.GET', 'cart'])).trim().split('\n');
    expect(shown.slice(1)).to.deep.equal(['bread,milk']);
  });
});
