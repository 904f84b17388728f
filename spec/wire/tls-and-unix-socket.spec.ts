/** Tests client connections over TLS and Unix sockets. */
import { createPrivateKey, generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import type { TLSSocket } from 'node:tls';
import { expect } from 'chai';
import { Redis, type RedisOptions } from 'ioredis';
import { type Directives, type RedynamoNode, start } from '../../lib/index.ts';
import { reservePorts } from '../support/ports.ts';
import { root } from '../support/root.ts';
import { createTempDirectory } from '../support/server-process.ts';

const certificate = (name: string): string => join(root, 'spec/support/certificates', name);
const filesOf = (name: string): Directives => ({
  'tls-cert-file': certificate(`${name}.crt`),
  'tls-key-file': certificate(`${name}.key`),
});
const [server, renewed] = [filesOf('server'), filesOf('renewed')];
const ca = ['server', 'renewed'].map((name) => readFileSync(certificate(`${name}.crt`)));

describe('TLS and Unix socket listeners', () => {
  const clients: Redis[] = [];
  let node: RedynamoNode | undefined;

  const startNode = async (directives: Directives): Promise<RedynamoNode> => {
    node = await start({ port: 0, bind: '127.0.0.1', dir: createTempDirectory(), ...directives });
    return node;
  };
  const client = (options: Pick<RedisOptions, 'path' | 'port' | 'tls'>): Redis => {
    const made = new Redis({ ...options, retryStrategy: () => null });
    clients.push(made.on('error', () => undefined));
    return made;
  };
  const subjectSeenBy = ({ stream }: Redis): unknown =>
    (stream as TLSSocket).getPeerCertificate().subject.CN;

  afterEach(async () => {
    for (const redis of clients.splice(0)) redis.disconnect();
    await node?.stop();
  });

  it('serves only TLS clients when port is 0 and tls-port is set', async () => {
    const port = await reservePorts(1);
    await startNode({ ...server, 'tls-port': port, 'tls-auth-clients': 'no' });
    expect(node?.port).to.equal(port);
    const value = 'x'.repeat(300_000);
    const secure = client({ port, tls: { ca } });
    expect(await secure.set('key', value)).to.equal('OK');
    expect(await secure.get('key')).to.equal(value);
    const plain = await client({ port }).ping().catch(String);
    expect(plain).to.match(/closed|ECONNRESET/);
  });

  it('requires a client certificate unless tls-auth-clients is relaxed', async () => {
    const port = await reservePorts(1);
    await startNode({
      ...server,
      'tls-port': port,
      'tls-ca-cert-file': certificate('renewed.crt'),
    });
    const credentials = {
      cert: readFileSync(certificate('renewed.crt')),
      key: readFileSync(certificate('renewed.key')),
    };
    const known = client({ port, tls: { ca, ...credentials } });
    expect(await known.ping()).to.equal('PONG');
    const refused = await client({ port, tls: { ca } }).ping().catch(String);
    expect(refused).to.match(/closed|ECONNRESET|certificate required/);
    await known.config('SET', 'tls-auth-clients', 'optional');
    expect(await client({ port, tls: { ca } }).ping()).to.equal('PONG');
  });

  it('presents a certificate loaded by CONFIG SET to new connections', async () => {
    const port = await reservePorts(1);
    await startNode({ ...server, 'tls-port': port, 'tls-auth-clients': 'no' });
    const before = client({ port, tls: { ca } });
    await before.ping();
    const half = before.config('SET', 'tls-cert-file', certificate('renewed.crt'));
    expect(await half.catch(String)).to.match(
      /CONFIG SET failed.*the key does not match the first certificate in tls-cert-file/,
    );
    await before.call('CONFIG', 'SET', ...Object.entries(renewed).flat().map(String));
    const after = client({ port, tls: { ca } });
    await after.ping();
    expect([subjectSeenBy(before), subjectSeenBy(after)]).to.deep.equal(['localhost', 'renewed']);
    expect(await before.ping()).to.equal('PONG');
  });

  it('names the missing directive when the TLS configuration is incomplete', async () => {
    const failure = async (directives: Directives): Promise<string> =>
      startNode({ 'tls-port': await reservePorts(1), ...directives }).then(() => 'started', String);
    expect(await failure({})).to.match(
      /tls-ca-cert-file or tls-ca-cert-dir to verify client certificates; set one of them, or set tls-auth-clients/,
    );
    expect(await failure({ 'tls-auth-clients': 'no' })).to.match(/tls-port requires tls-cert-file/);
    expect(
      await failure({ ...server, 'tls-auth-clients': 'no', 'tls-key-file': '/nowhere' }),
    ).to.match(/tls-key-file: ENOENT/);
  });

  it('names the offending directive when a certificate, key or cipher list is invalid', async () => {
    const dir = createTempDirectory();
    const file = (name: string, text: string | Buffer): string => {
      writeFileSync(join(dir, name), text);
      return join(dir, name);
    };
    const pem = { type: 'pkcs8', format: 'pem' } as const;
    const locked = createPrivateKey(readFileSync(certificate('server.key'))).export({
      ...pem,
      cipher: 'aes-256-cbc',
      passphrase: 'open',
    });
    const lockedKey = file('locked.key', locked);
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const otherKind = file('ec.key', privateKey.export(pem));
    const failure = async (directives: Directives): Promise<string> => {
      const all = { ...server, 'tls-port': await reservePorts(1), 'tls-auth-clients': 'no' };
      return startNode({ ...all, ...directives }).then(() => 'started', String);
    };
    const key = certificate('server.key');
    expect(await failure({ 'tls-cert-file': key })).to.match(/tls-cert-file: no PEM certificate/);
    expect(await failure({ 'tls-ca-cert-file': key })).to.match(
      /tls-ca-cert-file.*: no PEM certif/,
    );
    const swapped = await failure({ 'tls-key-file': certificate('server.crt') });
    expect(swapped).to.match(/tls-key-file: no PEM private key/);
    const other = await failure({ 'tls-key-file': otherKind });
    expect(other).to.match(
      /tls-key-file: the key does not match the first certificate in tls-cert-file/,
    );
    const shut = await failure({ 'tls-key-file': lockedKey });
    expect(shut).to.match(/tls-key-file: tls-key-file-pass is needed/);
    const wrong = await failure({ 'tls-key-file': lockedKey, 'tls-key-file-pass': 'shut' });
    expect(wrong).to.match(/tls-key-file: another tls-key-file-pass is needed/);
    expect(await failure({ 'tls-ciphers': 'NONE' })).to.match(/tls-ciphers or tls-ciphersuites/);
    const right = await failure({ 'tls-key-file': lockedKey, 'tls-key-file-pass': 'open' });
    expect(right).to.equal('started');
  });

  it('closes a connection that the client half-closes before the TLS handshake', async () => {
    const port = await reservePorts(1);
    await startNode({ ...server, 'tls-port': port, 'tls-auth-clients': 'no' });
    const probe = connect({ port, host: '127.0.0.1', allowHalfOpen: true });
    await once(probe, 'connect');
    probe.end().resume();
    await once(probe, 'close');
  });

  it('shuts down even if a connection has not started its TLS handshake', async () => {
    const port = await reservePorts(1);
    await startNode({ ...server, 'tls-port': port, 'tls-auth-clients': 'no' });
    const silent = connect({ port, host: '127.0.0.1' });
    silent.on('error', () => undefined).resume();
    await once(silent, 'connect');
    await client({ port, tls: { ca } }).ping();
    await Promise.all([once(silent, 'close'), node?.stop()]);
  });

  it('logs the reason for a failed TLS handshake', async () => {
    const port = await reservePorts(1);
    const logfile = join(createTempDirectory(), 'log');
    await startNode({ ...server, 'tls-port': port, 'tls-auth-clients': 'no', logfile });
    await client({ port }).ping().catch(String);
    await node?.stop();
    expect(readFileSync(logfile, 'utf8')).to.match(/"reason":.*client TLS handshake failed/);
  });

  it('listens on a Unix socket, replacing a leftover socket file', async () => {
    const dir = createTempDirectory();
    const path = join(dir, 'redis.sock');
    const left = createServer().listen(path);
    await new Promise((resolve) => left.once('listening', resolve));
    await startNode({ dir, unixsocket: path, unixsocketperm: 700 });
    expect(statSync(path).mode & 0o777).to.equal(0o700);
    const local = client({ path });
    expect(await local.set('key', 'value')).to.equal('OK');
    expect(await local.client('LIST')).to.include(`addr=${path}:0`);
    left.close();
  });

  it('replaces an empty file at the Unix socket path, but not a file with content', async () => {
    const dir = createTempDirectory();
    const path = join(dir, 'reserved');
    writeFileSync(path, 'data');
    const refused = await startNode({ dir, unixsocket: path }).catch(String);
    expect(refused).to.include(`cannot listen on ${path}: a file already exists at that path`);
    writeFileSync(path, '');
    await startNode({ dir, unixsocket: path });
    expect(await client({ path }).ping()).to.equal('PONG');
  });
});
