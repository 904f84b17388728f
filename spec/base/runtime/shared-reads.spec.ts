import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { expect } from 'chai';
import { sharedReads, withSharedReads } from '../../../lib/base/runtime/shared-reads.ts';

async function startServer(onConnection: (socket: Socket) => void): Promise<Server> {
  const server = createServer({ pauseOnConnect: true, allowHalfOpen: true }, onConnection);
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  return server;
}

const portOf = (server: Server): number => (server.address() as AddressInfo).port;

/** Echoes a copy of all received data, and ends the socket when the peer does. */
function echo(socket: Socket, buffers?: Set<ArrayBufferLike>): void {
  socket.on('data', (bytes: Buffer) => {
    buffers?.add(bytes.buffer);
    socket.write(Buffer.from(bytes));
  });
  socket.on('end', () => socket.end());
}

async function received(socket: Socket): Promise<string> {
  const parts: string[] = [];
  socket.on('data', (bytes: Buffer) => parts.push(bytes.toString()));
  await once(socket, 'close');
  return parts.join('');
}

describe('sockets with shared reads', () => {
  it('shares one read buffer between accepted and outgoing sockets without losing data', async () => {
    const buffers = new Set<ArrayBufferLike>();
    const server = await startServer((socket) => echo(withSharedReads(socket), buffers));
    const text = 'x'.repeat(300_000);
    const clients = ['a', 'b', 'c'].map((name) => {
      const socket = connect({ port: portOf(server), host: '127.0.0.1', onread: sharedReads });
      socket.end(name + text);
      return received(socket);
    });
    expect(await Promise.all(clients)).to.deep.equal(['a', 'b', 'c'].map((name) => name + text));
    expect(buffers.size).to.equal(1);
    server.close();
    await once(server, 'close');
  });

  it('emits no data while the socket is paused', async () => {
    const accepted = new Promise<Socket>((resolve) => {
      void startServer((socket) => resolve(withSharedReads(socket))).then((server) => {
        const client = connect(portOf(server), '127.0.0.1');
        client.write('one');
        client.once('close', () => server.close());
      });
    });
    const socket = await accepted;
    const chunks: string[] = [];
    socket.on('data', (bytes: Buffer) => chunks.push(bytes.toString()));
    socket.pause();
    for (let ticks = 0; ticks < 50; ticks += 1) await new Promise(setImmediate);
    expect(chunks).to.deep.equal([]);
    socket.resume();
    await once(socket, 'data');
    expect(chunks).to.deep.equal(['one']);
    socket.destroy();
  });

  it('keeps the server open until its sockets are closed', async () => {
    const sockets: Socket[] = [];
    const server = await startServer((socket) => sockets.push(withSharedReads(socket)));
    const client = connect(portOf(server), '127.0.0.1');
    await once(server, 'connection');
    let isClosed = false;
    server.close(() => {
      isClosed = true;
    });
    await new Promise(setImmediate);
    expect(isClosed).to.equal(false);
    for (const socket of sockets) socket.destroy();
    await once(server, 'close');
    client.destroy();
  });

  it('falls back to normal reads if the handle does not support a shared buffer', async () => {
    const server = await startServer((socket) => {
      const handle = Reflect.get(socket, '_handle');
      Object.defineProperty(socket, '_handle', { get: () => undefined, configurable: true });
      const same = withSharedReads(socket);
      expect(same).to.equal(socket);
      Reflect.deleteProperty(socket, '_handle');
      Reflect.set(socket, '_handle', handle);
      echo(same);
    });
    const client = connect(portOf(server), '127.0.0.1');
    client.end('as usual');
    expect(await received(client)).to.equal('as usual');
    server.close();
    await once(server, 'close');
  });
});
