/** Client certificate validation and CA loading. */
import { createPrivateKey } from 'node:crypto';
import { readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type ConnectionOptions, connect } from 'node:tls';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { reservePorts } from '../support/ports.ts';
import { RawClient } from '../support/raw-client.ts';
import { root } from '../support/root.ts';
import { type Child, createTempDirectory, spawnRedynamo } from '../support/server-process.ts';

const pathOf = (name: string): string => join(root, 'spec/support/certificates/clients', name);
const read = (name: string): string => readFileSync(pathOf(name), 'utf8');
/** The subject-hash file name of root.crt, from `openssl x509 -hash`. */
const rootLink = 'dcaaf7f0.0';
const defaults = {
  'tls-cert-file': pathOf('../server.crt'),
  'tls-key-file': pathOf('../server.key'),
  'tls-ca-cert-file': pathOf('root.crt'),
  'tls-ca-cert-dir': '',
  'tls-auth-clients': 'yes',
  'tls-auth-clients-user': 'off',
  'tls-protocols': '',
  'tls-session-caching': 'yes',
};

describe('TLS client certificates', () => {
  let server: Child;
  let admin: RawClient;
  let port: number;
  let session: Buffer | undefined;
  let wasResumed = false;

  before(async () => {
    port = await reservePorts(2);
    const options = Object.entries(defaults).flatMap(([name, value]) => [`--${name}`, value]);
    const ports = ['--tls-port', String(port), '--port', String(port + 1)];
    server = spawnRedynamo([
      ...options,
      ...ports,
      '--bind',
      '127.0.0.1',
      '--dir',
      createTempDirectory(),
    ]);
    await server.waitForOutput(/ready to accept connections/);
    admin = await RawClient.connect(port + 1);
  });
  after(async () => {
    await admin.close();
    await server.kill('SIGKILL');
  });

  const trySet = async (settings: Record<string, string | Buffer>): Promise<string> =>
    String(
      await admin.command('CONFIG', 'SET', ...Object.entries({ ...defaults, ...settings }).flat()),
    );
  const set = async (settings: Record<string, string | Buffer>) =>
    expect(await trySet(settings)).to.equal('OK');

  /** Connects with the named certificate and returns the reply to ACL WHOAMI, or "refused". */
  function whoAmI(name?: string, options: ConnectionOptions = {}): Promise<string> {
    const identity = name && { cert: read(`${name}.crt`), key: read('client.key') };
    const socket = connect({
      host: '127.0.0.1',
      port,
      ca: read('../server.crt'),
      ...identity,
      ...options,
    });
    let reply = '';
    socket
      .setEncoding('utf8')
      .on('error', () => {})
      .write('ACL WHOAMI\r\nQUIT\r\n');
    socket.on('session', (ticket) => {
      session = ticket;
    });
    socket.on('data', (text) => {
      reply += text;
      wasResumed = socket.isSessionReused();
    });
    return new Promise((resolve) =>
      socket.on('close', () => resolve(reply.split('\r\n')[1] ?? 'refused')),
    );
  }

  for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
    it(`must be valid even when optional, also on resumption, with ${maxVersion}`, async () => {
      for (const mode of ['yes', 'optional']) {
        await set({ 'tls-auth-clients': mode });
        for (const name of ['', 'valid', 'chained', 'expired', 'server-only', 'untrusted']) {
          const isAccepted =
            name === '' ? mode === 'optional' : ['valid', 'chained'].includes(name);
          session = undefined;
          const users = [
            await whoAmI(name, { maxVersion }),
            await whoAmI(name, { maxVersion, session }),
          ];
          expect(users, `${mode} ${name}`).to.deep.equal(
            Array(2).fill(isAccepted ? 'default' : 'refused'),
          );
        }
      }
    });
  }

  it('are verified against the current hashed names of the CA directory', async () => {
    const dir = createTempDirectory();
    await set({ 'tls-ca-cert-file': '', 'tls-ca-cert-dir': dir });
    expect(await whoAmI('valid')).to.equal('refused');
    for (const name of ['root.crt', 'other.crt']) writeFileSync(join(dir, name), read(name));
    symlinkSync('missing', join(dir, '00000000.0'));
    symlinkSync('root.crt', join(dir, rootLink));
    expect([await whoAmI('untrusted'), await whoAmI('valid')]).to.deep.equal([
      'refused',
      'default',
    ]);
    for (const name of [rootLink, '00000000.0']) rmSync(join(dir, name));
    expect(await whoAmI('valid', { session })).to.equal('refused');
  });

  it('are verified against all readable files of a directory without hashed names', async () => {
    const dir = createTempDirectory();
    writeFileSync(join(dir, 'ca.pem'), read('root.crt'));
    symlinkSync('missing', join(dir, 'old.pem'));
    await set({ 'tls-ca-cert-file': '', 'tls-ca-cert-dir': dir });
    expect(await whoAmI('valid')).to.equal('default');
  });

  it('need a CA bundle in which every certificate is intact', async () => {
    const path = join(createTempDirectory(), 'bundle.pem');
    const [first, second] = [read('other.crt'), read('root.crt')];
    await fc.assert(
      fc.property(fc.integer({ min: 28, max: second.length - 3 }), async (length) => {
        writeFileSync(path, first + second.slice(0, length));
        expect(await trySet({ 'tls-ca-cert-file': path })).to.include('certificate 2 is damaged');
      }),
    );
    writeFileSync(path, `\ufeff${first}# comment\n${second}`.replaceAll('\n', '\r\n'));
    await set({ 'tls-ca-cert-file': path });
    expect([await whoAmI('valid'), await whoAmI('untrusted')]).to.deep.equal([
      'default',
      'default',
    ]);
  });

  it('log a client in as the enabled user that they name', async () => {
    for (const name of ['voilà', 'urn:app'])
      await admin.command('ACL', 'SETUSER', name, 'on', '+acl');
    await set({ 'tls-auth-clients-user': 'uri' });
    expect(await whoAmI('valid')).to.equal('urn:app');
    await set({ 'tls-auth-clients-user': 'CN', 'tls-auth-clients': 'optional' });
    expect([await whoAmI('valid'), await whoAmI()]).to.deep.equal(['voilà', 'default']);
    await admin.command('ACL', 'SETUSER', 'voilà', 'off');
    expect(await whoAmI('valid')).to.equal('default');
    expect(String(await admin.command('ACL', 'LOG', 1))).to.match(/tls-cert.*voilà/);
  });

  it('are presented again on each connection if session caching is off', async () => {
    for (const caching of ['yes', 'no']) {
      await set({ 'tls-session-caching': caching });
      await whoAmI('valid');
      expect(await whoAmI('valid', { session })).to.equal('default');
      expect(wasResumed).to.equal(caching === 'yes');
    }
  });

  it('are refused over a version that tls-protocols omits', async () => {
    await set({ 'tls-protocols': 'TLSv1.1 TLSv1.3' });
    expect([await whoAmI('valid'), await whoAmI('valid', { maxVersion: 'TLSv1.2' })]).to.deep.equal(
      ['default', 'refused'],
    );
  });

  it('work with a server key whose passphrase is not UTF-8', async () => {
    const path = join(createTempDirectory(), 'server.key');
    const passphrase = Buffer.from('voilà', 'latin1');
    writeFileSync(
      path,
      createPrivateKey(read('../server.key')).export({
        type: 'pkcs8',
        format: 'pem',
        cipher: 'aes-256-cbc',
        passphrase,
      }),
    );
    await set({ 'tls-key-file': path, 'tls-key-file-pass': passphrase });
    expect(await whoAmI('valid')).to.equal('default');
  });
});
