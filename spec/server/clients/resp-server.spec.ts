import { once } from 'node:events';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { createServer, type Socket, Socket as SocketClass } from 'node:net';
import { expect } from 'chai';
import { ClientSubscriptions } from '../../../lib/cluster/pubsub/channels.ts';
import { ErrorReply, PreparedReply, PushReply } from '../../../lib/redis/resp/reply.ts';
import { protectedModeMessage } from '../../../lib/server/clients/admission.ts';
import { ClientRegistry } from '../../../lib/server/clients/client-registry.ts';
import {
  authenticationTimeoutMs,
  maxPipelineWindow,
  outputPauseBytes,
  stuckMs,
  sweepPeriodMs,
  unauthenticatedOutputPauseBytes,
} from '../../../lib/server/clients/limits.ts';
import { RespServer } from '../../../lib/server/clients/resp-server.ts';
import { createUsers } from '../../support/fake-node.ts';
import { encodeRequest, RawClient, type RawClientOptions } from '../../support/raw-client.ts';
import { TestServer } from './fake-dispatch.ts';

describe('RESP server', () => {
  let server: TestServer;
  let clients: RawClient[];

  beforeEach(() => {
    clients = [];
  });

  afterEach(async () => {
    for (const client of clients) await client.close();
    await server.close();
  });

  async function start(settings: { readonly [name: string]: string } = {}): Promise<void> {
    server = new TestServer(settings);
    await server.server.listen();
  }

  async function connect(options?: RawClientOptions): Promise<RawClient> {
    const client = await RawClient.connect(server.port, options);
    clients.push(client);
    return client;
  }

  /** Runs the event loop until `condition` is true. */
  async function until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise((resolve) => setImmediate(resolve));
  }

  async function settled(): Promise<void> {
    for (let tick = 0; tick < 30; tick += 1) await new Promise((resolve) => setImmediate(resolve));
  }

  const onlyClient = () => {
    const [client] = server.registry.all();
    if (client === undefined) throw new Error('no client is connected');
    return client;
  };

  describe('reply ordering', () => {
    it('sends push messages immediately, but never before the subscription is confirmed', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('LATER pop\r\n');
      await until(() => server.dispatch.isPending('pop'));
      const { session } = onlyClient();
      const subscriptions = new ClientSubscriptions();
      session.subscriptions = subscriptions;
      onlyClient().push('early');
      await client.receiveUntil('early\r\n');
      subscriptions.beginSubscribe();
      onlyClient().push('message');
      subscriptions.endSubscribe();
      server.dispatch.answer('pop', 'subscribed');
      const bytes = await client.receiveUntil('message\r\n');
      expect(`${bytes}`).to.equal('$10\r\nsubscribed\r\n$7\r\nmessage\r\n');
    });

    it('lets queued push messages overtake the reply of a command that is blocked on a key', async () => {
      await start();
      const client = await connect();
      client.send('ALONE pop\r\n');
      await until(() => server.dispatch.isPending('pop'));
      onlyClient().pushAfterReplies('came before the client began to wait');
      await settled();
      expect(client.received.length).to.equal(0);
      onlyClient().session.wait = { on: 'key', end: () => {} };
      await server.time.advance(sweepPeriodMs);
      expect(await client.nextReplies(1)).to.deep.equal(['came before the client began to wait']);
      onlyClient().pushAfterReplies('came after');
      expect(await client.nextReplies(1)).to.deep.equal(['came after']);
      onlyClient().session.wait = undefined;
      onlyClient().pushAfterReplies('last');
      server.dispatch.answer('pop');
      expect(await client.nextReplies(2)).to.deep.equal(['pop', 'last']);
    });

    it('sends replies in request order regardless of completion order', async () => {
      await start();
      const client = await connect();
      client.send('LATER a\r\nPING\r\nLATER b\r\nECHO x\r\nPROMISE p\r\nLATER c\r\n');
      await until(() => server.dispatch.isPending('c'));
      server.dispatch.answer('c');
      server.dispatch.answer('b');
      await settled();
      expect(client.received.length).to.equal(0);
      server.dispatch.answer('a');
      expect(await client.nextReplies(6)).to.deep.equal(['a', 'PONG', 'b', 'x', 'p', 'c']);
    });

    it('starts an exclusive request only after all earlier requests have completed', async () => {
      await start();
      const client = await connect();
      client.send('LATER a\r\nALONE b\r\nPING\r\nLATER c\r\n');
      await until(() => server.dispatch.isPending('a'));
      await settled();
      expect(server.dispatch.started).to.deep.equal(['LATER a']);
      server.dispatch.answer('a');
      await until(() => server.dispatch.isPending('b'));
      await settled();
      expect(server.dispatch.started).to.deep.equal(['LATER a', 'ALONE b']);
      server.dispatch.answer('b');
      await until(() => server.dispatch.isPending('c'));
      server.dispatch.answer('c');
      expect(await client.nextReplies(4)).to.deep.equal(['a', 'b', 'PONG', 'c']);
    });

    it('starts the request after a transaction as soon as the transaction has executed', async () => {
      await start();
      const client = await connect();
      client.send('DECIDED a\r\nLATER b\r\nUNDECIDED c\r\nLATER d\r\nALONE e\r\n');
      await until(() => server.dispatch.isPending('c'));
      await settled();
      expect(server.dispatch.started).to.deep.equal(['DECIDED a', 'LATER b', 'UNDECIDED c']);
      for (const name of ['c', 'b', 'a']) server.dispatch.answer(name);
      await until(() => server.dispatch.isPending('d'));
      await settled();
      expect(server.dispatch.started.at(-1)).to.equal('LATER d');
      server.dispatch.answer('d');
      await until(() => server.dispatch.isPending('e'));
      server.dispatch.answer('e');
      expect(await client.nextReplies(5)).to.deep.equal(['a', 'b', 'c', 'd', 'e']);
    });

    it('writes nothing for a command that has no reply', async () => {
      await start();
      const client = await connect();
      client.send('SILENCE\r\nPING\r\n');
      expect(await client.next()).to.equal('PONG');
    });

    it('switches to RESP3 starting with the reply to HELLO', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('HELLO\r\n');
      expect(`${await client.receive(3)}`).to.equal('_\r\n');
    });

    it('replies to a request that arrives one byte at a time', async () => {
      await start();
      const client = await connect();
      for (const byte of encodeRequest('ECHO', 'slow')) {
        client.send(Buffer.of(byte));
        await new Promise((resolve) => setImmediate(resolve));
      }
      expect(await client.next()).to.equal('slow');
    });
  });

  describe('socket write batching', () => {
    /** Returns the number of low-level writes to server-side sockets while `work` runs. */
    async function countWrites(work: () => Promise<void>): Promise<number> {
      const write = Reflect.get(SocketClass.prototype, '_writeGeneric');
      let count = 0;
      Reflect.set(
        SocketClass.prototype,
        '_writeGeneric',
        function (this: Socket, ...args: unknown[]) {
          if (this.localPort === server.port) count += 1;
          return Reflect.apply(write, this, args);
        },
      );
      // Small writes bypass the stream (socket-writes.ts).
      const { writeSync } = fs;
      fs.writeSync = (fd: number, ...args: unknown[]) => {
        if (fd > 2 && fs.fstatSync(fd).isSocket()) count += 1;
        return Reflect.apply(writeSync, fs, [fd, ...args]);
      };
      syncBuiltinESMExports();
      try {
        await work();
      } finally {
        fs.writeSync = writeSync;
        syncBuiltinESMExports();
        Reflect.set(SocketClass.prototype, '_writeGeneric', write);
      }
      return count;
    }

    it('sends the replies to a pipeline in one write', async () => {
      await start();
      const client = await connect();
      const count = await countWrites(async () => {
        client.send('PING\r\n'.repeat(100));
        await client.nextReplies(100);
      });
      expect(count).to.equal(1);
    });

    it('sends replies that complete in the same tick in one write', async () => {
      await start();
      const client = await connect();
      client.send(Array.from({ length: 50 }, (_, index) => `LATER k${index}\r\nPING\r\n`).join(''));
      await until(() => server.dispatch.isPending('k49'));
      const count = await countWrites(async () => {
        for (let index = 0; index < 50; index += 1) server.dispatch.answer(`k${index}`);
        await client.nextReplies(100);
      });
      expect(count).to.equal(1);
    });

    it('sends the reply to a write in the same event-loop iteration as its commit', async () => {
      await start();
      const client = await connect();
      const bytesWrittenByNextTick = new Promise((resolve) => {
        server.dispatch.commit = (reply) => {
          setImmediate(() => resolve(server.registry.bytesWritten));
          reply.resolve(1);
        };
      });
      client.send('WRITE k\r\n');
      expect(await bytesWrittenByNextTick).to.equal(':1\r\n'.length);
    });
  });

  describe('closing connections', () => {
    it('reports a protocol error after earlier replies, then closes without running later requests', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('LATER a\r\n*x\r\nPING\r\n');
      await until(() => server.dispatch.isPending('a'));
      client.send('PING\r\n');
      await settled();
      server.dispatch.answer('a');
      expect(`${await client.readUntilClosed()}`).to.equal(
        '$1\r\na\r\n-ERR Protocol error: invalid multibulk length\r\n',
      );
      expect(server.dispatch.started).to.deep.equal(['LATER a']);
    });

    it('closes the connection after replying to QUIT and ignores later requests', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('PING\r\nQUIT\r\nPING\r\n');
      expect(`${await client.readUntilClosed()}`).to.equal('+PONG\r\n+OK\r\n');
    });

    it('closes the connection after an asynchronous reply to a closing command', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('QUITLATER a\r\nPING\r\n');
      await until(() => server.dispatch.isPending('a'));
      server.dispatch.answer('a');
      expect(`${await client.readUntilClosed()}`).to.equal('$1\r\na\r\n');
    });

    it('replies to all requests received before a half-close, then closes', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('LATER a\r\nALONE b\r\nPING\r\n');
      client.end();
      await until(() => server.dispatch.isPending('a'));
      await settled();
      server.dispatch.answer('a');
      await until(() => server.dispatch.isPending('b'));
      server.dispatch.answer('b');
      expect(`${await client.readUntilClosed()}`).to.equal('$1\r\na\r\n$1\r\nb\r\n+PONG\r\n');
    });

    it('requeues a popped element when its client disconnects while blocked', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('PING\r\nALONE a\r\n');
      await until(() => server.dispatch.isPending('a'));
      const { session } = onlyClient();
      session.wait = { on: 'key', end: () => {} };
      client.end();
      expect(`${await client.readUntilClosed()}`).to.equal('+PONG\r\n');
      const events: string[] = [];
      const requeue = (): void => void events.push('back');
      session.addPop({ receipt: () => Buffer.of(), confirm: () => events.push('had'), requeue });
      server.dispatch.answer('a');
      expect(events).to.deep.equal(['back']);
    });

    it('acknowledges a pop only after all earlier replies have been sent', async () => {
      await start();
      const client = await connect();
      const events: string[] = [];
      const addUnackedPop = (name: string): void =>
        onlyClient().session.addPop({
          receipt: () => Buffer.of(),
          confirm: () => events.push(`${name} had`),
          requeue: () => events.push(`${name} back`),
        });
      client.send('LATER a\r\nLATER b\r\nLATER c\r\n');
      await until(() => server.dispatch.isPending('c'));
      addUnackedPop('b');
      server.dispatch.answer('b');
      await settled();
      expect(events).to.deep.equal([]);
      server.dispatch.answer('a');
      server.dispatch.answer('c');
      await client.nextReplies(3);
      expect(events).to.deep.equal(['b had']);
      client.send('LATER d\r\nLATER e\r\n');
      await until(() => server.dispatch.isPending('e'));
      addUnackedPop('e');
      server.dispatch.answer('e');
      await settled();
      expect(events).to.deep.equal(['b had']);
      // The client was not blocked, so the pop is acknowledged although it disconnects before the
      // reply.
      client.socket.resetAndDestroy();
      await until(() => events.length > 1);
      expect(events).to.deep.equal(['b had', 'e had']);
    });

    it('acknowledges a pop while the next request is still pending', async () => {
      await start();
      const client = await connect();
      const events: string[] = [];
      client.send('ALONE pop\r\nALONE wait\r\n');
      await until(() => server.dispatch.isPending('pop'));
      const requeue = (): void => void events.push('back');
      const pop = { receipt: () => Buffer.of(), confirm: () => events.push('had'), requeue };
      onlyClient().session.addPop(pop);
      server.dispatch.answer('pop');
      await client.nextReplies(1);
      expect(server.dispatch.isPending('wait')).to.equal(true);
      expect(events).to.deep.equal(['had']);
      server.dispatch.answer('wait');
    });

    it('drops the requests of a client that disconnected during a process pause', async () => {
      await start();
      const [disconnected, waiting] = [await connect(), await connect()];
      server.time.stall(60_000);
      disconnected.send('LATER old\r\n');
      disconnected.end();
      waiting.send('LATER new\r\n');
      await until(() => server.dispatch.isPending('new') && server.registry.count === 1);
      await settled();
      expect(server.dispatch.isPending('old')).to.equal(false);
      server.dispatch.answer('new');
      expect(await waiting.nextReplies(1)).to.deep.equal(['new']);
    });

    it('keeps serving when a client disconnects before its reply is sent', async () => {
      await start();
      const client = await connect();
      client.send('LATER a\r\n');
      await until(() => server.dispatch.isPending('a'));
      client.socket.resetAndDestroy();
      await until(() => server.registry.count === 0);
      server.dispatch.answer('a');
      expect(await (await connect()).command('PING')).to.equal('PONG');
    });

    for (const line of ['POST / HTTP/1.1', 'post x', 'Host: example.com', 'HOST: x']) {
      it(`closes the connection without replying and logs a warning on ${JSON.stringify(line)}`, async () => {
        await start({ requirepass: 'secret' });
        const client = await connect({ undecoded: true });
        client.send(`${line}\r\nPING\r\n`);
        expect(`${await client.readUntilClosed()}`).to.equal('');
        expect(server.dispatch.started).to.deep.equal([]);
        expect(server.log.lines.join()).to.include('Possible SECURITY ATTACK detected');
      });
    }

    it('kills a connection either immediately or after its pending replies', async () => {
      await start();
      const first = await connect({ undecoded: true });
      first.send('LATER a\r\n');
      await until(() => server.dispatch.isPending('a'));
      onlyClient().kill('after-replies');
      first.send('PING\r\n');
      await settled();
      server.dispatch.answer('a');
      expect(`${await first.readUntilClosed()}`).to.equal('$1\r\na\r\n');
      const second = await connect({ undecoded: true });
      second.send('LATER b\r\n');
      await until(() => server.dispatch.isPending('b'));
      onlyClient().kill('now');
      expect(server.registry.count).to.equal(0);
      expect(`${await second.readUntilClosed()}`).to.equal('');
    });

    it('stops scheduling a connection that is killed in the middle of a pipeline', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('PING\r\nCUT\r\nPING\r\n');
      await client.readUntilClosed();
      await settled();
      const { ticks } = server.time;
      await settled();
      expect(server.time.ticks).to.equal(ticks);
    });

    it('drops a closing connection whose client stops reading', async () => {
      await start();
      const client = await connect();
      client.socket.pause();
      client.send('BYTES 30000000\r\nQUIT\r\n');
      await until(() => server.dispatch.started.length === 1);
      await settled();
      onlyClient().kill('after-replies');
      await settled();
      await server.time.advance(1000);
      await settled();
      await server.time.advance(stuckMs);
      expect(server.registry.count).to.equal(1);
      await server.time.advance(sweepPeriodMs);
      expect(server.registry.count).to.equal(0);
    });
  });

  describe('client limits', () => {
    it('applies backpressure to a slow reader and keeps serving other clients', async () => {
      await start();
      const slow = await connect({ undecoded: true });
      slow.socket.pause();
      slow.send('BYTES 100000\r\n'.repeat(500));
      await until(() => server.dispatch.started.length > 20);
      await settled();
      const started = server.dispatch.started.length;
      expect(started).to.be.below(300);
      expect(onlyClient().use().outputBytes).to.be.below(outputPauseBytes + 2 * 100_100);
      const other = await connect();
      expect(await other.command('PING')).to.equal('PONG');
      expect(server.dispatch.started.length).to.equal(started + 1);
      slow.socket.resume();
      await slow.receive(500 * 100_010);
      expect(onlyClient().use().outputBytes).to.equal(0);
    });

    /** Larger than the socket buffers of both sides combined. */
    const pipelineBytes = 20_000_000;
    const pipelines: readonly (readonly [what: string, request: Buffer])[] = [
      ['large requests', encodeRequest('ECHO', 'x'.repeat(5_000_000))],
      ['small requests', encodeRequest('ECHO', 'x'.repeat(1000))],
      ['inline requests', Buffer.from(`ECHO ${'x'.repeat(1000)}\r\n`)],
      ['exclusive requests', encodeRequest('SLOWLY', 'x'.repeat(30_000))],
    ];
    for (const [label, request] of pipelines) {
      it(`does not deadlock when clients send a whole pipeline of ${label} before reading`, async () => {
        await start();
        const writers = await Promise.all([connect(), connect()]);
        const count = Math.ceil(pipelineBytes / request.length);
        const pipeline = Buffer.concat(Array<Buffer>(count).fill(request));
        for (const { socket } of writers) socket.pause().write(pipeline);
        await until(() => writers.every(({ socket }) => socket.writableLength === 0));
        for (const writer of writers) {
          writer.socket.resume();
          expect(await writer.nextReplies(count)).to.have.lengthOf(count);
        }
      });
    }

    it('disconnects a client that never reads once its input exceeds client-query-buffer-limit', async () => {
      await start({ 'client-query-buffer-limit': '2mb' });
      const client = await connect();
      client.socket.pause();
      client.send('BYTES 20000000\r\n');
      client.send('PING\r\n'.repeat(500_000));
      await until(() => server.registry.queryLimitDisconnections === 1);
      expect(server.registry.count).to.equal(0);
    });

    it('doubles the pipeline window up to its maximum while requests complete quickly', async () => {
      await start();
      const client = await connect();
      const count = 4 * maxPipelineWindow;
      for (let index = 0; index < count; index += 1) client.send(`LATER k${index}\r\n`);
      const inFlightCount = async (from: number): Promise<number> => {
        await until(() => server.dispatch.isPending(`k${from}`));
        await settled();
        return onlyClient().use().pendingReplies;
      };
      const sizes: number[] = [];
      for (let from = 0; from < count; from += sizes.at(-1) ?? 0) {
        sizes.push(await inFlightCount(from));
        for (let index = from; index < from + (sizes.at(-1) ?? 0); index += 1) {
          server.dispatch.answer(`k${index}`);
        }
      }
      expect(sizes).to.deep.equal([100, 200, 400, 800, 1000, 1000, 500]);
      expect((await client.nextReplies(count)).at(-1)).to.equal(`k${count - 1}`);
    });

    it('limits the input buffered behind a pending exclusive request', async () => {
      await start();
      const client = await connect();
      client.send('ALONE a\r\n');
      await until(() => server.dispatch.isPending('a'));
      client.send('PING\r\n'.repeat(300_000));
      await settled();
      await settled();
      expect(onlyClient().use().queryBytes).to.be.within(1, 1024 * 1024);
      server.dispatch.answer('a');
      expect((await client.nextReplies(300_001)).at(-1)).to.equal('PONG');
    });

    it('disconnects a client whose output exceeds the hard limit', async () => {
      await start({ 'client-output-buffer-limit': 'normal 5000000 0 0' });
      const client = await connect();
      client.socket.pause();
      client.send('BYTES 20000000\r\n');
      await until(() => server.registry.outputLimitDisconnections === 1);
      expect(server.registry.count).to.equal(0);
    });

    it('disconnects a client whose output stays above the soft limit', async () => {
      await start({ 'client-output-buffer-limit': 'normal 0 1000000 10' });
      const client = await connect();
      client.socket.pause();
      client.send('BYTES 20000000\r\n');
      await until(() => server.dispatch.started.length === 1);
      await settled();
      await server.time.advance(1000);
      await server.time.advance(10_000);
      expect(server.registry.count).to.equal(1);
      await server.time.advance(sweepPeriodMs);
      expect(server.registry.count).to.equal(0);
      expect(server.registry.outputLimitDisconnections).to.equal(1);
    });

    it('applies the pubsub output limit to a subscriber instead of the normal limit', async () => {
      await start({ 'client-output-buffer-limit': 'normal 1000000 0 0 pubsub 30000000 0 0' });
      const client = await connect();
      client.socket.pause();
      await until(() => server.registry.count === 1);
      const subscriber = onlyClient();
      subscriber.session.subscriptions = new ClientSubscriptions();
      subscriber.session.subscriptions.add('channel', Buffer.from('news'));
      const message = new PreparedReply(
        new PushReply(['message', 'news', Buffer.alloc(1_000_000)]),
      );
      for (let sent = 0; sent < 25; sent += 1) subscriber.push(message);
      await settled();
      expect(server.registry.count).to.equal(1);
      for (let sent = 0; sent < 25; sent += 1) subscriber.push(message);
      await until(() => server.registry.count === 0);
      expect(server.registry.outputLimitDisconnections).to.equal(1);
      expect(subscriber.session.isDisconnected).to.equal(true);
    });

    it('disconnects a client whose request exceeds client-query-buffer-limit', async () => {
      await start({ 'client-query-buffer-limit': '1mb' });
      const client = await connect();
      client.send(encodeRequest('ECHO', Buffer.alloc(2 * 1024 * 1024)));
      await client.readUntilClosed();
      expect(server.registry.queryLimitDisconnections).to.equal(1);
    });

    it('serves other clients while a long pipeline is running', async () => {
      await start();
      const greedy = await connect();
      const other = await connect();
      greedy.send('PING\r\n'.repeat(10_000));
      const all = greedy.nextReplies(10_000).then(() => 'pipeline');
      await until(() => server.dispatch.started.length > 0);
      const one = other.command('ECHO', 'me');
      expect(await Promise.race([all, one])).to.equal('me');
      expect(server.dispatch.started.indexOf('ECHO me')).to.be.below(9000);
      await all;
    });

    it('disconnects an idle client after the timeout, unless it is waiting for a reply', async () => {
      await start({ timeout: '5' });
      const idle = await connect({ undecoded: true });
      const waiting = await connect();
      waiting.send('LATER a\r\n');
      await until(() => server.dispatch.isPending('a') && server.registry.count === 2);
      await server.time.advance(5000);
      expect(server.registry.count).to.equal(2);
      await server.time.advance(sweepPeriodMs);
      expect(server.registry.count).to.equal(1);
      await idle.readUntilClosed();
      server.dispatch.answer('a');
      expect(await waiting.next()).to.equal('a');
    });

    it("measures a client's idle time from its last reply or push message", async () => {
      await start({ timeout: '5' });
      const client = await connect();
      const next = client.command('LATER', 'a');
      await until(() => server.dispatch.isPending('a'));
      const [connection] = server.registry.all();
      const idleMs = (): number | undefined => connection?.use().idleMs;
      await server.time.advance(20_000);
      expect(idleMs()).to.equal(19_000);
      server.dispatch.answer('a');
      await next;
      expect(idleMs()).to.equal(0);
      await server.time.advance(4000);
      connection?.push('news');
      await client.next();
      await server.time.advance(4000);
      expect(idleMs()).to.equal(3000);
      expect(server.registry.count).to.equal(1);
      await server.time.advance(3000);
      expect(server.registry.count).to.equal(0);
    });

    it('replies -UNCERTAIN by default and disconnects instead when close-on-uncertain is set', async () => {
      await start();
      const uncertain = new ErrorReply('UNCERTAIN the link broke');
      const client = await connect({ undecoded: true });
      client.send('LATER a\r\nLATER b\r\n');
      await until(() => server.dispatch.isPending('b'));
      server.dispatch.answer('a', uncertain);
      await settled();
      server.settings.set([['close-on-uncertain', 'yes']]);
      server.dispatch.answer('b', uncertain);
      expect(`${await client.readUntilClosed()}`).to.equal('-UNCERTAIN the link broke\r\n');
    });

    it('rejects clients beyond maxclients until a connected client leaves', async () => {
      await start({ maxclients: '1' });
      const first = await connect();
      expect(await first.command('PING')).to.equal('PONG');
      const second = await connect({ undecoded: true });
      expect(`${await second.readUntilClosed()}`).to.equal(
        '-ERR max number of clients reached\r\n',
      );
      expect(server.registry.connectionsRejected).to.equal(1);
      await first.close();
      await until(() => server.registry.count === 0);
      expect(await (await connect()).command('PING')).to.equal('PONG');
    });

    it('uses a single-line DENIED error for protected mode', () => {
      server = new TestServer();
      expect(protectedModeMessage).to.match(/^DENIED Redis is running in protected mode/);
      expect(protectedModeMessage).not.to.match(/[\r\n]/);
    });
  });

  describe('unauthenticated clients', () => {
    const locked = { requirepass: 'secret' };

    it('rejects large arguments before authentication and accepts them afterwards', async () => {
      await start(locked);
      const client = await connect({ undecoded: true });
      client.send(encodeRequest('ECHO', Buffer.alloc(20_000)));
      expect(`${await client.readUntilClosed()}`).to.equal(
        '-ERR Protocol error: unauthenticated bulk length\r\n',
      );
      const authenticated = await connect();
      authenticated.send(
        Buffer.concat([encodeRequest('AUTH'), encodeRequest('ECHO', 'x'.repeat(20_000))]),
      );
      expect(await authenticated.nextReplies(2)).to.deep.equal(['OK', 'x'.repeat(20_000)]);
    });

    it('buffers only a small amount of output for an unauthenticated client', async () => {
      await start(locked);
      const client = await connect();
      client.socket.pause();
      const bytes = Buffer.from('ECHO 1234567890\r\n'.repeat(100_000));
      for (let round = 0; round < 10; round += 1) client.send(bytes);
      let before = -1;
      while (server.dispatch.started.length !== before || before === 0) {
        before = server.dispatch.started.length;
        await settled();
      }
      expect(onlyClient().use().outputBytes).to.be.below(2 * unauthenticatedOutputPauseBytes);
    });

    it('disconnects a client that does not authenticate in time', async () => {
      await start(locked);
      const unauthenticated = await connect({ undecoded: true });
      const authenticated = await connect();
      await authenticated.command('AUTH', 'secret');
      await until(() => server.registry.count === 2);
      await server.time.advance(1000);
      await server.time.advance(authenticationTimeoutMs);
      expect(server.registry.count).to.equal(2);
      await server.time.advance(sweepPeriodMs);
      await unauthenticated.readUntilClosed();
      expect(await authenticated.command('PING')).to.equal('PONG');
    });

    it('authenticates open connections when requirepass is cleared, and keeps them so when it is set', async () => {
      await start(locked);
      await connect();
      await until(() => server.registry.count === 1);
      expect(onlyClient().session.authenticated).to.equal(false);
      server.settings.set([['requirepass', '']]);
      expect(onlyClient().session.authenticated).to.equal(true);
      server.settings.set([['requirepass', 'other']]);
      expect(onlyClient().session.authenticated).to.equal(true);
    });
  });

  describe('server lifecycle', () => {
    it('lists clients with their addresses, oldest first', async () => {
      await start();
      const first = await connect();
      await first.command('PING');
      const second = await connect();
      await second.command('PING');
      const sessions = server.registry.all().map((client) => client.session);
      expect(sessions.map((session) => session.id)).to.deep.equal([1, 2]);
      expect(sessions[0]?.address).to.equal(`127.0.0.1:${first.socket.localPort}`);
      expect(sessions[0]?.localAddress).to.equal(`127.0.0.1:${server.port}`);
      expect(server.registry.byId(2)?.use().fd).to.be.above(2);
      expect(server.registry.bytesRead).to.equal(2 * encodeRequest('PING').length);
      expect(server.registry.bytesWritten).to.equal(2 * '+PONG\r\n'.length);
    });

    it('completes in-flight requests and refuses new connections on shutdown', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('LATER a\r\nALONE b\r\n');
      await until(() => server.dispatch.isPending('a'));
      const closed = server.server.close();
      await settled();
      server.dispatch.answer('a');
      await closed;
      expect(`${await client.readUntilClosed()}`).to.equal('$1\r\na\r\n');
      expect(server.dispatch.started).to.deep.equal(['LATER a']);
      expect(await server.server.close()).to.equal(undefined);
      const refused = await connect().catch((error: Error) => error.message);
      expect(refused).to.include('ECONNREFUSED');
    });

    it('shuts down without waiting for a command that is blocked on a key', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('LATER a\r\n');
      await until(() => server.dispatch.isPending('a'));
      for (const { session } of server.registry.all()) {
        session.wait = { on: 'key', end: () => server.dispatch.answer('a') };
      }
      await server.server.close();
      expect(await client.readUntilClosed()).to.have.length.above(0);
    });

    it('abandons a pending reply when the shutdown timeout expires', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('LATER a\r\n');
      await until(() => server.dispatch.isPending('a'));
      const closed = server.server.close();
      await server.time.advance(2000);
      await closed;
      expect(`${await client.readUntilClosed()}`).to.equal('');
    });

    it('reports a port that is in use and releases the addresses already bound', async () => {
      server = new TestServer();
      const portHolder = createServer().listen(0, '127.0.0.2');
      await once(portHolder, 'listening');
      const address = portHolder.address();
      const port = typeof address === 'object' && address ? address.port : 0;
      const { settings, registry, time } = server;
      const deps = {
        settings,
        users: createUsers(settings),
        registry: new ClientRegistry(),
        system: time.system(),
      };
      const second = new RespServer(server.dispatch, deps, {
        binds: ['127.0.0.1', '127.0.0.2'],
        port,
      });
      const failure = await second.listen().catch((error: Error) => error.message);
      expect(failure).to.equal(`cannot listen on 127.0.0.2:${port}: the port is in use`);
      const free = createServer().listen(port, '127.0.0.1');
      await once(free, 'listening');
      free.close();
      portHolder.close();
      expect(registry.count).to.equal(0);
    });

    it('listens on several addresses with the same port and skips unavailable optional ones', async () => {
      server = new TestServer();
      const { settings, registry, time, dispatch } = server;
      const both = new RespServer(
        dispatch,
        { settings, users: createUsers(settings), registry, system: time.system() },
        { binds: ['127.0.0.1', '127.0.0.3', '-203.0.113.1'], port: 0 },
      );
      await both.listen();
      for (const host of ['127.0.0.1', '127.0.0.3']) {
        const client = await RawClient.connect(both.port, { host });
        expect(await client.command('PING')).to.equal('PONG');
        await client.close();
      }
      await both.close();
    });
  });
});
