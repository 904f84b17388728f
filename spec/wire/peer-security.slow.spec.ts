/** The procedures of docs/operating/security.md, on a ring of processes under load. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import {
  type CertificateFiles,
  createAuthority,
  issueCertificate,
} from '../support/certificate-authority.ts';
import { readInfoField, until, useRing } from '../support/ring-process.ts';
import { createTempDirectory, describeIfInstalled } from '../support/server-process.ts';

const maxRounds = 100_000;

describeIfInstalled('openssl', 'changing the security of a running ring', () => {
  const ring = useRing({
    nodes: 3,
    prefix: () => ['env', 'REDYNAMO_PEER_SILENCE_MS=5000', 'REDYNAMO_PORT=tcp://127.0.0.1:1'],
  });
  const identity = ({ cert, key }: CertificateFiles) => [
    'tls-cert-file',
    cert,
    'tls-key-file',
    key,
  ];
  const setOnFirst = (...pairs: readonly string[]) =>
    ring()
      .node(0)
      .client.call('CONFIG', 'SET', ...pairs)
      .catch(String);

  async function setEverywhere(...pairs: readonly string[]): Promise<void> {
    for (const node of ring().nodes) {
      await node.client.call('CONFIG', 'SET', ...pairs);
      await until(
        'the links are renewed',
        async () => (await node.info('peer_links_renewing')) === '0',
      );
    }
  }

  /** Checks that no increment fails, or is lost or repeated, and that a blocked client survives. */
  async function underLoad(change: () => Promise<void>): Promise<void> {
    const clients = ring().nodes.map((node) => node.connect());
    const blocked = ring().node(0).connect();
    let isDone = false;
    const popped = blocked.blpop('queue', 0).catch(String);
    const load = clients.map(async (client, index) => {
      const keys = Array.from({ length: 12 }, (_, key) => `${index}:${key}`);
      await client.del(keys);
      for (let round = 1; !isDone && round < maxRounds; round++) {
        expect(await Promise.all(keys.map((key) => client.incr(key)))).to.deep.equal(
          keys.map(() => round),
        );
      }
    });
    try {
      await Promise.all([
        ...load,
        change().finally(() => {
          isDone = true;
        }),
      ]);
      await ring().node(1).client.rpush('queue', 'job');
      expect(await popped).to.deep.equal(['queue', 'job']);
      for (const { log } of ring().nodes) expect(log).not.to.match(/could not be renewed|hunter/);
    } finally {
      for (const client of [...clients, blocked]) client.disconnect();
    }
  }

  it('reads directives from the environment', async () => {
    expect(await ring().node(0).client.config('GET', 'peer-silence-ms')).to.include('5000');
  });

  it('refuses a change that would disconnect the node', async () => {
    expect(await setOnFirst('peer-secret', 'x')).to.include('first set peer-alternate-secret');
    expect(await setOnFirst('tls-cluster', 'yes')).to.include('first set tls-cluster optional');
    expect(await setOnFirst('tls-cluster', 'optional')).to.include('tls-cluster requires');
  });

  it('adds a peer secret and then rotates it', () =>
    underLoad(async () => {
      for (const secret of ['hunter1', 'hunter2']) {
        await setEverywhere('peer-alternate-secret', secret);
        await setEverywhere('peer-secret', secret, 'peer-alternate-secret', '');
      }
    }));

  it('enables TLS, replaces the CA and the certificates, and disables TLS', async () => {
    const [first, second] = [createAuthority('first'), createAuthority('second')];
    const both = join(createTempDirectory(), 'both CAs.crt');
    writeFileSync(both, `${readFileSync(first.cert)}${readFileSync(second.cert)}`);
    const plaintextLinks = () => readInfoField(ring().nodes, 'peer_links_plaintext');
    await underLoad(async () => {
      await setEverywhere(
        'tls-cluster',
        'optional',
        'tls-ca-cert-file',
        first.cert,
        ...identity(issueCertificate(first)),
      );
      await until('all links use TLS', async () => (await plaintextLinks()).join() === '0,0,0');
      await setEverywhere('tls-cluster', 'yes');
      const issuer = issueCertificate(first);
      const withoutRoot = ['tls-ca-cert-file', issuer.cert, ...identity(issueCertificate(issuer))];
      expect(await setOnFirst(...withoutRoot)).to.include('must contain the root CA');
      const inOneStep = ['tls-ca-cert-file', second.cert, ...identity(issueCertificate(second))];
      expect(await setOnFirst(...inOneStep)).to.include('first allow both the old and the new');
      await setEverywhere('tls-ca-cert-file', both);
      expect(await setOnFirst('tls-ca-cert-file', second.cert)).to.include('no CA in');
      await setEverywhere(...identity(issueCertificate(second)));
      await setEverywhere('tls-ca-cert-file', second.cert);
      expect(await plaintextLinks()).to.deep.equal([0, 0, 0]);
      await setEverywhere('tls-cluster', 'optional');
      await setEverywhere('tls-cluster', 'no');
      await until('no link uses TLS', async () => (await plaintextLinks()).join() === '4,4,4');
    });
  });
});
