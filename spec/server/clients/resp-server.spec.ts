import { once } from 'node:events';
import { createServer, type Socket, Socket as SocketClass } from 'node:net';
import { expect } from 'chai';
import { ClientSubscriptions } from '../../../lib/cluster/pubsub/channels.ts';
import { ErrorReply, Prepared, PushReply } from '../../../lib/redis/resp/reply.ts';
import { protectedMode } from '../../../lib/server/clients/admission.ts';
import { ClientRegistry } from '../../../lib/server/clients/client-registry.ts';
import {
  authenticationMs,
  outputPauseBytes,
  placesMax,
  strangerOutputPauseBytes,
  stuckMs,
  sweepPeriodMs,
} from '../../../lib/server/clients/limits.ts';
import { RespServer } from '../../../lib/server/clients/resp-server.ts';
import { usersOf } from '../../support/fake-ports.ts';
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

  /** Lets the server do what it can without more input. */
  async function until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise((resolve) => setImmediate(resolve));
  }

  async function settled(): Promise<void> {
    for (let turn = 0; turn < 30; turn += 1) await new Promise((resolve) => setImmediate(resolve));
  }

  const onlyClient = () => {
    const [client] = server.registry.all();
    if (client === undefined) throw new Error('nobody is connected');
    return client;
  };

  describe('order of replies', () => {
    it('sends messages at once, but behind the word that their client is subscribed', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('LATER pop\r\n');
      await until(() => server.dispatch.isOpen('pop'));
      const { session } = onlyClient();
      const subscriptions = new ClientSubscriptions();
      session.subscriptions = subscriptions;
      onlyClient().push('early');
      await client.receiveUntil('early\r\n');
      subscriptions.opens();
      onlyClient().push('message');
      subscriptions.opened();
      server.dispatch.answer('pop', 'subscribed');
      const bytes = await client.receiveUntil('message\r\n');
      expect(`${bytes}`).to.equal('$10\r\nsubscribed\r\n$7\r\nmessage\r\n');
    });

    it('sends what has to come behind replies before one that waits for a key', async () => {
      await start();
      const client = await connect();
      client.send('ALONE pop\r\n');
      await until(() => server.dispatch.isOpen('pop'));
      onlyClient().pushBehind('came before the client began to wait');
      await settled();
      expect(client.received.length).to.equal(0);
      onlyClient().session.wait = { on: 'key', end: () => {} };
      await server.time.advance(sweepPeriodMs);
      expect(await client.nextReplies(1)).to.deep.equal(['came before the client began to wait']);
      onlyClient().pushBehind('came after');
      expect(await client.nextReplies(1)).to.deep.equal(['came after']);
      onlyClient().session.wait = undefined;
      onlyClient().pushBehind('last');
      server.dispatch.answer('pop');
      expect(await client.nextReplies(2)).to.deep.equal(['pop', 'last']);
    });

    it('sends replies in the order of requests, whatever is ready first', async () => {
      await start();
      const client = await connect();
      client.send('LATER a\r\nPING\r\nLATER b\r\nECHO x\r\nPROMISE p\r\nLATER c\r\n');
      await until(() => server.dispatch.isOpen('c'));
      server.dispatch.answer('c');
      server.dispatch.answer('b');
      await settled();
      expect(client.received.length).to.equal(0);
      server.dispatch.answer('a');
      expect(await client.nextReplies(6)).to.deep.equal(['a', 'PONG', 'b', 'x', 'p', 'c']);
    });

    it('starts a request that does not overlap only when everything before is answered', async () => {
      await start();
      const client = await connect();
      client.send('LATER a\r\nALONE b\r\nPING\r\nLATER c\r\n');
      await until(() => server.dispatch.isOpen('a'));
      await settled();
      expect(server.dispatch.started).to.deep.equal(['LATER a']);
      server.dispatch.answer('a');
      await until(() => server.dispatch.isOpen('b'));
      await settled();
      expect(server.dispatch.started).to.deep.equal(['LATER a', 'ALONE b']);
      server.dispatch.answer('b');
      await until(() => server.dispatch.isOpen('c'));
      server.dispatch.answer('c');
      expect(await client.nextReplies(4)).to.deep.equal(['a', 'b', 'PONG', 'c']);
    });

    it('starts what comes behind a unit of work once that has decided', async () => {
      await start();
      const client = await connect();
      client.send('DECIDED a\r\nLATER b\r\nUNDECIDED c\r\nLATER d\r\nALONE e\r\n');
      await until(() => server.dispatch.isOpen('c'));
      await settled();
      expect(server.dispatch.started).to.deep.equal(['DECIDED a', 'LATER b', 'UNDECIDED c']);
      for (const name of ['c', 'b', 'a']) server.dispatch.answer(name);
      await until(() => server.dispatch.isOpen('d'));
      await settled();
      expect(server.dispatch.started.at(-1)).to.equal('LATER d');
      server.dispatch.answer('d');
      await until(() => server.dispatch.isOpen('e'));
      server.dispatch.answer('e');
      expect(await client.nextReplies(5)).to.deep.equal(['a', 'b', 'c', 'd', 'e']);
    });

    it('sends nothing for a reply that is none', async () => {
      await start();
      const client = await connect();
      client.send('SILENCE\r\nPING\r\n');
      expect(await client.next()).to.equal('PONG');
    });

    it('speaks RESP3 from the reply on that agrees to it', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('HELLO\r\n');
      expect(`${await client.receive(3)}`).to.equal('_\r\n');
    });

    it('answers a client that sends byte by byte', async () => {
      await start();
      const client = await connect();
      for (const byte of encodeRequest('ECHO', 'slow')) {
        client.send(Buffer.of(byte));
        await new Promise((resolve) => setImmediate(resolve));
      }
      expect(await client.next()).to.equal('slow');
    });
  });

  describe('writes', () => {
    /** Writes of server sockets that reach Node, counted by their connection. */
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
      try {
        await work();
      } finally {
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

    it('sends the replies that become ready in one turn in one write', async () => {
      await start();
      const client = await connect();
      client.send(Array.from({ length: 50 }, (_, index) => `LATER k${index}\r\nPING\r\n`).join(''));
      await until(() => server.dispatch.isOpen('k49'));
      const count = await countWrites(async () => {
        for (let index = 0; index < 50; index += 1) server.dispatch.answer(`k${index}`);
        await client.nextReplies(100);
      });
      expect(count).to.equal(1);
    });

    it('sends the reply to a write in the iteration of its commit', async () => {
      await start();
      const client = await connect();
      const writtenByTheNext = new Promise((resolve) => {
        server.dispatch.commit = (answer) => {
          setImmediate(() => resolve(server.registry.bytesWritten));
          answer.settle(1);
        };
      });
      client.send('WRITE k\r\n');
      expect(await writtenByTheNext).to.equal(':1\r\n'.length);
    });
  });

  describe('endings', () => {
    it('answers a protocol error behind earlier replies, runs nothing after it, and closes', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('LATER a\r\n*x\r\nPING\r\n');
      await until(() => server.dispatch.isOpen('a'));
      client.send('PING\r\n');
      await settled();
      server.dispatch.answer('a');
      expect(`${await client.readUntilClosed()}`).to.equal(
        '$1\r\na\r\n-ERR Protocol error: invalid multibulk length\r\n',
      );
      expect(server.dispatch.started).to.deep.equal(['LATER a']);
    });

    it('closes after the reply of a command that says so, and runs nothing behind it', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('PING\r\nQUIT\r\nPING\r\n');
      expect(`${await client.readUntilClosed()}`).to.equal('+PONG\r\n+OK\r\n');
    });

    it('closes after a late reply too', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('QUITLATER a\r\nPING\r\n');
      await until(() => server.dispatch.isOpen('a'));
      server.dispatch.answer('a');
      expect(`${await client.readUntilClosed()}`).to.equal('$1\r\na\r\n');
    });

    it('answers everything that came before the client half-closed, then closes', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('LATER a\r\nALONE b\r\nPING\r\n');
      client.end();
      await until(() => server.dispatch.isOpen('a'));
      await settled();
      server.dispatch.answer('a');
      await until(() => server.dispatch.isOpen('b'));
      server.dispatch.answer('b');
      expect(`${await client.readUntilClosed()}`).to.equal('$1\r\na\r\n$1\r\nb\r\n+PONG\r\n');
    });

    it('gives back what was taken for a client that ended while it waited for a key', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('PING\r\nALONE a\r\n');
      await until(() => server.dispatch.isOpen('a'));
      const { session } = onlyClient();
      session.wait = { on: 'key', end: () => {} };
      client.end();
      expect(`${await client.readUntilClosed()}`).to.equal('+PONG\r\n');
      const told: string[] = [];
      const giveBack = (): void => void told.push('back');
      session.expects({ label: Buffer.of(), confirm: () => told.push('had'), giveBack });
      server.dispatch.answer('a');
      expect(told).to.deep.equal(['back']);
    });

    it('counts what was taken as delivered only once the replies before it have left', async () => {
      await start();
      const client = await connect();
      const told: string[] = [];
      const takes = (name: string): void =>
        onlyClient().session.expects({
          label: Buffer.of(),
          confirm: () => told.push(`${name} had`),
          giveBack: () => told.push(`${name} back`),
        });
      client.send('LATER a\r\nLATER b\r\nLATER c\r\n');
      await until(() => server.dispatch.isOpen('c'));
      takes('b');
      server.dispatch.answer('b');
      await settled();
      expect(told).to.deep.equal([]);
      server.dispatch.answer('a');
      server.dispatch.answer('c');
      await client.nextReplies(3);
      expect(told).to.deep.equal(['b had']);
      client.send('LATER d\r\nLATER e\r\n');
      await until(() => server.dispatch.isOpen('e'));
      takes('e');
      server.dispatch.answer('e');
      await settled();
      expect(told).to.deep.equal(['b had']);
      // A client that has not waited for it may leave without it.
      client.socket.resetAndDestroy();
      await until(() => told.length > 1);
      expect(told).to.deep.equal(['b had', 'e had']);
    });

    it('counts what was taken as delivered while the next request waits', async () => {
      await start();
      const client = await connect();
      const told: string[] = [];
      client.send('ALONE pop\r\nALONE wait\r\n');
      await until(() => server.dispatch.isOpen('pop'));
      const giveBack = (): void => void told.push('back');
      const parcel = { label: Buffer.of(), confirm: () => told.push('had'), giveBack };
      onlyClient().session.expects(parcel);
      server.dispatch.answer('pop');
      await client.nextReplies(1);
      expect(server.dispatch.isOpen('wait')).to.equal(true);
      expect(told).to.deep.equal(['had']);
      server.dispatch.answer('wait');
    });

    it('begins nothing for a client that has gone while the process stood still', async () => {
      await start();
      const [gone, waiting] = [await connect(), await connect()];
      server.time.standStill(60_000);
      gone.send('LATER old\r\n');
      gone.end();
      waiting.send('LATER new\r\n');
      await until(() => server.dispatch.isOpen('new') && server.registry.count === 1);
      await settled();
      expect(server.dispatch.isOpen('old')).to.equal(false);
      server.dispatch.answer('new');
      expect(await waiting.nextReplies(1)).to.deep.equal(['new']);
    });

    it('survives a client that goes away before its reply', async () => {
      await start();
      const client = await connect();
      client.send('LATER a\r\n');
      await until(() => server.dispatch.isOpen('a'));
      client.socket.resetAndDestroy();
      await until(() => server.registry.count === 0);
      server.dispatch.answer('a');
      expect(await (await connect()).command('PING')).to.equal('PONG');
    });

    for (const line of ['POST / HTTP/1.1', 'post x', 'Host: example.com', 'HOST: x']) {
      it(`closes without an answer on ${JSON.stringify(line)}, and warns`, async () => {
        await start({ requirepass: 'secret' });
        const client = await connect({ undecoded: true });
        client.send(`${line}\r\nPING\r\n`);
        expect(`${await client.readUntilClosed()}`).to.equal('');
        expect(server.dispatch.started).to.deep.equal([]);
        expect(server.log.lines.join()).to.include('Possible SECURITY ATTACK detected');
      });
    }

    it('kills at once, or after the replies', async () => {
      await start();
      const first = await connect({ undecoded: true });
      first.send('LATER a\r\n');
      await until(() => server.dispatch.isOpen('a'));
      onlyClient().kill('after-replies');
      first.send('PING\r\n');
      await settled();
      server.dispatch.answer('a');
      expect(`${await first.readUntilClosed()}`).to.equal('$1\r\na\r\n');
      const second = await connect({ undecoded: true });
      second.send('LATER b\r\n');
      await until(() => server.dispatch.isOpen('b'));
      onlyClient().kill('now');
      expect(server.registry.count).to.equal(0);
      expect(`${await second.readUntilClosed()}`).to.equal('');
    });

    it('has nothing more to do for one that is killed in the middle of a pipeline', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('PING\r\nCUT\r\nPING\r\n');
      await client.readUntilClosed();
      await settled();
      const { turns } = server.time;
      await settled();
      expect(server.time.turns).to.equal(turns);
    });

    it('cuts a closing connection whose peer takes nothing', async () => {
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

  describe('limits', () => {
    it('starts no more while a slow reader leaves its output, and answers others', async () => {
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

    /** Larger than what the sockets of both sides hold. */
    const pipelineBytes = 20_000_000;
    const pipelines: readonly (readonly [what: string, request: Buffer])[] = [
      ['large requests', encodeRequest('ECHO', 'x'.repeat(5_000_000))],
      ['small requests', encodeRequest('ECHO', 'x'.repeat(1000))],
      ['inline requests', Buffer.from(`ECHO ${'x'.repeat(1000)}\r\n`)],
      ['requests that wait for each other', encodeRequest('SLOWLY', 'x'.repeat(30_000))],
    ];
    for (const [what, request] of pipelines) {
      it(`takes ${what} from clients that write all of them before they read`, async () => {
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

    it('closes a client that reads nothing once its input passes client-query-buffer-limit', async () => {
      await start({ 'client-query-buffer-limit': '2mb' });
      const client = await connect();
      client.socket.pause();
      client.send('BYTES 20000000\r\n');
      client.send('PING\r\n'.repeat(500_000));
      await until(() => server.registry.queryLimitDisconnections === 1);
      expect(server.registry.count).to.equal(0);
    });

    it('starts as many requests of a pipeline at a time as are answered soon', async () => {
      await start();
      const client = await connect();
      const count = 4 * placesMax;
      for (let index = 0; index < count; index += 1) client.send(`LATER k${index}\r\n`);
      const together = async (from: number): Promise<number> => {
        await until(() => server.dispatch.isOpen(`k${from}`));
        await settled();
        return onlyClient().use().pendingReplies;
      };
      const sizes: number[] = [];
      for (let from = 0; from < count; from += sizes.at(-1) ?? 0) {
        sizes.push(await together(from));
        for (let index = from; index < from + (sizes.at(-1) ?? 0); index += 1) {
          server.dispatch.answer(`k${index}`);
        }
      }
      expect(sizes).to.deep.equal([100, 200, 400, 800, 1000, 1000, 500]);
      expect((await client.nextReplies(count)).at(-1)).to.equal(`k${count - 1}`);
    });

    it('bounds the input that piles up behind a request that waits', async () => {
      await start();
      const client = await connect();
      client.send('ALONE a\r\n');
      await until(() => server.dispatch.isOpen('a'));
      client.send('PING\r\n'.repeat(300_000));
      await settled();
      await settled();
      expect(onlyClient().use().queryBytes).to.be.within(1, 1024 * 1024);
      server.dispatch.answer('a');
      expect((await client.nextReplies(300_001)).at(-1)).to.equal('PONG');
    });

    it('closes a client whose replies pass the hard output limit', async () => {
      await start({ 'client-output-buffer-limit': 'normal 5000000 0 0' });
      const client = await connect();
      client.socket.pause();
      client.send('BYTES 20000000\r\n');
      await until(() => server.registry.outputLimitDisconnections === 1);
      expect(server.registry.count).to.equal(0);
    });

    it('closes a client whose replies stay above the soft output limit', async () => {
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

    it('cuts a subscriber that reads nothing at the limit of pubsub, not at the normal one', async () => {
      await start({ 'client-output-buffer-limit': 'normal 1000000 0 0 pubsub 30000000 0 0' });
      const client = await connect();
      client.socket.pause();
      await until(() => server.registry.count === 1);
      const subscriber = onlyClient();
      subscriber.session.subscriptions = new ClientSubscriptions();
      subscriber.session.subscriptions.add('channel', Buffer.from('news'));
      const message = new Prepared(new PushReply(['message', 'news', Buffer.alloc(1_000_000)]));
      for (let sent = 0; sent < 25; sent += 1) subscriber.push(message);
      await settled();
      expect(server.registry.count).to.equal(1);
      for (let sent = 0; sent < 25; sent += 1) subscriber.push(message);
      await until(() => server.registry.count === 0);
      expect(server.registry.outputLimitDisconnections).to.equal(1);
      expect(subscriber.session.isGone).to.equal(true);
    });

    it('closes a client whose request passes client-query-buffer-limit', async () => {
      await start({ 'client-query-buffer-limit': '1mb' });
      const client = await connect();
      client.send(encodeRequest('ECHO', Buffer.alloc(2 * 1024 * 1024)));
      await client.readUntilClosed();
      expect(server.registry.queryLimitDisconnections).to.equal(1);
    });

    it('gives a long pipeline its share of a turn, so that others are answered meanwhile', async () => {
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

    it('closes an idle client after timeout seconds, not one that waits for a reply', async () => {
      await start({ timeout: '5' });
      const idle = await connect({ undecoded: true });
      const waiting = await connect();
      waiting.send('LATER a\r\n');
      await until(() => server.dispatch.isOpen('a') && server.registry.count === 2);
      await server.time.advance(5000);
      expect(server.registry.count).to.equal(2);
      await server.time.advance(sweepPeriodMs);
      expect(server.registry.count).to.equal(1);
      await idle.readUntilClosed();
      server.dispatch.answer('a');
      expect(await waiting.next()).to.equal('a');
    });

    it('counts the idle time of a client from its last answer or message on', async () => {
      await start({ timeout: '5' });
      const client = await connect();
      const next = client.command('LATER', 'a');
      await until(() => server.dispatch.isOpen('a'));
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

    it('answers -UNCERTAIN, or closes the connection with close-on-uncertain', async () => {
      await start();
      const uncertain = new ErrorReply('UNCERTAIN the link broke');
      const client = await connect({ undecoded: true });
      client.send('LATER a\r\nLATER b\r\n');
      await until(() => server.dispatch.isOpen('b'));
      server.dispatch.answer('a', uncertain);
      await settled();
      server.settings.set([['close-on-uncertain', 'yes']]);
      server.dispatch.answer('b', uncertain);
      expect(`${await client.readUntilClosed()}`).to.equal('-UNCERTAIN the link broke\r\n');
    });

    it('refuses the client beyond maxclients, and lets one in when another has gone', async () => {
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

    it('says in protected mode how to get in', () => {
      server = new TestServer();
      expect(protectedMode).to.match(/^DENIED Redis is running in protected mode/);
      expect(protectedMode).not.to.match(/[\r\n]/);
    });
  });

  describe('strangers', () => {
    const locked = { requirepass: 'secret' };

    it('may send little before they authenticate, and anything afterwards', async () => {
      await start(locked);
      const client = await connect({ undecoded: true });
      client.send(encodeRequest('ECHO', Buffer.alloc(20_000)));
      expect(`${await client.readUntilClosed()}`).to.equal(
        '-ERR Protocol error: unauthenticated bulk length\r\n',
      );
      const friend = await connect();
      friend.send(
        Buffer.concat([encodeRequest('AUTH'), encodeRequest('ECHO', 'x'.repeat(20_000))]),
      );
      expect(await friend.nextReplies(2)).to.deep.equal(['OK', 'x'.repeat(20_000)]);
    });

    it('cannot make the server hold output for them', async () => {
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
      expect(onlyClient().use().outputBytes).to.be.below(2 * strangerOutputPauseBytes);
    });

    it('are cut when they have not authenticated in time', async () => {
      await start(locked);
      const stranger = await connect({ undecoded: true });
      const friend = await connect();
      await friend.command('AUTH', 'secret');
      await until(() => server.registry.count === 2);
      await server.time.advance(1000);
      await server.time.advance(authenticationMs);
      expect(server.registry.count).to.equal(2);
      await server.time.advance(sweepPeriodMs);
      await stranger.readUntilClosed();
      expect(await friend.command('PING')).to.equal('PONG');
    });

    it('are friends once the password is taken away; friends stay friends when one is set', async () => {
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

  describe('life', () => {
    it('shows its clients with their addresses, oldest first', async () => {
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

    it('stops with the answers of what is in flight, and with no new connections', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('LATER a\r\nALONE b\r\n');
      await until(() => server.dispatch.isOpen('a'));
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

    it('stops without waiting for a command that waits for a key', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('LATER a\r\n');
      await until(() => server.dispatch.isOpen('a'));
      for (const { session } of server.registry.all()) {
        session.wait = { on: 'key', end: () => server.dispatch.answer('a') };
      }
      await server.server.close();
      expect(await client.readUntilClosed()).to.have.length.above(0);
    });

    it('stops without an answer that does not come in time', async () => {
      await start();
      const client = await connect({ undecoded: true });
      client.send('LATER a\r\n');
      await until(() => server.dispatch.isOpen('a'));
      const closed = server.server.close();
      await server.time.advance(2000);
      await closed;
      expect(`${await client.readUntilClosed()}`).to.equal('');
    });

    it('says in one line that a port is in use, and listens nowhere then', async () => {
      server = new TestServer();
      const squatter = createServer().listen(0, '127.0.0.2');
      await once(squatter, 'listening');
      const address = squatter.address();
      const port = typeof address === 'object' && address ? address.port : 0;
      const { settings, registry, time } = server;
      const ports = {
        settings,
        users: usersOf(settings),
        registry: new ClientRegistry(),
        system: time.system(),
      };
      const second = new RespServer(server.dispatch, ports, {
        binds: ['127.0.0.1', '127.0.0.2'],
        port,
      });
      const failure = await second.listen().catch((error: Error) => error.message);
      expect(failure).to.equal(`cannot listen on 127.0.0.2:${port}: the port is in use`);
      const free = createServer().listen(port, '127.0.0.1');
      await once(free, 'listening');
      free.close();
      squatter.close();
      expect(registry.count).to.equal(0);
    });

    it('listens on several addresses with one port, and tolerates optional ones', async () => {
      server = new TestServer();
      const { settings, registry, time, dispatch } = server;
      const both = new RespServer(
        dispatch,
        { settings, users: usersOf(settings), registry, system: time.system() },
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
