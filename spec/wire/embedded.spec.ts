/** Tests the embedding API by running nodes inside the test process. */
import { readFileSync, writeFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { expect } from 'chai';
import { type Directives, type RedynamoNode, start } from '../../lib/index.ts';
import { RawClient } from '../support/raw-client.ts';
import { root } from '../support/root.ts';
import { createTempDirectory, run } from '../support/server-process.ts';

const nodes: RedynamoNode[] = [];

async function startNode(directives: Directives = {}): Promise<RedynamoNode> {
  const node = await start({
    port: 0,
    bind: '127.0.0.1',
    dir: createTempDirectory(),
    ...directives,
  });
  nodes.push(node);
  return node;
}

async function send(node: RedynamoNode, ...words: readonly string[]): Promise<unknown> {
  const client = await RawClient.connect(node.port);
  const reply = await client.command(...words);
  await client.close();
  return reply;
}

async function failureOf(work: Promise<unknown>): Promise<unknown> {
  return work.then(
    () => undefined,
    (error: unknown) => error,
  );
}

/** A script that starts a node in each of two `node:cluster` workers and prints their ports. */
const workers = `
import cluster from 'node:cluster';

if (cluster.isPrimary) {
  const ports = [];
  const add = (port) => {
    ports.push(port);
    if (ports.length === 4) cluster.disconnect(() => console.log(ports.join(' ')));
  };
  for (const worker of [cluster.fork(), cluster.fork()]) worker.on('message', add);
} else {
  const { start } = await import('${join(root, 'dist/index.js')}');
  const dir = '${createTempDirectory()}/' + process.pid;
  const node = await start({ port: 0, bind: '127.0.0.1', dir });
  process.send(node.port);
  process.send(node.peerPort);
  process.once('disconnect', () => node.stop());
}
`;

describe('an embedded node', () => {
  afterEach(async () => {
    await Promise.all(nodes.splice(0).map((node) => node.stop()));
  });

  it('finishes a script that passes lua-time-limit', async () => {
    const node = await startNode({ 'lua-time-limit': 1 });
    expect(await send(node, 'EVAL', 'for i = 1, 2e7 do end return 7', '0')).to.equal(7);
  });

  it('is isolated from other nodes in the process and keeps its data across restarts', async () => {
    const dir = createTempDirectory();
    const [one, two] = await Promise.all([startNode({ dir }), startNode()]);
    expect(await send(one, 'SET', 'a', '1')).to.equal('OK');
    expect(await send(two, 'GET', 'a')).to.equal(null);
    await one.stop();
    expect(await send(await startNode({ dir }), 'GET', 'a')).to.equal('1');
  });

  it('forms a ring with another embedded node', async () => {
    const one = await startNode({ quorum: [3, 2, 2] });
    await send(one, 'SET', 'a', '1');
    const two = await startNode({ seeds: `127.0.0.1:${one.peerPort}` });
    expect(await send(two, 'GET', 'a')).to.equal('1');
    const status = JSON.stringify(await send(two, 'DYN.RING', 'STATUS'));
    expect(status).to.include(String(one.port)).and.include(String(two.port));
    expect(await send(one, 'INFO', 'server')).to.include(`tcp_port:${one.port}\r\n`);
  });

  it('accepts configuration directives as options', async () => {
    const node = await startNode({ 'protected-mode': false, 'cache-bytes': '8mb', maxclients: 33 });
    const words = ['protected-mode', 'cache-bytes', 'maxclients'];
    expect(await send(node, 'CONFIG', 'GET', ...words)).to.have.members([
      ...['protected-mode', 'no', 'cache-bytes', '8388608', 'maxclients', '33'],
    ]);
  });

  it('accepts an array of ACL users', async () => {
    const user = ['default off', 'app on >secret ~* +@all'];
    const node = await startNode({ user });
    expect(await send(node, 'PING'))
      .to.be.an('error')
      .with.property('message', 'NOAUTH Authentication required.');
    expect(await send(node, 'AUTH', 'app', 'secret')).to.equal('OK');
  });

  it('rejects invalid options with a clear error and releases the data directory', async () => {
    const dir = createTempDirectory();
    const other = await startNode();
    for (const [directives, line] of [
      [{ prot: 1 }, /^unknown directive 'prot'$/],
      [
        { prot: 1, 'maxmemory-clients': '2gb' },
        /'prot'\n.*'maxmemory-clients 2gb' is not supported/,
      ],
      [{ port: 'many' }, /^bad value for 'port'/],
      ['redis.conf', /^start\(\) takes an object/],
      [{ port: null }, /^bad value for 'port': must be a string, a number/],
      [{ port: other.port, dir }, /the port is in use$/],
    ] as const) {
      const given =
        typeof directives === 'string'
          ? start(directives as never)
          : startNode(directives as Directives);
      const failure = await failureOf(given);
      expect(failure).to.be.an('error').with.property('message').that.matches(line);
    }
    expect(await send(await startNode({ dir }), 'PING')).to.equal('PONG');
  });

  it('keeps real time when the host program installs fake timers', async () => {
    const node = await startNode();
    const client = await RawClient.connect(node.port);
    await client.command('SET', 'a', '1', 'EX', '100');
    const { setTimeout, setInterval, setImmediate, Date: trueDate } = globalThis;
    const never = (): void => {};
    Object.assign(globalThis, { setTimeout: never, setInterval: never, setImmediate: never });
    globalThis.Date = { now: () => 8e12 } as DateConstructor;
    try {
      expect(await client.command('TTL', 'a')).to.be.within(1, 100);
      expect(await client.command('BLPOP', 'b', '0.01')).to.equal(null);
    } finally {
      Object.assign(globalThis, { setTimeout, setInterval, setImmediate, Date: trueDate });
    }
    await client.close();
  });

  it('works when a test environment replaces the global Uint8Array', async () => {
    const node = await startNode();
    await send(node, 'SET', 'a', '1');
    const { Uint8Array: trueArray } = globalThis;
    globalThis.Uint8Array = class extends trueArray {} as typeof trueArray;
    try {
      expect(await send(node, 'GET', 'a')).to.equal('1');
      expect(await send(node, 'EVAL', "return redis.call('GET', 'a')", '0')).to.equal('1');
    } finally {
      globalThis.Uint8Array = trueArray;
    }
  });

  it('listens on separate ports in each node:cluster worker', async () => {
    const file = join(createTempDirectory(), 'workers.mjs');
    writeFileSync(file, workers);
    const exit = await run(process.execPath, [file]);
    expect(exit).to.include({ code: 0, stderr: '' });
    expect(new Set(exit.stdout.trim().split(' '))).to.have.property('size', 4);
  });

  it("serves under Yarn's Plug'n'Play, whose file handles cannot sync", async () => {
    const directory = await open('.');
    const handles = Object.getPrototypeOf(directory);
    await directory.close();
    const { sync, datasync } = handles;
    const fail = (): never => {
      throw new Error('this file handle cannot sync');
    };
    Object.assign(handles, { sync: fail, datasync: fail });
    try {
      const node = await startNode({ appendfsync: 'always' });
      expect(await send(node, 'SET', 'a', '1')).to.equal('OK');
      await node.stop();
    } finally {
      Object.assign(handles, { sync, datasync });
    }
  });

  it('stops on SHUTDOWN without exiting the host process', async () => {
    const dir = createTempDirectory();
    const node = await startNode({ dir });
    const client = await RawClient.connect(node.port);
    client.send('SHUTDOWN\r\n');
    await client.readUntilClosed();
    await node.stop();
    await startNode({ dir });
  });

  it('installs no process event handlers and logs to the configured file', async () => {
    const events = [
      'SIGTERM',
      'SIGINT',
      'SIGHUP',
      'uncaughtException',
      'unhandledRejection',
      'exit',
    ];
    const listeners = (): readonly number[] => events.map((event) => process.listenerCount(event));
    const before = listeners();
    const logfile = join(createTempDirectory(), 'node.log');
    await startNode({ logfile });
    expect(listeners()).to.deep.equal(before);
    expect(readFileSync(logfile, 'utf8')).to.include('founded a ring');
  });
});
