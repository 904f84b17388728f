import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { expect } from 'chai';
import { writeParts } from '../../../lib/base/runtime/socket-writes.ts';

describe('socket writes', () => {
  let server: Server;
  let writer: Socket;
  let reader: Socket;

  async function open(whileConnecting = () => {}) {
    server = createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    writer = connect((server.address() as AddressInfo).port, '127.0.0.1');
    whileConnecting();
    [[reader]] = await Promise.all([once(server, 'connection'), once(writer, 'connect')]);
  }

  afterEach(async () => {
    writer.destroy();
    reader.destroy();
    await once(server.close(), 'close');
  });

  it('keep their order before the connection opens, while it is full and while it drains', async () => {
    const sent: Buffer[] = [];
    const write = (...lengths: number[]) => {
      const parts = lengths.map((length, at) => Buffer.alloc(length, `${sent.length + at},`));
      sent.push(...parts);
      writeParts(writer, parts);
    };
    await open(() => write(10));
    await new Promise((resolve) => writer.write('', resolve));
    while (writer.writableLength === 0 && sent.length < 10_000) write(9973);
    expect(writer.writableLength).to.be.above(0);
    expect(writer.bytesWritten, 'bytes that went through the stream').to.be.below(10_000);
    const received = reader.toArray();
    for (let round = 0; round < 50; round += 1) {
      for (const lengths of [[7], [3, 5], [], [100_000], [11]]) write(...lengths);
      await new Promise(setImmediate);
    }
    writer.end();
    expect(Buffer.concat(await received).equals(Buffer.concat(sent))).to.equal(true);
  });

  it('report a broken connection as an error event', async () => {
    await open();
    reader.resetAndDestroy();
    const failed = once(writer, 'error');
    writeParts(writer, [Buffer.from('lost')]);
    expect((await failed)[0].code).to.be.oneOf(['EPIPE', 'ECONNRESET']);
  });

  it('send nothing after the end of the stream', async () => {
    await open();
    writer.end();
    const failed = once(writer, 'error');
    writeParts(writer, [Buffer.from('late')]);
    expect((await failed)[0].code).to.equal('ERR_STREAM_WRITE_AFTER_END');
    expect(await reader.toArray()).to.deep.equal([]);
  });
});
