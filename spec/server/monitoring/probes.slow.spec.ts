/** Liveness and readiness probes, and the container's health check. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { peerPortOffset, reservePorts } from '../../support/ports.ts';
import { RawClient } from '../../support/raw-client.ts';
import { until } from '../../support/ring-process.ts';
import { root } from '../../support/root.ts';
import {
  type Child,
  createTempDirectory,
  type ExitResult,
  run,
  spawnRedynamo,
} from '../../support/server-process.ts';
import { httpGet, scrape } from './http-client.ts';

const ready = /ready to accept connections/;
const children: Child[] = [];

interface Server {
  readonly child: Child;
  readonly port: number;
  readonly http: number;
  readonly socket: string;
}

async function spawn(
  args: readonly string[],
  { port = 0, socket = join(createTempDirectory(), 'health') } = {},
): Promise<Server> {
  const [clientPort, http] = [port || (await reservePorts(1)), await reservePorts(1)];
  const own = ['--bind', '127.0.0.1', '--port', `${clientPort}`, '--metrics-port', `${http}`];
  const child = spawnRedynamo(
    [...own, '--dir', createTempDirectory(), ...args],
    [
      'env',
      `REDYNAMO_HEALTH_SOCKET=${socket}`,
      `NODE_OPTIONS=--require "${join(root, 'spec/server/monitoring/remote-address.cjs')}"`,
    ],
  );
  children.push(child);
  return { child, port: clientPort, http, socket };
}

async function start(...args: Parameters<typeof spawn>): Promise<Server> {
  const server = await spawn(...args);
  await server.child.waitForOutput(ready);
  return server;
}

function killAll(): Promise<unknown> {
  return Promise.all(children.splice(0).map((child) => child.kill('SIGKILL')));
}

async function command({ port }: Server, ...args: readonly (string | number)[]): Promise<string> {
  const client = await RawClient.connect(port);
  const reply = await client.command(...args);
  await client.close();
  return String(reply);
}

/** Returns the HTTP status codes of /livez, /readyz, /health and /metrics. */
function statuses({ http }: Server, localAddress = '127.0.0.1'): Promise<number[]> {
  const paths = ['/livez', '/readyz', '/health', '/metrics'];
  return Promise.all(
    paths.map(async (path) => (await httpGet(http, path, { localAddress })).status),
  );
}

function untilStatus({ http }: Server, path: string, status: number): Promise<void> {
  return until(
    `${path} returns ${status}`,
    async () => (await httpGet(http, path)).status === status,
  );
}

async function startPair(...args: readonly string[]): Promise<[Server, Server]> {
  const port = await reservePorts(2);
  const seeds = [port, port + 1].map((one) => `127.0.0.1:${one + peerPortOffset}`).join(',');
  const common = ['--seeds', seeds, '--quorum', '2', '2', '2', ...args];
  const pair = await Promise.all([
    start([...common, '--node-name', 'a', '--bootstrap', 'yes'], { port }),
    start([...common, '--node-name', 'b'], { port: port + 1 }),
  ]);
  for (const server of pair) await untilStatus(server, '/health', 200);
  return pair;
}

/** Runs the HEALTHCHECK command of the Dockerfile. */
function healthCheck({ socket }: Server): Promise<ExitResult> {
  const dockerfile = readFileSync(join(root, 'conf/Dockerfile'), 'utf8');
  const [, variable] = /^ENV (\w+)=.*\.sock$/m.exec(dockerfile) ?? [];
  const [, json = ''] = /^HEALTHCHECK .*\n +CMD (.*)$/m.exec(dockerfile) ?? [];
  const words = (JSON.parse(json) as string[]).map((word) => word.replace('/app', root));
  return run('env', [`${variable}=${socket}`, ...words]);
}

