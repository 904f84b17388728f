/** The command-line tool's connections, status commands and ring changes, on real processes. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { reservePorts } from '../support/ports.ts';
import { buildRelease, latestRelease } from '../support/released-build.ts';
import { RingNode, RingProcess, until, useRing } from '../support/ring-process.ts';
import { root } from '../support/root.ts';
import { redynamo, type ToolRunOptions } from '../support/run-tool.ts';
import { createTempDirectory, runRedynamo, spawnRedynamo } from '../support/server-process.ts';

describe('the tool with a single node', () => {
  const cert = join(root, 'spec/support/certificates/server.crt');
  const key = join(root, 'spec/support/certificates/server.key');
  const env = { REDISCLI_AUTH: 'hunter2' };
  let server: RingNode;
  let socket: string;
  let tlsPort: number;
  before(async () => {
    socket = join(createTempDirectory(), 'a b.sock');
    tlsPort = await reservePorts(1);
    server = new RingNode(0, await reservePorts(1), { nodes: 1 });
    server.spawn([
      ...['--requirepass', 'hunter2', '--unixsocket', socket, '--zone', 'a\x1b[2Jb'],
      ...['--user', 'watcher', 'on', '>pw', '+dyn.ring|report', '--tls-port', `${tlsPort}`],
      ...['--tls-cert-file', cert, '--tls-key-file', key, '--tls-ca-cert-file', cert],
    ]);
    await server.child.waitForOutput(/ready to accept connections/);
  });
  after(() => server.kill());

  it('prints a row and a verdict, and escapes control characters', async () => {
    const { code, stdout } = await runRedynamo('-p', `${server.port}`, 'status', '-a', 'hunter2');
    expect(code).to.equal(0);
    expect(stdout).to.match(/^NODE +ADDRESS +STATE +ZONE +VERSION +SHARE +SIZE +HINTS\n/);
    expect(stdout).to.match(
      / up +a\\u001b\[2Jb +[\d.]+ +100.0% +\S+ +0\n\nhealthy: 1 of 1 node up\n$/,
    );
  });

  it('connects by URL, Unix socket and TLS, and as a restricted user', async () => {
    const tls = ['-p', tlsPort, '--tls', '--cert', cert, '--key', key];
    for (const flags of [
      ['-u', `redis://watcher:pw@127.0.0.1:${server.port}`],
      ['-p', server.port, '--user', 'watcher', '--pass', 'pw'],
      ['-s', socket],
      [...tls, '--cacert', cert, '--sni', 'localhost'],
      [...tls, '--insecure'],
    ]) {
      expect(await redynamo(['health', ...flags], { env })).to.include({ stderr: '', code: 0 });
    }
  });

  it('does not wait when the credentials or certificates are wrong', async () => {
    for (const [reason, ...flags] of [
      ['NOAUTH', '-p', server.port],
      ['WRONGPASS', '-p', server.port, '-a', 'wrong'],
      ['self-signed', '-p', tlsPort, '--tls'],
      ['altnames', '-p', tlsPort, '--cacert', cert, '--sni', 'other'],
    ]) {
      const { code, stderr } = await redynamo(['wait', ...flags]);
      expect(stderr).to.match(new RegExp(`^redynamo: .*${reason}.*\n$`));
      expect(code).to.equal(3);
    }
  });

  it('suggests TLS when a TLS port closes the connection', async () => {
    expect((await redynamo(['status', '-p', tlsPort])).stderr).to.include('may require TLS');
  });

  it('gives up on a node that hangs', async () => {
    server.child.process.kill('SIGSTOP');
    const { code, stderr } = await redynamo(['status', '-p', server.port, '-t', '50ms']);
    server.child.process.kill('SIGCONT');
    expect(code, stderr).to.equal(3);
  });

  it('says that restarting the only node interrupts service', async () => {
    const { stdout } = await redynamo(['wait', '-s', socket, '--json'], { env });
    expect(JSON.parse(stdout)).to.include({ status: 'healthy', keepsQuorum: false });
  });

  it('hides its password from the process list, and dies from an interrupt', async () => {
    const child = spawnRedynamo(['wait', '-s', `${socket}.missing`, '-a', 'hunter2']);
    await until('the tool waits', async () => child.stderr.includes('Waiting'));
    const listed = readFileSync(`/proc/${child.process.pid}/cmdline`, 'utf8');
    expect((await child.kill('SIGINT')).code).to.equal('SIGINT');
    expect(listed).not.to.include('hunter2');
  });

  it("keeps its libraries out of the server's bundles", () => {
    for (const file of ['main.js', 'commonjs/program.cjs', 'commonjs/index.cjs']) {
      const text = readFileSync(join(root, 'dist', file), 'utf8');
      expect(
        text.match(/(require\(|from )"(commander|cli-table3|cli-progress|ioredis)"/)?.[0],
      ).to.equal(undefined);
    }
  });
});

describe('the tool with a ring, which these tests change step by step', () => {
  const directives = ['--partitions', '64'];
  const ring = useRing({ nodes: 4, directives });
  const keys = Array.from({ length: 200 }, (_, at) => `key${at}`);
  const spares: RingNode[] = [];
  const run = (line: string, options?: ToolRunOptions) =>
    redynamo(['-p', ring().node(0).port, ...line.split(' ')], options);
  const json = async (line: string) => JSON.parse((await run(`${line} --json`)).stdout);
  const names = async () => (await json('status')).nodes.map(({ name }: RingNode) => name);
  const startSpare = async (...args: string[]): Promise<RingNode> => {
    const node = new RingNode(4 + spares.length, await reservePorts(1), { nodes: 1 });
    spares.push(node);
    node.spawn([...directives, ...args]);
    await node.child.waitForOutput(/ready to accept connections/);
    return node;
  };
  after(() => Promise.all(spares.map((node) => node.kill())));

  it('names the key prefix that cross-group transactions keep sharing', async () => {
    const shared = keys.map((key) => `jobs\u001b:${key}`);
    const { client } = ring().node(0);
    for (let at = 0; at < 20; at += 1)
      await client
        .multi()
        .mset(shared.flatMap((key) => [key, at]))
        .del(shared)
        .exec();
    expect((await run('status')).stdout).to.match(/\n {2}jobs\\u001b: \(\d+\)\n.*hash tag/);
  });

  it('reports a dead member and its hints, and waits until it has caught up', async () => {
    await ring().node(3).kill();
    await Promise.all(keys.map((key) => ring().node(0).client.set(key, key)));
    const { code, stdout } = await run('health');
    expect(stdout).to.match(
      /^degraded: 3 of 4 nodes up; n4 is \w+; 48 of 64 partitions under-replicated; \d+ hints/,
    );
    expect(code).to.equal(1);
    expect((await run('wait --timeout 0.4')).code).to.equal(4);
    const waiting = run(`wait -p ${ring().node(3).port}`);
    await ring().restart(3);
    expect((await waiting).stdout).to.equal(
      'healthy: 4 of 4 nodes up\nIt is safe to restart one node.\n',
    );
  });

  it("lists each node's background tasks in its JSON status", async () => {
    for (const { vitals } of (await json('status')).nodes) {
      const worker = vitals.workers.find(({ name }: { name: string }) => name === 'ring-time');
      expect(worker).to.include({ state: 'scheduled', lastError: '' });
      expect(worker.rounds).to.be.above(0);
    }
  });

  it('changes nothing for a plan, a mistake or a missing confirmation', async () => {
    const { ringVersion } = await json('status');
    expect((await run('ring plan leave n4')).stdout).to.match(
      /n4 +48 -> 0 +25.0% -> 0.0%\n\n48 partition replicas/,
    );
    expect((await json('ring plan join n9')).nodes.at(-1)).to.include({ name: 'n9', before: 0 });
    expect((await run('ring leave n9 -y')).stderr).to.include('the members are n1, n2, n3, n4');
    expect((await run('ring remove n4 -y')).stderr).to.include('n4 is running');
    expect((await run('ring replace n4 -y')).code).to.equal(1);
    expect((await run('ring leave n4')).code).to.equal(6);
    for (const typed of ['n\n', '\n', ''])
      expect((await run('ring leave n4', { typed })).code).to.equal(6);
    expect(await json('status')).to.include({ ringVersion, isChanging: false });
  });

  it('changes a weight, and follows the change when run again', async () => {
    expect(await json('ring weight n1 2 --yes --no-wait')).to.include({ isComplete: false });
    expect(await json('ring weight n1 2')).to.include({ isComplete: true, plan: null });
    expect((await json('status')).nodes[0]).to.include({ weight: 2, partitions: 64 });
  });

  it('takes out the node that it is connected to', async () => {
    const leaver = ring().node(3);
    const { stdout, stderr } = await run(`ring leave n4 -p ${leaver.port}`, { typed: 'Yes\r\n' });
    expect(stdout, stderr).to.include('n4 has left the ring');
    expect(stderr).to.match(/\[=+\] Transferring: 100%/);
    expect((await run(`health -p ${leaver.port}`)).code).to.equal(5);
    await leaver.kill();
    expect((await run('wait')).code).to.equal(0);
    expect(await names()).to.deep.equal(['n1', 'n2', 'n3']);
  });

  it('replaces a dead member with a running node, provided that it is empty', async () => {
    await ring().node(2).kill();
    const spare = await startSpare();
    const line = `ring replace n3 127.0.0.1:${spare.port} --yes`;
    await spare.client.set('mine', '1');
    expect((await run(line)).code).to.equal(1);
    await spare.client.flushall();
    const { stdout, stderr } = await run(line);
    expect(stdout, stderr).to.include('n3 has been replaced.\n');
    expect(stderr).to.include('Transferring: 100% 64/64 partitions\n').and.not.include('\x1b');
    expect(await names()).to.deep.equal(['n1', 'n2', 'n5']);
    expect((await Promise.all(keys.map((key) => spare.local(key)))).flat()).to.deep.equal(keys);
  });

  it('prints the options for a replacement, and waits for it', async () => {
    await ring().node(1).kill();
    let started: Promise<RingNode> | undefined;
    const onStderr = (text: string): void => {
      const options = /--seeds .*/.exec(text)?.[0];
      if (options !== undefined) started ??= startSpare(...options.split(' '));
    };
    expect((await run('ring replace n2', { onStderr })).code).to.equal(0);
    await started;
    expect(await names()).to.deep.equal(['n1', 'n5', 'n6']);
  });

  it('removes a lost majority only with --force', async () => {
    await Promise.all(spares.map((node) => node.kill()));
    expect((await run('health')).code).to.equal(5);
    expect((await run('ring replace n5')).stderr).to.include('needs a majority');
    expect((await run('ring remove n5 --yes')).code).to.equal(1);
    const first = await run('ring remove n5 --yes --force');
    expect(first.stderr).to.include('each key will have 2 replicas instead of 3');
    expect(first.stdout).to.include('start, replace or remove n6');
    expect((await run('ring remove n6 --yes --force')).stdout).to.include(
      'healthy: 1 of 1 node up',
    );
    expect(await ring().node(0).client.mget(keys)).to.deep.equal(keys);
  });
});

describe('the tool during an upgrade', () => {
  it('shows the version of each member through either release', async function () {
    const old = buildRelease(latestRelease) ?? this.skip();
    const ring = await RingProcess.start({
      nodes: 2,
      program: (at) => (at === 0 ? old : undefined),
    });
    try {
      for (const { port } of ring.nodes) {
        expect((await redynamo(['wait', '-p', port])).code).to.equal(0);
        expect((await redynamo(['status', '-p', port])).stdout).to.match(
          /n1 .* up .* 0\.3\.0 .*\nn2 .* up .* 0\.4\.0 /,
        );
      }
    } finally {
      await ring.remove();
    }
  });
});
