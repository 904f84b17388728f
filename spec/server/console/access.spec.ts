/** Who may read what in the web console. */
import type { RequestOptions } from 'node:http';
import { join } from 'node:path';
import { expect } from 'chai';
import { Redis } from 'ioredis';
import type { ConsoleState } from '../../../lib/server/console/api.ts';
import { reservePorts } from '../../support/ports.ts';
import { root } from '../../support/root.ts';
import { type Child, createTempDirectory, spawnRedynamo } from '../../support/server-process.ts';
import { httpGet } from '../monitoring/http-client.ts';

const remote = { localAddress: '127.0.0.2' };
const preload = join(root, 'spec/server/monitoring/remote-address.cjs');

describe('access to the web console', () => {
  let child: Child;
  let client: Redis;
  let port = 0;
  before(async () => {
    port = await reservePorts(2);
  });
  afterEach(async () => {
    client.disconnect();
    await child.kill('SIGKILL');
  });

  async function start(...directives: readonly string[]): Promise<void> {
    const listeners = `--bind 127.0.0.1 --port ${port} --metrics-port ${port + 1}`.split(' ');
    child = spawnRedynamo(
      [...listeners, '--dir', createTempDirectory(), ...directives],
      ['env', `NODE_OPTIONS=--require "${preload}"`],
    );
    client = new Redis({ host: '127.0.0.1', port, lazyConnect: true });
    await child.waitForOutput(/ready to accept connections/);
  }

  const setUser = (rules: string) => client.call('ACL', 'SETUSER', ...rules.split(' '));

  /** Returns the status of the page, which must also be that of its data. */
  async function status(options: RequestOptions = {}): Promise<number> {
    const page = await httpGet(port + 1, '/', options);
    expect(await httpGet(port + 1, '/console/state', options)).to.include({ status: page.status });
    return page.status;
  }

  async function state(auth: string): Promise<ConsoleState> {
    return JSON.parse((await httpGet(port + 1, '/console/state', { auth })).text);
  }

  it('is limited to local clients and literal host names in protected mode', async () => {
    await start();
    const named = { headers: { host: 'localhost.example.test' } };
    for (const host of ['127.0.0.1:80', 'LOCALHOST', '[::1]:9121']) {
      expect(await status({ headers: { host } }), host).to.equal(200);
    }
    expect([await status(remote), await status(named)]).to.deep.equal([403, 403]);
    expect(await status({ method: 'POST' })).to.equal(405);
    await client.config('SET', 'protected-mode', 'no');
    expect(await status({ ...remote, ...named })).to.equal(200);
  });

  it('needs the password once one is set, unlike metrics and probes', async () => {
    await start('--slowlog-log-slower-than', '0');
    await client.config('SET', 'requirepass', 'sésame: open');
    for (const authorization of ['', 'Basic', 'Basic !', 'Bearer x']) {
      expect(await status({ headers: { authorization } })).to.equal(401);
    }
    expect([await status(), await status({ auth: 'default:sésame' })]).to.deep.equal([401, 401]);
    expect(await status({ ...remote, auth: 'default:sésame: open' })).to.equal(200);
    for (const path of ['/metrics', '/livez', '/readyz', '/health']) {
      expect(await httpGet(port + 1, path, remote)).to.include({ status: 200 });
    }
    await child.waitForOutput(/console authentication failed/);
    const records = JSON.stringify([await client.acl('LOG'), await state(':sésame: open')]);
    expect(records).to.include('"console"').and.include('requirepass (redacted)');
    expect(records + child.stdout).not.to.include('sésame');
  });

  it("follows the user's current permissions", async () => {
    await start();
    const auth = 'zoë:secret';
    await setUser('zoë on >secret');
    expect(await status({ auth })).to.equal(403);
    await setUser('zoë +dyn.ring|report');
    expect(await state(auth)).to.include({ traffic: null, slowLog: null });
    await setUser('zoë +info');
    expect(await state(auth))
      .to.include({ slowLog: null })
      .and.have.nested.property('traffic.points');
    await setUser('zoë +slowlog|get');
    expect((await state(auth)).slowLog).to.be.an('array');
    await setUser('zoë off');
    expect(await status({ auth })).to.equal(401);
    await setUser('default -@all');
    expect(await status()).to.equal(401);
  });

  it('bypasses neither required client certificates nor rename-command', async () => {
    const file = (name: string): string => join(root, 'spec/support/certificates', name);
    await start(
      ...['--port', '0', '--tls-port', `${port}`, '--tls-ca-cert-file', file('server.crt')],
      ...['--tls-cert-file', file('server.crt'), '--tls-key-file', file('server.key')],
      ...['--user', 'ops', 'on', '>secret', '+@all', '--rename-command', 'SLOWLOG', ''],
    );
    expect([await status(), await status({ auth: 'default:any' })]).to.deep.equal([401, 401]);
    expect(await state('ops:secret')).to.include({ slowLog: null });
  });
});