describe('HTTP probes', () => {
  afterEach(killAll);

  it('serves remote probes whenever the client port admits remote clients', async () => {
    const server = await start(['--requirepass', 'secret']);
    const client = await RawClient.connect(server.port);
    await client.command('AUTH', 'secret');
    const seen = [await statuses(server, '127.0.0.2')];
    for (const line of ['ACL SETUSER default nopass', 'CONFIG SET protected-mode no']) {
      await client.command(...line.split(' '));
      seen.push(await statuses(server, '127.0.0.2'));
    }
    await client.close();
    expect(seen).to.deep.equal([
      [200, 200, 200, 200],
      [200, 403, 403, 403],
      [200, 200, 200, 200],
    ]);
  });

  it('reports a node that is waiting for its ring as alive but not ready', async () => {
    const server = await spawn(['--seeds', `127.0.0.1:${await reservePorts(1)}`]);
    await untilStatus(server, '/livez', 200);
    expect(await statuses(server)).to.deep.equal([200, 503, 503, 200]);
    expect(await scrape(server.http)).to.include({ serving: 0, 'phase{phase="starting"}': 1 });
    expect(await healthCheck(server)).to.include({ code: 1, stdout: 'not ready: starting\n' });
  });

  it('responds to probes without waiting for a stalled peer', async () => {
    const [server, peer] = await startPair(
      '--peer-silence-ms',
      '60000',
      '--request-timeout-ms',
      '60000',
    );
    await command(server, 'SET', 'key', 'value');
    await until('the key is counted', async () => (await scrape(server.http))['db0_keys'] === 1);
    peer.child.process.kill('SIGSTOP');
    // If the probes waited for the peer, this earlier write would time out before they return.
    const write = command(server, 'SET', 'key', 'new value');
    const codes = await statuses(server);
    const metrics = await scrape(server.http);
    peer.child.process.kill('SIGCONT');
    expect(await write).to.equal('OK');
    expect(codes).to.deep.equal([200, 200, 200, 200]);
    expect(metrics).to.include({ db0_keys: 1 });
  });

  it('reports readiness again after DYN.RING JOIN has restarted the node', async () => {
    const [server, seed] = await Promise.all([start([]), start([])]);
    const reply = await command(
      server,
      'DYN.RING',
      'JOIN',
      '127.0.0.1',
      seed.port + peerPortOffset,
    );
    expect(reply).to.equal('OK');
    await untilStatus(server, '/readyz', 200);
    await until(
      'both members are reported',
      async () => (await scrape(server.http))['members'] === 2,
    );
  });

  it('accepts HEAD, a query string and a trailing slash, and rejects other methods', async () => {
    const { http } = await start([]);
    expect(await httpGet(http, '/readyz/?verbose')).to.deep.equal({ status: 200, text: 'ready\n' });
    expect(await httpGet(http, '/livez', { method: 'HEAD' })).to.include({ status: 200, text: '' });
    expect(await httpGet(http, '/livez', { method: 'POST' })).to.include({ status: 405 });
  });
});

describe('the container health check', () => {
  afterEach(killAll);

  it('fails when a node with a password has lost its quorum', async () => {
    const [server, peer] = await startPair('--requirepass', 'secret', '--peer-secret', 'other');
    expect(await healthCheck(server)).to.include({ code: 0, stdout: 'ready\n' });
    await peer.child.kill('SIGKILL');
    await untilStatus(server, '/readyz', 503);
    const { code, stdout } = await healthCheck(server);
    expect([code, stdout]).to.deep.equal([
      1,
      'not ready: CLUSTERDOWN need 2 replicas, 1 reachable\n',
    ]);
    expect(await statuses(server)).to.deep.equal([200, 503, 503, 200]);
    await until('the member is reported as down', async () =>
      /^redynamo_member_up\{member="b",.* 0$/m.test((await httpGet(server.http, '/metrics')).text),
    );
  });

  it('passes when the only port requires a client certificate', async () => {
    const pair = join(root, 'spec/support/certificates/server');
    const server = await start([
      ...['--port', '0', '--metrics-port', '0', '--tls-port', `${await reservePorts(1)}`],
      ...['--tls-cert-file', `${pair}.crt`, '--tls-key-file', `${pair}.key`],
      ...['--tls-ca-cert-file', `${pair}.crt`],
    ]);
    expect(await healthCheck(server)).to.include({ code: 0 });
  });

  it('takes over the socket of a killed server, but not of a running one', async () => {
    const server = await start([]);
    const { socket } = server;
    await start([], { socket });
    await server.child.kill('SIGKILL');
    expect(await healthCheck(server)).to.include({ code: 1 });
    await start([], { socket });
    expect(await healthCheck(server)).to.include({ code: 0 });
  });

  it('keeps another file at the socket path, and starts with a warning', async () => {
    const socket = join(createTempDirectory(), 'file');
    writeFileSync(socket, 'kept');
    const { child } = await start([], { socket });
    expect((await child.kill('SIGTERM')).stdout).to.include(
      'cannot listen on the health check socket',
    );
    expect(readFileSync(socket, 'utf8')).to.equal('kept');
  });
});
