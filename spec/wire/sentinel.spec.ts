/** Tests the replies of the Sentinel ports and their separation from the data port. */

import { join } from 'node:path';
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { reservePorts } from '../support/ports.ts';
import { RawClient } from '../support/raw-client.ts';
import { RingProcess } from '../support/ring-process.ts';
import { root } from '../support/root.ts';

const host = '127.0.0.1';
const certificates = join(root, 'spec/support/certificates');

describe('the Sentinel port', () => {
  let ring: RingProcess;
  let port: number;
  let client: RawClient;

  before(async () => {
    port = await reservePorts(3);
    const directives = [
      ...['--sentinel-port', `${port}`, '--sentinel-tls-port', `${port + 1}`],
      ...['--sentinel-master-name', 'cache', 'Jobs', '--tls-port', `${port + 2}`],
      ...['--tls-cert-file', join(certificates, 'server.crt'), '--tls-auth-clients', 'no'],
      ...['--tls-key-file', join(certificates, 'server.key')],
    ];
    ring = await RingProcess.start({ nodes: 1, directives });
  });
  after(() => ring.remove());
  beforeEach(async () => {
    client = await RawClient.connect(port);
  });
  afterEach(async () => {
    await client.close();
    await configure('requirepass', '', 'sentinel-requirepass', '', 'announce-host', '');
    await configure('sentinel-announce-tls', 'auto', 'maxclients', '100');
  });

  const run = async (line: string) => String(await client.command(...line.split(' ')));
  const configure = (...pairs: string[]) => ring.node(0).client.call('CONFIG', 'SET', ...pairs);

  it('names a single node as the master under every configured name', async () => {
    const dataPort = ring.node(0).port;
    expect(await run('sentinel Get-Master-Addr-By-Name Jobs')).to.equal(`${host},${dataPort}`);
    expect(await run('SENTINEL MASTER cache')).to.include(
      `name,cache,ip,${host},port,${dataPort},`,
    );
    expect(await run('SENTINEL MASTERS')).to.match(/^name,cache,.*,flags,master,.*,name,Jobs,/);
    expect(await run('SENTINEL CKQUORUM cache')).to.match(/^OK 1 usable/);
    expect(await run('SENTINEL FAILOVER cache')).to.include('NOGOODSLAVE');
    expect(await run('ROLE')).to.equal('sentinel,cache,Jobs');
    expect(await run('HELLO')).to.include('mode,sentinel');
    expect(await run('INFO')).to.include(
      `master1:name=Jobs,status=ok,address=${host}:${dataPort},slaves=0,sentinels=1\r\n`,
    );
  });

  it('answers for an unknown name as Redis does', async () => {
    expect(await run('SENTINEL GET-MASTER-ADDR-BY-NAME jobs')).to.equal('null');
    for (const subcommand of ['MASTER', 'REPLICAS', 'SLAVES', 'SENTINELS', 'FAILOVER']) {
      expect(await run(`SENTINEL ${subcommand} jobs`)).to.include(
        'ERR No such master with that name',
      );
    }
  });

  it("gives no access to the data port's keys, settings, clients or messages", async () => {
    for (const line of ['GET k', 'CONFIG GET *', 'SHUTDOWN', 'PUBLISH c m', 'CLIENT PAUSE 1']) {
      expect(await run(line)).to.include('ERR unknown');
    }
    expect(await run('CLIENT LIST')).not.to.include(`laddr=${host}:${ring.node(0).port}`);
    await run('PSUBSCRIBE *');
    expect(await ring.node(0).client.publish('c', 'm')).to.equal(0);
  });

  it('has its own password', async () => {
    await configure('requirepass', 'data');
    await run('RESET');
    expect(await run('PING')).to.equal('PONG');
    await configure('sentinel-requirepass', 'watch');
    await run('RESET');
    expect(await run('SENTINEL MASTERS')).to.include('NOAUTH');
    expect(await run('AUTH data')).to.include('WRONGPASS');
    expect(await run('AUTH watch')).to.equal('OK');
  });

  it("lets the data port's named users look, but not around its password", async () => {
    const { client: admin } = ring.node(0);
    await admin.acl('SETUSER', 'app', 'on', '>pw');
    await admin.acl('SETUSER', 'open', 'on', 'nopass');
    expect(await run('AUTH app pw')).to.equal('OK');
    expect(await run('SENTINEL FAILOVER cache')).to.include('NOGOODSLAVE');
    await configure('sentinel-requirepass', 'watch');
    await run('RESET');
    for (const wrong of ['app x', 'open x', 'default x', 'absent pw'])
      expect(await run(`AUTH ${wrong}`)).to.include('WRONGPASS');
    expect(await run('HELLO 2 AUTH app pw')).to.include('mode,sentinel');
    expect(await run('SENTINEL MASTERS')).to.include('name,cache');
    for (const line of ['SENTINEL FAILOVER cache', 'CLIENT KILL TYPE normal'])
      expect(await run(line)).to.include('NOPERM');
  });

  it('refuses TLS settings with which no client could connect', async () => {
    const onlyPsk = ['tls-protocols', 'TLSv1.2', 'tls-ciphers', 'PSK-AES128-GCM-SHA256'];
    expect(await configure(...onlyPsk).catch(String)).to.include('a trial handshake failed');
  });

  it('limits subscriptions, request sizes and connections', async () => {
    expect(await run(`SUBSCRIBE${' c'.repeat(129)}`)).to.include('128 subscriptions');
    await configure('maxclients', '2');
    const extra = await RawClient.connect(port);
    expect(String(await extra.next())).to.include('max number of clients');
    await extra.close();
    expect(await run(`PING ${'x'.repeat(20_000)}`)).to.include('invalid bulk length');
  });

  it('sends a client that asks over TLS to the TLS port', async () => {
    const tls = { rejectUnauthorized: false };
    const sentinels = [{ host, port: port + 1 }];
    const secure = new Redis({
      name: 'cache',
      sentinels,
      sentinelTLS: tls,
      tls,
      enableTLSForSentinelMode: true,
    });
    const line = await secure.client('INFO').finally(() => secure.disconnect());
    expect(String(line)).to.include(`laddr=${host}:${port + 2}`);
  });

  it('follows announce-host and sentinel-announce-tls', async () => {
    await configure('announce-host', '::1', 'sentinel-announce-tls', 'yes');
    expect(await run('SENTINEL GET-MASTER-ADDR-BY-NAME cache')).to.equal(`::1,${port + 2}`);
  });
});
