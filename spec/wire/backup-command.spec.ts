import { once } from 'node:events';
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { expect } from 'chai';
import { reservePorts } from '../support/ports.ts';
import { RawClient } from '../support/raw-client.ts';
import { redynamo, type ToolRun } from '../support/run-tool.ts';
import { createTempDirectory, useServer } from '../support/server-process.ts';

describe('redynamo backup', () => {
  const server = useServer('--requirepass', 'secret');
  let client: RawClient;
  let dir: string;
  let file: string;

  before(async () => {
    client = await RawClient.connect(server().port);
    await client.command('AUTH', 'secret');
    await client.command('MSET', 'a', 'precious', 'b', '2');
    await client.command(...'ACL SETUSER backup on >secret +sync +replconf +info'.split(' '));
  });
  after(() => client.close());
  beforeEach(() => {
    dir = createTempDirectory();
    file = join(dir, 'my ring.rdb');
    writeFileSync(file, 'good');
  });

  const backup = (...args: readonly (string | number)[]) =>
    redynamo(['backup', '-p', server().port, '-a', 'secret', ...args]);

  function expectFailure({ code, stderr }: ToolRun, expectedCode: number, text: string): void {
    expect(stderr).to.include(text);
    expect(code).to.equal(expectedCode);
    expect([readdirSync(dir), readFileSync(file, 'utf8')]).to.deep.equal([['my ring.rdb'], 'good']);
  }

  it('writes a private file that restores the data, with minimal permissions', async () => {
    const target = join(server().dir, 'copy.rdb');
    const { stdout } = await backup(target, '--json', '--user', 'backup');
    const { size, mode } = statSync(target);
    expect(JSON.parse(stdout)).to.deep.equal({ file: target, keys: 2, bytes: size });
    expect(mode & 0o777).to.equal(0o600);
    await client.command('FLUSHALL');
    await client.command('DYN.LOAD', 'FILE', 'copy.rdb');
    expect(String(await client.command('MGET', 'a', 'b'))).to.equal('precious,2');
  });

  it('replaces a file only after confirmation', async () => {
    expectFailure(await backup(file), 6, '--yes');
    expect((await backup(file, '--yes')).stdout).to.include('Saved 2 keys');
    expect(readFileSync(file, 'latin1')).to.match(/^REDIS/);
  });

  it('changes nothing after a wrong password, address or path', async () => {
    expectFailure(await backup(file, '-y', '-a', 'wrong'), 3, 'WRONGPASS');
    expectFailure(await backup(file, '-y', '-p', await reservePorts(1)), 3, 'connection refused');
    expectFailure(await backup(dir, '-y'), 1, 'not a regular file');
    expectFailure(await backup(join(dir, 'missing/file')), 1, 'does not exist');
  });

  /** Each fault receives the chunk that contains a value, and the offset of that value. */
  const faults: { [error: string]: (socket: Socket, chunk: Buffer, at: number) => unknown } = {
    'closed the connection': (socket, chunk, at) => socket.end(chunk.subarray(0, at)),
    'checksum mismatch': (socket, chunk, at) => socket.write(chunk.fill('x', at, at + 1)),
  };
  for (const [error, damage] of Object.entries(faults)) {
    it(`changes nothing if the transfer is damaged (${error})`, async () => {
      const proxy = createServer((socket) => {
        const upstream = socket.pipe(connect(server().port, '127.0.0.1'));
        socket.on('error', () => {}).on('close', () => upstream.destroy());
        upstream.on('data', (chunk: Buffer) => {
          const at = chunk.indexOf('precious');
          if (at >= 0) damage(socket, chunk, at);
          else if (socket.writable) socket.write(chunk);
        });
      });
      await once(proxy.listen(0, '127.0.0.1'), 'listening');
      const result = await backup(file, '-y', '-p', (proxy.address() as AddressInfo).port);
      await once(proxy.close(), 'close');
      expectFailure(result, 1, error);
    });
  }
});
