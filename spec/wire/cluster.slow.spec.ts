/**
 * End-to-end tests of `npm run cluster`: starting three built nodes and stopping them with Ctrl-C.
 */
import { rmSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { join } from 'node:path';
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { httpGet } from '../server/monitoring/http-client.ts';
import { reservePorts } from '../support/ports.ts';
import { until } from '../support/ring-process.ts';
import { root } from '../support/root.ts';
import { Child, createTempDirectory } from '../support/server-process.ts';

const entry = join(root, 'dist', 'local-ring', 'main.js');

const started: Child[] = [];

function start(...args: readonly string[]): Child {
  const child = new Child(process.execPath, [entry, ...args]);
  started.push(child);
  return child;
}

/**
 * Retries a request until it succeeds, as a client would; a rejected request was not applied. With
 * one of three nodes dead, a brief stall of another is enough to cause a rejection.
 */
async function retryUntilSuccess<T>(send: () => Promise<T>): Promise<T> {
  const replies: T[] = [];
  await until('the request succeeds', async () => replies.push(await send()) > 0);
  return replies[0] as T;
}

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}

function pidsIn(text: string): number[] {
  return [...text.matchAll(/^ {2}n\d+ +pid (\d+)/gm)].map((match) => Number(match[1]));
}

describe('npm run cluster', () => {
  let dir = '';
  let port = 0;
  let line: readonly string[] = [];
  before(async () => {
    dir = createTempDirectory();
    port = await reservePorts(3);
    line = ['3', '--port', String(port), '--dir', dir, '--requirepass', 'a b'];
  });
  afterEach(() => Promise.all(started.splice(0).map((child) => child.kill('SIGTERM'))));
  after(() => rmSync(dir, { recursive: true, force: true }));

  const connect = (index: number): Redis =>
    new Redis({ port: port + index, password: 'a b', lazyConnect: true });

  it('starts a ring that serves every key on every node, and stops all processes on SIGINT', async () => {
    const cluster = start(...line);
    await cluster.waitForOutput(/^ready: .*\n(?: {2}.*\n){5}/m);
    const pids = pidsIn(cluster.stdout);
    expect(pids).to.have.lengthOf(3);
    expect(pids.every(isAlive)).to.equal(true);
    const consolePort = Number(/console http:\/\/127\.0\.0\.1:(\d+)\//.exec(cluster.stdout)?.[1]);
    expect((await httpGet(consolePort, '/', { auth: 'default:a b' })).text).to.include('<title>');
    const clients = [0, 1, 2].map(connect);
    for (const client of clients)
      expect(await client.info('dynamo')).to.include('members_up:3\r\n');
    for (const [index, client] of clients.entries()) await client.set(`key${index}`, index);
    for (const client of clients) {
      expect(await client.mget('key0', 'key1', 'key2')).to.deep.equal(['0', '1', '2']);
    }
    for (const client of clients) client.disconnect();
    const { code, stderr } = await cluster.kill('SIGINT');
    expect({ code, stderr }).to.deep.equal({ code: 0, stderr: '' });
    expect(pids.some(isAlive)).to.equal(false);
    expect(cluster.stdout).to.match(/^\d\d:\d\d:\d\d\.\d{3} notice {2}n2 {2}stopped cleanly$/m);
  });

  it('restarts the existing ring and keeps running when one node dies', async () => {
    const cluster = start(...line);
    await cluster.waitForOutput(/^ready: .*\n(?: {2}.*\n){5}/m);
    const pids = pidsIn(cluster.stdout);
    process.kill(pids[1] ?? 0, 'SIGKILL');
    await cluster.waitForOutput(new RegExp(`^n2 exited \\(SIGKILL\\), pid ${pids[1]}$`, 'm'));
    const client = connect(2);
    const values = await retryUntilSuccess(() => client.mget('key0', 'key1', 'key2'));
    expect(values).to.deep.equal(['0', '1', '2']);
    expect(await retryUntilSuccess(() => client.set('key0', 'after'))).to.equal('OK');
    client.disconnect();
    const { code, stderr } = await cluster.kill('SIGTERM');
    expect({ code, stderr }).to.deep.equal({ code: 0, stderr: '' });
    expect(pids.some(isAlive)).to.equal(false);
  });

  it('starts a ring whose default user is disabled', async () => {
    const cluster = start(...line, '--user', 'default off', '--user', 'app on >x +@all');
    await cluster.waitForOutput(/^ready: /m);
    const app = new Redis({ port, username: 'app', password: 'x' });
    expect(await app.acl('WHOAMI')).to.equal('app');
    app.disconnect();
    expect((await cluster.kill('SIGINT')).code).to.equal(0);
  });

  it('exits with a one-line error when it cannot start', async () => {
    const busy = await occupyPort(port + 1);
    const lines: readonly (readonly [readonly string[], RegExp])[] = [
      [[], /^cluster: missing number of nodes; .*\n$/],
      [['3', '--quorum', '2 9 1'], /^cluster: bad value for 'quorum': .*\n$/],
      [
        ['2', '--dir', dir],
        /^cluster: .* holds n1, n2, n3: start 3 nodes, or use another --dir\n$/,
      ],
      [line, new RegExp(`^cluster: 127\\.0\\.0\\.1:${port + 1}: the port is in use\\n$`)],
    ];
    for (const [args, text] of lines) {
      const { code, stdout, stderr } = await start(...args).exited;
      expect({ code, stdout }).to.deep.equal({ code: 1, stdout: '' });
      expect(stderr).to.match(text);
    }
    await new Promise((resolve) => busy.close(resolve));
  });
});

function occupyPort(port: number): Promise<Server> {
  return new Promise((resolve, reject) => {
    const server = createServer();
    server.on('error', reject);
    server.listen(port, '127.0.0.1', () => resolve(server));
  });
}
