/** Tests the load generator against a fake server that records requests and replies on demand. */
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { expect } from 'chai';
import { type Load, runLoad } from '../../bench/load.ts';
import { keyNumber, RequestWriter, randomNumber } from '../../bench/request-writer.ts';

const traffic = {
  reads: 0,
  keys: 'latest',
  valueBytes: 3,
  keysCount: 10,
  recordsCount: 0,
} as const;
const setLength = '*3\r\n$3\r\nSET\r\n$16\r\nkey:000000000000\r\n$3\r\nxxx\r\n'.length;

describe('the load generator', () => {
  const servers: Server[] = [];
  const sockets: Socket[] = [];
  afterEach(() => {
    for (const socket of sockets.splice(0)) socket.destroy();
    for (const server of servers.splice(0)) server.close();
  });

  /** Starts the fake server. `onCommands` receives the number of SETs that each chunk completes. */
  async function serve(
    onCommands: (socket: Socket, count: number) => void,
  ): Promise<{ load: Load; received: () => string }> {
    let received = '';
    const server = createServer((socket) => {
      sockets.push(socket);
      let bytesCount = 0;
      socket.on('error', () => {});
      socket.on('data', (chunk) => {
        received += chunk;
        const before = Math.floor(bytesCount / setLength);
        bytesCount += chunk.length;
        onCommands(socket, Math.floor(bytesCount / setLength) - before);
      });
    }).listen(0, '127.0.0.1');
    servers.push(server);
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    const endpoints = [{ host: '127.0.0.1', port }];
    const pace = { kind: 'closed', pipeline: 1 } as const;
    const load = { endpoints, connectionsCount: 1, pace, traffic, seconds: 60, maxCommands: 3 };
    return { load, received: () => received };
  }

  it('encodes commands in RESP with consecutive keys', async () => {
    const { load, received } = await serve((socket) => socket.write('+OK\r\n'));
    const { commandsCount, writesCount } = await runLoad(load);
    expect([commandsCount, writesCount]).to.deep.equal([3, 3]);
    const commands = ['0', '1', '2'].map(
      (digit) => `*3\r\n$3\r\nSET\r\n$16\r\nkey:00000000000${digit}\r\n$3\r\nxxx\r\n`,
    );
    expect(received()).to.equal(commands.join(''));
  });

  it('counts a multi-request write as one command and uses one key number for it', async () => {
    const set = (name: string) => ['SET', `${name}:${keyNumber}`, 'xxx'];
    const { load, received } = await serve((socket, count) =>
      socket.write('+OK\r\n'.repeat(count)),
    );
    const write = [set('one'), set('two')];
    const { commandsCount } = await runLoad({ ...load, traffic: { ...traffic, write } });
    expect(commandsCount).to.equal(3);
    const keys = received()
      .replaceAll('00000000000', '')
      .match(/\w+:\d/g);
    expect(keys?.join(' ')).to.equal('one:0 two:0 one:1 two:1 one:2 two:2');
  });

  it('waits for all replies to a pipeline before sending more in closed-loop mode', async () => {
    let open = 0;
    const { load } = await serve((socket, count) => {
      open += count;
      expect(open).to.be.at.most(4);
      if (open < 4) return;
      open = 0;
      socket.write('+OK\r\n+OK\r\n+OK\r\n');
      setImmediate(() => socket.write('+OK\r\n'));
    });
    const pace = { kind: 'closed', pipeline: 4 } as const;
    expect((await runLoad({ ...load, pace, maxCommands: 12 })).commandsCount).to.equal(12);
  });

  it('keeps sending on schedule without replies in open-loop mode', async () => {
    const dueCount = 50;
    let held = 0;
    const { load } = await serve((_, count) => {
      held += count;
      if (held < dueCount) return;
      for (const socket of sockets) socket.write('+OK\r\n'.repeat(dueCount / sockets.length));
    });
    const pace = { kind: 'open', perSecond: 1000 } as const;
    const result = await runLoad({ ...load, pace, connectionsCount: 2, seconds: dueCount / 1000 });
    expect(result.commandsCount).to.equal(dueCount);
  });

  it('counts error replies and keeps the first', async () => {
    let count = 0;
    const { load } = await serve((socket) => {
      count += 1;
      socket.write(`-ERR number ${count}\r\n`);
    });
    const { errorsCount, firstError } = await runLoad(load);
    expect([errorsCount, firstError]).to.deep.equal([3, 'ERR number 1']);
  });

  for (const [title, replies, waitsForReplica, expected] of [
    ['does not count an error reply as work', '+OK\r\n-ERR no\r\n', false, [1, 1]],
    ['detects an error inside an array', '*2\r\n:1\r\n-ERR no\r\n+OK\r\n', false, [1, 1]],
    ['ends a pipeline with one WAIT that is not counted', '+OK\r\n+OK\r\n:1\r\n', true, [2, 0]],
    ['fails writes that no replica acknowledged', '+OK\r\n+OK\r\n:0\r\n', true, [0, 2]],
  ] as const) {
    it(title, async () => {
      const { load, received } = await serve((socket) => socket.write(replies));
      const pace = { kind: 'closed', pipeline: 2 } as const;
      const result = await runLoad({ ...load, pace, maxCommands: 2, waitsForReplica });
      expect([result.commandsCount, result.errorsCount]).to.deep.equal(expected);
      expect(received().match(/WAIT/g) ?? []).to.have.length(waitsForReplica ? 1 : 0);
    });
  }

  it('sends no WAIT after reads', async () => {
    const { load, received } = await serve((socket) => socket.write('$-1\r\n'));
    const reads = { ...traffic, reads: 1, keys: 'uniform' } as const;
    await runLoad({ ...load, traffic: reads, waitsForReplica: true });
    expect(received()).not.to.include('WAIT');
  });

  it('fills in random numbers independently of the key', () => {
    const write = [['SET', keyNumber, randomNumber]];
    const request = new RequestWriter({ ...traffic, write }, () => 0.25).next(1);
    expect(String(request)).to.include('000000000000\r\n$9\r\n250000000\r\n');
  });

  it('fails when the server closes a connection with requests outstanding', async () => {
    const { load } = await serve((socket) => socket.destroy());
    const error = await runLoad(load).then(
      () => undefined,
      (reason: unknown) => reason,
    );
    expect(error).to.be.an('error');
  });
});
