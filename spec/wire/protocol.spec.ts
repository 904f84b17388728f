/**
 * Tests malformed and abusive input. The server must return the exact Redis error, close the
 * connection when Redis does, keep its memory bounded and continue to serve other clients.
 */
import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { encodeRequest, RawClient } from '../support/raw-client.ts';
import { useServer } from '../support/server-process.ts';

const mebibyte = 1024 * 1024;

describe('protocol', () => {
  const server = useServer();
  const opened: RawClient[] = [];
  let other: RawClient;

  async function open(): Promise<RawClient> {
    const client = await RawClient.connect(server().port, { undecoded: true });
    opened.push(client);
    return client;
  }

  function openMany(count: number): Promise<RawClient[]> {
    return Promise.all(Array.from({ length: count }, open));
  }

  async function pingOtherClient(): Promise<void> {
    expect(await other.command('PING')).to.equal('PONG');
  }

  beforeEach(async () => {
    other = await RawClient.connect(server().port);
  });
  afterEach(async () => {
    await pingOtherClient();
    await other.close();
    for (const client of opened.splice(0)) await client.close();
  });

  const protocolErrors: readonly (readonly [title: string, input: string, text: string])[] = [
    ['a non-numeric array length', '*x\r\n', 'invalid multibulk length'],
    ['an array length above 2147483647', '*2147483648\r\n', 'invalid multibulk length'],
    ['an argument that is not a bulk string', '*1\r\n+PING\r\n', "expected '$', got '+'"],
    ['a negative bulk length', '*1\r\n$-2\r\n', 'invalid bulk length'],
    ['a bulk length above the limit', '*1\r\n$536870913\r\n', 'invalid bulk length'],
    ['an unterminated array length', `*${'1'.repeat(70_000)}`, 'too big mbulk count string'],
    ['an unterminated bulk length', `*1\r\n$${'1'.repeat(70_000)}`, 'too big bulk count string'],
    ['an unterminated inline request', 'x'.repeat(70_000), 'too big inline request'],
    ['unbalanced quotes', 'SET a "b\r\n', 'unbalanced quotes in request'],
  ];
  for (const [title, input, text] of protocolErrors) {
    it(`rejects ${title}, closes the connection and ignores later commands`, async () => {
      const client = await open();
      client.send(Buffer.concat([encodeRequest('SET', 'before', title), Buffer.from(input)]));
      client.send('\r\nSET behind 1\r\nPING\r\n');
      expect(`${await client.readUntilClosed()}`).to.equal(
        `+OK\r\n-ERR Protocol error: ${text}\r\n`,
      );
      expect(await other.command('MGET', 'before', 'behind')).to.deep.equal([title, null]);
    });
  }

  it('closes after a protocol error even if the client keeps sending without reading', async () => {
    const client = await open();
    client.socket.pause();
    client.send('*x\r\n');
    for (let n = 0; n < 64; n += 1) client.send(Buffer.alloc(mebibyte, 'x'));
    await pingOtherClient();
    client.socket.resume();
    await client.readUntilClosed();
  });

  it('replies to complete requests received before a half-close, then closes', async () => {
    const client = await open();
    client.send('PING\r\nSET half');
    client.end();
    expect(`${await client.readUntilClosed()}`).to.equal('+PONG\r\n');
  });

  it('discards commands pipelined after a blocking command when the client half-closes', async () => {
    for (const isWaiting of [true, false]) {
      const client = await open();
      client.send('PING\r\nBLPOP nothing 0\r\nSET behind 1\r\n');
      if (isWaiting) await client.receive(7);
      client.end();
      expect(`${await client.readUntilClosed()}`).to.equal(isWaiting ? '' : '+PONG\r\n');
      expect(await other.command('EXISTS', 'behind')).to.equal(0);
    }
  });

  it('detects the disconnect of a blocked client that has a long pipeline queued', async () => {
    const client = await open();
    client.send(`BLPOP jobs 0\r\n${`SET behind ${'x'.repeat(100)}\r\n`.repeat(10_000)}`);
    client.end();
    await client.readUntilClosed();
    await other.command('RPUSH', 'jobs', 'job');
    expect(await other.command('EXISTS', 'jobs', 'behind')).to.equal(1);
  });

  for (const line of ['POST / HTTP/1.1', 'Host: example.com']) {
    it(`closes without a reply on the HTTP line '${line}' and ignores later commands`, async () => {
      const client = await open();
      client.send(`${line}\r\nSET attacked 1\r\n\r\n`);
      expect(`${await client.readUntilClosed()}`).to.equal('');
      expect(await other.command('EXISTS', 'attacked')).to.equal(0);
    });
  }

  it('reassembles a request that arrives one byte at a time', async () => {
    const client = await open();
    const request = encodeRequest('SET', 'cut', Buffer.from([0, 13, 10, 255]));
    for (const byte of request) {
      client.send(Buffer.of(byte));
      await new Promise((sent) => setImmediate(sent));
    }
    expect(`${await client.receive(5)}`).to.equal('+OK\r\n');
  });

  it('keeps serving after receiving random bytes', async () => {
    let seed = 1;
    const noise = Buffer.from(
      Array.from({ length: 64 * 1024 }, () => {
        seed = (seed * 1103515245 + 12345) % 2 ** 31;
        return seed >> 16;
      }),
    );
    for (let from = 0; from < noise.length; from += 4096) {
      const client = await open();
      client.send(noise.subarray(from, from + 4096));
      client.end();
      await client.readUntilClosed();
    }
  });

  it('keeps serving when connections are reset in the middle of a bulk string', async () => {
    for (const client of await openMany(100)) {
      client.send('*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1000000\r\nxxxx');
      client.socket.resetAndDestroy();
    }
  });

  it('does not allocate memory for a declared length before the data arrives', async () => {
    const beforeBytes = residentBytes();
    for (const client of await openMany(50)) {
      client.send('*3\r\n$3\r\nSET\r\n$1\r\na\r\n$536870912\r\nx');
    }
    for (const client of await openMany(50))
      client.send('*2147483647\r\n$4\r\nMGET\r\n$1\r\na\r\n');
    await pingOtherClient();
    expect(residentBytes() - beforeBytes).to.be.lessThan(60 * mebibyte);
  });

  it('rejects a bulk length above proto-max-bulk-len before the data arrives', async () => {
    await other.command('CONFIG', 'SET', 'proto-max-bulk-len', '1mb');
    const client = await open();
    client.send(`*2\r\n$4\r\nECHO\r\n$${mebibyte + 1}\r\n`);
    expect(`${await client.readUntilClosed()}`).to.equal(
      '-ERR Protocol error: invalid bulk length\r\n',
    );
    await other.command('CONFIG', 'SET', 'proto-max-bulk-len', '512mb');
  });

  it('disconnects a client whose request exceeds client-query-buffer-limit', async () => {
    await other.command('CONFIG', 'SET', 'client-query-buffer-limit', '1mb');
    const client = await open();
    client.send('*3\r\n$3\r\nSET\r\n$1\r\na\r\n$100000000\r\n');
    for (let n = 0; n < 32; n += 1) client.send(Buffer.alloc(mebibyte, 'x'));
    expect(`${await client.readUntilClosed()}`).to.equal('');
    await other.command('CONFIG', 'SET', 'client-query-buffer-limit', '1gb');
  });

  it('bounds the memory used by clients that request large replies without reading them', async () => {
    await other.command('SET', 'large', 'x'.repeat(mebibyte));
    const beforeBytes = residentBytes();
    const clients = await openMany(4);
    for (const client of clients) {
      client.socket.pause();
      client.send('GET large\r\n'.repeat(100));
    }
    // Each PING gives the server another event-loop tick in which it could buffer more replies.
    for (let tick = 0; tick < 100; tick += 1) await pingOtherClient();
    expect(residentBytes() - beforeBytes).to.be.lessThan(256 * mebibyte);
    for (const client of clients) {
      client.socket.resume();
      const reply = `$${mebibyte}\r\n`.length + mebibyte + 2;
      expect(await client.receive(100 * reply)).to.have.length(100 * reply);
    }
  });

  it('serves other clients while processing a very long pipeline', async () => {
    const client = await open();
    const count = 200_000;
    client.send('PING\r\n'.repeat(count));
    const stats = String(await other.command('INFO', 'stats'));
    expect(Number(/total_commands_processed:(\d+)/.exec(stats)?.[1])).to.be.below(count);
    const replies = await client.receive(count * '+PONG\r\n'.length);
    expect(replies.equals(Buffer.from('+PONG\r\n'.repeat(count)))).to.equal(true);
  });

  it('stores and returns a 32 MiB value', async () => {
    const value = Buffer.alloc(32 * mebibyte, 'abcdefg');
    const client = await open();
    client.send(encodeRequest('SET', 'huge', value));
    expect(`${await client.receive(5)}`).to.equal('+OK\r\n');
    client.send(encodeRequest('GET', 'huge'));
    const header = `$${value.length}\r\n`;
    const reply = await client.receive(header.length + value.length + 2);
    expect(reply.subarray(header.length, -2).equals(value)).to.equal(true);
    await other.command('DEL', 'huge');
  });

  it('rejects connections beyond maxclients and accepts them once the limit is raised', async () => {
    const clients = await openMany(3);
    for (const client of clients) {
      client.send('PING\r\n');
      await client.receive(7);
    }
    await other.command('CONFIG', 'SET', 'maxclients', '4');
    const refused = await open();
    expect(`${await refused.readUntilClosed()}`).to.equal('-ERR max number of clients reached\r\n');
    await other.command('CONFIG', 'SET', 'maxclients', '10000');
    const accepted = await open();
    accepted.send('PING\r\n');
    expect(`${await accepted.receive(7)}`).to.equal('+PONG\r\n');
  });

  describe('before authentication', () => {
    before(async () => {
      const client = await RawClient.connect(server().port);
      await client.command('CONFIG', 'SET', 'requirepass', 'secret');
      await client.close();
    });
    beforeEach(() => other.command('AUTH', 'secret'));
    after(async () => {
      const client = await RawClient.connect(server().port);
      await client.command('AUTH', 'secret');
      await client.command('CONFIG', 'SET', 'requirepass', '');
      await client.close();
    });

    it('closes the connection on a request with more than 10 arguments', async () => {
      const client = await open();
      client.send('*11\r\n');
      expect(`${await client.readUntilClosed()}`).to.equal(
        '-ERR Protocol error: unauthenticated multibulk length\r\n',
      );
    });

    it('closes the connection on an argument longer than 16384 bytes', async () => {
      const client = await open();
      client.send('*2\r\n$4\r\nAUTH\r\n$16385\r\n');
      expect(`${await client.readUntilClosed()}`).to.equal(
        '-ERR Protocol error: unauthenticated bulk length\r\n',
      );
    });

    it('bounds the memory used by a client that never reads its NOAUTH replies', async () => {
      const client = await open();
      client.socket.pause();
      const beforeBytes = residentBytes();
      client.send('GET a\r\n'.repeat(1_000_000));
      await pingOtherClient();
      expect(residentBytes() - beforeBytes).to.be.lessThan(60 * mebibyte);
    });
  });

  /** Returns the resident set size of the server process. */
  function residentBytes(): number {
    const status = readFileSync(`/proc/${server().pid}/status`, 'utf8');
    return Number(/VmRSS:\s+(\d+) kB/.exec(status)?.[1]) * 1024;
  }
});
