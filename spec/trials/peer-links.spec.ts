import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { expect } from 'chai';
import { PeerLinks } from './peer-links.ts';

/** Builds the start of a handshake message. The last byte identifies the connecting node. */
function helloOf(id: number): Buffer {
  const hello = Buffer.alloc(41);
  hello[40] = id;
  return hello;
}

const host = '127.0.0.1';
const idOf = (id: number): string => helloOf(id).toString('hex', 21);

describe('the peer link proxy', () => {
  const links = new PeerLinks();
  /** An echo server. */
  const server = createServer((socket) => socket.on('error', () => {}).pipe(socket));
  let port = 0;

  before(async () => {
    server.listen({ host, port: 0 });
    await once(server, 'listening');
    port = (server.address() as AddressInfo).port;
    await links.open({ peerHost: '127.0.1.1', host, peerPort: port }, 0);
  });

  after(() => {
    links.close();
    server.close();
  });

  function hello(): Socket {
    const socket = connect({ host: '127.0.1.1', port });
    socket.on('error', () => {});
    socket.write(helloOf(1));
    return socket;
  }

  async function dial(): Promise<Socket> {
    const socket = hello();
    expect(await once(socket, 'data')).to.deep.equal([helloOf(1)]);
    return socket;
  }

  it('forwards bytes in both directions until the connection is closed', async () => {
    const socket = await dial();
    socket.write('ping');
    expect(String(await once(socket, 'data'))).to.equal('ping');
    socket.destroy();
    await once(socket, 'close');
  });

  it('buffers bytes in the blocked direction only and delivers them when the link heals', async () => {
    const socket = await dial();
    await links.identify([{ info: async () => idOf(0) }, { info: async () => idOf(1) }]);
    links.set(0, 1, { isCut: true });
    let received = '';
    socket.on('data', (chunk) => {
      received += chunk;
    });
    const other = await new Promise<Socket>((resolve) => {
      server.once('connection', resolve);
      hello();
    });
    other.unpipe();
    socket.write('held');
    other.resume();
    // Once data has arrived in the open direction, the blocked data would have had time to arrive
    // too.
    await once(other, 'data');
    expect(received).to.equal('');
    links.set(0, 1);
    await once(socket, 'data');
    expect(received).to.equal('held');
  });

  it('resets the selected connections on request', async () => {
    const socket = await dial();
    const closed = new Promise((resolve) => socket.once('close', resolve));
    links.reset((from, to) => from === 1 && to === 0);
    await closed;
  });
});
