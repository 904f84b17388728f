import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { Deferred, noop } from '../../../lib/base/maybe-promise.ts';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { TcpSockets } from '../../../lib/cluster/transport/tcp-sockets.ts';
import { type PeerTls, withTls } from '../../../lib/cluster/transport/tls-sockets.ts';
import { Config } from '../../../lib/server/config/config.ts';
import { loadPeerTls } from '../../../lib/server/config/peer-tls.ts';
import { Node } from '../../contract/transport-contract.ts';
import {
  type CertificateFiles,
  createAuthority,
  issueCertificate,
} from '../../support/certificate-authority.ts';
import { silentLog } from '../../support/logs.ts';
import { describeIfInstalled } from '../../support/server-process.ts';

const host = '127.0.0.1';

describeIfInstalled('openssl', 'TLS between peers', () => {
  let authority: CertificateFiles;
  let valid: CertificateFiles;
  let foreign: CertificateFiles;
  const nodes: Node[] = [];
  before(() => {
    authority = createAuthority('ring');
    valid = issueCertificate(authority);
    foreign = issueCertificate(createAuthority('other'));
  });
  afterEach(() => Promise.all(nodes.splice(0).map(({ transport }) => transport.stop())));

  function tlsOf(files: CertificateFiles | undefined, isRequired = true): PeerTls {
    const identity = files && { cert: readFileSync(files.cert), key: readFileSync(files.key) };
    const options = { ...identity, ca: readFileSync(authority.cert) };
    return { isRequired, incoming: options, outgoing: options };
  }

  const socketsOf = (tls: PeerTls | undefined) => withTls(new TcpSockets(silentLog), () => tls);

  async function start(tls: PeerTls | undefined): Promise<Node> {
    const machine = {
      host,
      binds: [host],
      sockets: socketsOf(tls),
      system: createRealSystem(silentLog),
    };
    const node = new Node(machine, { requiresTls: tls?.isRequired ?? false });
    nodes.push(node);
    await node.transport.start(node.id);
    return node;
  }

  async function dial(from: PeerTls | undefined, to: PeerTls | undefined): Promise<[Node, Node]> {
    const [a, b] = [await start(from), await start(to)];
    a.transport.dial(b.address);
    return [a, b];
  }

  it('carries a large request and its reply', async () => {
    const [a, b] = await dial(tlsOf(valid, false), tlsOf(valid));
    await a.connected(b);
    const text = 'abcdefg'.repeat(1_000_000);
    expect((await a.request(b, text, 1, 30_000)) === text).to.equal(true);
    expect(b.transport.linkCounts()).to.include({ open: 1, plaintext: 0 });
  });

  for (const [title, ends, message] of [
    ['a dialler from another CA', () => [tlsOf(foreign), tlsOf(valid)], /rejected this node's/],
    [
      'a dialler without a certificate',
      () => [tlsOf(undefined), tlsOf(valid)],
      /rejected this node's/,
    ],
    ['an acceptor from another CA', () => [tlsOf(valid), tlsOf(foreign)], /unable to verify/],
    ['a plaintext dialler', () => [undefined, tlsOf(valid)], /requires TLS/],
    ['a plaintext acceptor', () => [tlsOf(valid), undefined], /TLS handshake/],
  ] as const) {
    it(`refuses ${title} only if TLS is required`, async () => {
      const [from, to] = ends();
      const [a, b] = await dial(from, to);
      await a.log.line(message);
      expect(await a.failure(b, 1)).to.equal('unreachable');
      const [c, d] = await dial(
        from && { ...from, isRequired: false },
        to && { ...to, isRequired: false },
      );
      await c.connected(d);
      expect(d.transport.linkCounts()).to.include({ open: 1, plaintext: 1 });
    });
  }

  it('sends every write at once, so that heartbeats leave during a long tick', async () => {
    const sockets = socketsOf(tlsOf(valid));
    const unsentBytes = new Deferred<number>();
    const ignored = { onOpen: noop, onBytes: noop, onClose: noop };
    const listener = await sockets.listen({ host, port: 0 }, (socket) => ({
      ...ignored,
      onBytes: (bytes) => {
        for (let count = 0; count < 5; count++) socket.write([bytes]);
        unsentBytes.resolve(socket.unsentBytes);
      },
    }));
    const client = sockets.connect(
      { host, port: listener.port },
      { ...ignored, onOpen: () => client.write([Buffer.from('x')]) },
    );
    const unsent = await unsentBytes;
    client.destroy();
    await listener.close();
    expect(unsent).to.equal(0);
  });

  it('rejects a configuration whose certificate peers would refuse', () => {
    const load =
      ({ cert, key }: CertificateFiles, extra = {}, nowMs = Date.now()) =>
      () => {
        const config = new Config();
        const files = {
          'tls-cert-file': cert,
          'tls-key-file': key,
          'tls-ca-cert-file': authority.cert,
        };
        config.set(Object.entries({ 'tls-cluster': 'yes', ...files, ...extra }));
        loadPeerTls(config, nowMs);
      };
    const serverOnly = issueCertificate(authority, 'serverAuth');
    const client = { 'tls-client-cert-file': valid.cert };
    expect(load(foreign)).to.throw('no CA in');
    expect(load(valid, {}, Date.now() * 2)).to.throw('expired on');
    expect(load(valid, { 'tls-ca-cert-file': '' })).to.throw('tls-cluster requires tls-ca');
    expect(load(serverOnly)).to.throw('clientAuth');
    expect(load(serverOnly, client)).to.throw('tls-cluster requires tls-client-key-file');
    expect(load(serverOnly, { ...client, 'tls-client-key-file': valid.key })).not.to.throw();
  });
});
