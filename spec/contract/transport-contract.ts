/** Contract tests that `Transport` must pass with every `Sockets` implementation. */

import { expect } from 'chai';
import { emptyBytes } from '../../lib/base/bytes.ts';
import { RedisError, StoreError } from '../../lib/base/errors.ts';
import { Deferred } from '../../lib/base/maybe-promise.ts';
import { type System, sleepFor } from '../../lib/base/runtime/interfaces.ts';
import {
  AcceptorHandshake,
  DiallerHandshake,
  handshakeVersion,
} from '../../lib/cluster/transport/handshake.ts';
import {
  FrameReader,
  FrameWriter,
  type PeerMessage,
} from '../../lib/cluster/transport/peer-frames.ts';
import { advertiseProtocol, maxPeerProtocol } from '../../lib/cluster/transport/peer-protocol.ts';
import {
  PeerTransport,
  type PeerTransportOptions,
} from '../../lib/cluster/transport/peer-transport.ts';
import type { Listener, Socket, Sockets } from '../../lib/cluster/transport/sockets.ts';
import { type PeerAddress, PeerError, type PeerId } from '../../lib/cluster/transport/transport.ts';
import { RecordingLog } from '../support/logs.ts';

export interface Machine {
  readonly host: string;
  readonly binds: readonly string[];
  readonly sockets: Sockets;
  readonly system: System;
}

export interface TransportHarness {
  machine(index: number): Machine;
  /** Awaits `work`, advancing the clock if time is simulated. */
  run<T>(work: PromiseLike<T> | T): Promise<T>;
  end(): Promise<void>;
}

const mega = 1024 * 1024;
export const secret = 'a secret of all of them';

export class Node {
  readonly machine: Machine;
  readonly log = new RecordingLog();
  readonly id: Buffer;
  readonly transport: PeerTransport;

  constructor(machine: Machine, options: Partial<PeerTransportOptions> = {}, system?: System) {
    this.machine = machine;
    this.id = machine.system.random.bytes(20);
    const nodeSystem = { ...(system ?? machine.system), log: this.log };
    this.transport = new PeerTransport(machine.sockets, nodeSystem, {
      clusterName: 'ring',
      secret,
      binds: machine.binds,
      port: 0,
      maxFrameBytes: 32 * mega,
      ...options,
    });
    this.transport.handle(1, ({ body }) => Buffer.from(body));
  }

  get peerId(): PeerId {
    return this.id.toString('hex');
  }

  get address(): PeerAddress {
    return { host: this.machine.host, port: this.transport.port };
  }

  /** Resolves once this node is connected to `to`. */
  connected(to: Node): PromiseLike<void> {
    return this.event(to, 'onConnected', () => this.transport.isConnected(to.peerId));
  }

  disconnected(from: Node): PromiseLike<void> {
    return this.event(from, 'onDisconnected', () => !this.transport.isConnected(from.peerId));
  }

  event(
    other: Node,
    name: 'onConnected' | 'onDisconnected',
    condition: () => boolean,
  ): PromiseLike<void> {
    const done = new Deferred<void>();
    if (condition()) done.resolve();
    this.transport[name]((peer) => {
      if (peer === other.peerId) done.resolve();
    });
    return done;
  }

  async request(other: Node, text: string, kind = 1, timeoutMs = 5000): Promise<string> {
    const reply = await this.transport.call(other.peerId, kind, Buffer.from(text), timeoutMs);
    return reply.toString();
  }

  /** Sends a request that is expected to fail, and returns the error code or rejection message. */
  async failure(other: Node, kind: number, timeoutMs = 5000): Promise<string> {
    return describeCallFailure(this.transport.call(other.peerId, kind, Buffer.alloc(0), timeoutMs));
  }
}

function fail(reason: unknown): never {
  throw new Error(`unexpected outcome: ${reason}`);
}

export async function describeCallFailure(call: PromiseLike<Buffer>): Promise<string> {
  try {
    return `answered ${await call}`;
  } catch (error) {
    if (!(error instanceof PeerError)) throw error;
    return error.code === 'refused' ? error.message : error.code;
  }
}

/**
 * Sends raw bytes over a new connection and returns everything received until the other side closes
 * it.
 */
export function exchangeRawBytes(
  from: Machine,
  address: PeerAddress,
  payload: readonly Buffer[],
): Deferred<Buffer> {
  const received: Buffer[] = [];
  const done = new Deferred<Buffer>();
  const socket = from.sockets.connect(address, {
    onOpen: () => socket.write(payload),
    onBytes: (bytes) => void received.push(Buffer.from(bytes)),
    onClose: () => done.resolve(Buffer.concat(received)),
  });
  return done;
}

function frameOf(kind: number, token: number, text: string): Buffer {
  const writer = new FrameWriter();
  writer.write(kind, 1, token, Buffer.from(text));
  return Buffer.concat(writer.take());
}

/** Starts a fake peer that completes a valid handshake and sends `bytes` shortly afterwards. */
async function listenAsFakePeer(machine: Machine, bytes: Buffer): Promise<Listener> {
  const { random, hashes, timers } = machine.system;
  const nodeId = random.bytes(20);
  return machine.sockets.listen({ host: machine.host, port: 0 }, (socket) => {
    const party = {
      nodeId,
      clusterName: 'ring',
      secrets: [secret],
      nonce: advertiseProtocol(random.bytes(16), maxPeerProtocol),
      minProtocol: 1,
      hashes,
    };
    const handshake = new AcceptorHandshake(party, () => 1);
    return {
      onOpen: () => undefined,
      onBytes: (chunk) => {
        const step = handshake.receive(chunk);
        socket.write([step.send]);
        if (step.kind === 'done') timers.after(20, () => socket.write([bytes]));
      },
      onClose: () => undefined,
    };
  });
}

/** A fake peer that completes a valid handshake and then sends arbitrary frames. */
class FakePeer {
  readonly id: string;
  readonly ready = new Deferred<Socket>();
  readonly closed = new Deferred<string>();
  readonly #reader = new FrameReader(mega);
  readonly #replyHandlers: ((frame: PeerMessage) => void)[] = [];

  constructor(from: Machine, to: Node, protocol = maxPeerProtocol) {
    const { random, hashes } = from.system;
    const nodeId = random.bytes(20);
    this.id = nodeId.toString('hex');
    const nonce = advertiseProtocol(random.bytes(16), protocol);
    const party = { nodeId, clusterName: 'ring', secrets: [secret], nonce, minProtocol: 1, hashes };
    const handshake = new DiallerHandshake(party);
    const socket = from.sockets.connect(to.address, {
      onOpen: () => socket.write([handshake.opening()]),
      onBytes: (bytes) => {
        if (!this.ready.pending) this.#read(bytes);
        else {
          const step = handshake.receive(bytes);
          if (step.kind === 'done') this.ready.resolve(socket);
          else socket.write([step.send]);
        }
      },
      onClose: (reason) => {
        this.ready.reject(new Error(reason));
        this.closed.resolve(reason);
      },
    });
  }

  async request(kind: number, token: number): Promise<string> {
    const socket = await this.ready;
    const reply = new Promise<string>((resolve) => {
      this.#replyHandlers.push(({ body }) => resolve(body.toString()));
    });
    socket.write([frameOf(kind, token, 'by hand')]);
    return reply;
  }

  /** Sends `bytes`, waits for the other side to close the connection, and returns the reason. */
  async sendUntilClosed(bytes: Buffer): Promise<string> {
    (await this.ready).write([bytes]);
    return this.closed;
  }

  async end(): Promise<void> {
    (await this.ready).destroy();
  }

  #read(bytes: Buffer): void {
    this.#reader.push(bytes);
    for (let frame = this.#reader.next(); frame !== undefined; frame = this.#reader.next()) {
      this.#replyHandlers.shift()?.(frame);
    }
  }
}

export function transportContract(name: string, make: () => Promise<TransportHarness>): void {
  describe(`Transport contract: ${name}`, () => {
    let harness: TransportHarness;
    let nodes: Node[];

    function node(
      index: number,
      options: Partial<PeerTransportOptions> = {},
      system?: System,
    ): Node {
      const created = new Node(harness.machine(index), options, system);
      nodes.push(created);
      return created;
    }

    async function start(index: number, options?: Partial<PeerTransportOptions>): Promise<Node> {
      const created = node(index, options);
      await harness.run(created.transport.start(created.id));
      return created;
    }

    /** Starts two nodes and connects the first to the second. */
    async function pair(): Promise<readonly [Node, Node]> {
      const [a, b] = [await start(0), await start(1)];
      a.transport.dial(b.address);
      await harness.run(a.connected(b));
      return [a, b];
    }

    beforeEach(async () => {
      harness = await make();
      nodes = [];
    });
    afterEach(async () => {
      for (const { transport } of nodes) await harness.run(transport.stop());
      await harness.end();
    });

    it('reports its listening port and fails with a one-line error if the port is in use', async () => {
      const a = await start(0);
      expect(a.transport.port).to.be.above(0);
      const other = node(0, { port: a.transport.port });
      const failure = await harness.run(
        other.transport.start(other.id).then(
          () => 'started',
          (error: unknown) => (error instanceof Error ? `${error.name}: ${error.message}` : ''),
        ),
      );
      expect(failure).to.match(
        /^ListenError: cannot listen on .*:\d+ \(peer-port\): the port is in use$/,
      );
    });

    it('allows the transport to be stopped repeatedly', async () => {
      const [a] = await pair();
      await harness.run(a.transport.stop());
      await harness.run(a.transport.stop());
      expect(a.transport.isConnected(nodes[1]?.peerId ?? '')).to.equal(false);
    });

    it('matches replies to requests regardless of completion order', async () => {
      const [a, b] = await pair();
      const waiting: Deferred<Buffer>[] = [];
      b.transport.handle(2, () => {
        const reply = new Deferred<Buffer>();
        waiting.push(reply);
        return reply;
      });
      b.transport.handle(3, async ({ body }) => Buffer.from(`promised ${body}`));
      const late = [a.request(b, '', 2), a.request(b, '', 2)];
      expect(await harness.run(a.request(b, 'now'))).to.equal('now');
      expect(await harness.run(a.request(b, 'me', 3))).to.equal('promised me');
      waiting[1]?.resolve(Buffer.from('second'));
      waiting[0]?.resolve(Buffer.from('first'));
      expect(await harness.run(Promise.all(late))).to.deep.equal(['first', 'second']);
    });

    it('delivers partial replies in order, and only until the call ends', async () => {
      const [a, b] = await pair();
      b.transport.handle(2, (request) => {
        const reply = new Deferred<Buffer>();
        request.sendPart(Buffer.from('first'));
        b.transport.beforeFlush(() => {
          request.sendPart(Buffer.from('second'));
          b.transport.flush();
          reply.resolve(Buffer.from('final'));
          request.sendPart(Buffer.from('late'));
        });
        return reply;
      });
      const seen: string[] = [];
      const record = (body: Buffer): void => void seen.push(`${body}`);
      const call = a.transport.call(b.peerId, 2, emptyBytes, 5000, record);
      call.listen(record, fail);
      await harness.run(call);
      await harness.run(a.request(b, 'after'));
      expect(seen).to.deep.equal(['first', 'second', 'final']);
    });

    it('sends the messages of one tick in one frame', async () => {
      const [a, b] = await pair();
      const { frames, messages } = a.transport.sent;
      const replies = ['x', 'y', 'z'].map((text) =>
        a.transport.call(b.peerId, 1, Buffer.from(text), 5000).then(String),
      );
      expect(a.transport.sent).to.deep.equal({ frames: frames + 1, messages: messages + 3 });
      expect(await harness.run(Promise.all(replies))).to.deep.equal(['x', 'y', 'z']);
    });

    it('refuses a protocol 1 peer, and reports it only if it is authenticated', async () => {
      const reported: unknown[] = [];
      for (const to of [await start(1), await start(2, { secret: 'another' })]) {
        to.transport.onOutdated((peer, dialled) => reported.push([to.peerId, peer, dialled]));
        const peer = new FakePeer(harness.machine(0), to, 1);
        await harness.run(peer.closed);
        const expected = to === nodes[0] ? [[to.peerId, peer.id, undefined]] : [];
        expect(reported.splice(0)).to.deep.equal(expected);
      }
    });

    it('preserves request order on a link for a burst of mixed sizes', async () => {
      const [a, b] = await pair();
      const seen: number[] = [];
      b.transport.handle(2, ({ body, from }) => {
        expect(from).to.equal(a.peerId);
        seen.push(body.readUInt32BE(0));
        return Buffer.alloc(0);
      });
      const calls: Deferred<Buffer>[] = [];
      for (let count = 0; count < 2000; count += 1) {
        const body = Buffer.alloc(count % 100 === 0 ? 50_000 : 4 + (count % 50));
        body.writeUInt32BE(count);
        calls.push(a.transport.call(b.peerId, 2, body, 10_000));
      }
      await harness.run(Promise.all(calls));
      expect(seen).to.deep.equal([...seen.keys()]);
      expect(seen).to.have.length(2000);
    });

    it('round-trips a 20 MB message and rejects messages above the frame limit', async () => {
      const [a, b] = await pair();
      const body = Buffer.alloc(20 * mega);
      for (let at = 0; at < body.length; at += 997) body[at] = at % 251;
      const reply = await harness.run(a.transport.call(b.peerId, 1, body, 20_000));
      expect(reply.equals(body)).to.equal(true);
      b.transport.handle(2, () => Buffer.alloc(32 * mega));
      expect(await harness.run(a.failure(b, 2))).to.equal(
        'ERR the reply exceeds the maximum frame size',
      );
      const tooLong = a.transport.call(b.peerId, 1, Buffer.alloc(32 * mega), 1000);
      expect(await harness.run(describeCallFailure(tooLong))).to.equal('overloaded');
      expect(await harness.run(a.request(b, 'still here'))).to.equal('still here');
    });

    it('returns the message of a synchronous or asynchronous handler error to the caller', async () => {
      const [a, b] = await pair();
      const failing = (error: Error): Deferred<Buffer> => {
        const reply = new Deferred<Buffer>();
        reply.reject(error);
        return reply;
      };
      b.transport.handle(2, () => {
        throw new RedisError('CLUSTERDOWN thrown');
      });
      b.transport.handle(3, () => failing(new RedisError('CLUSTERDOWN to come')));
      b.transport.handle(4, () => failing(new StoreError('full')));
      expect(await harness.run(a.failure(b, 2))).to.equal('CLUSTERDOWN thrown');
      expect(await harness.run(a.failure(b, 3))).to.equal('CLUSTERDOWN to come');
      expect(await harness.run(a.failure(b, 4))).to.equal('STORE full');
      expect(await harness.run(a.failure(b, 150))).to.equal('ERR unknown request kind 150');
    });

    it('times out a request at its deadline and discards the late reply', async () => {
      const [a, b] = await pair();
      const late = new Deferred<Buffer>();
      b.transport.handle(2, () => late);
      const { clock } = a.machine.system;
      const startedAtMs = clock.monotonicMs();
      expect(await harness.run(a.failure(b, 2, 60))).to.equal('timeout');
      expect(clock.monotonicMs() - startedAtMs).to.be.at.least(59);
      late.resolve(Buffer.from('too late'));
      expect(await harness.run(a.request(b, 'next'))).to.equal('next');
    });

    it('fails a request to an unconnected peer as unreachable', async () => {
      const [a, b] = [await start(0), await start(1)];
      expect(await harness.run(a.failure(b, 1))).to.equal('unreachable');
      expect(a.transport.isConnected(b.peerId)).to.equal(false);
      expect(a.transport.traffic(b.peerId).receiveCount).to.equal(0);
    });

    it('delivers a heartbeat while a reply is still pending', async () => {
      const [a, b] = await pair();
      b.transport.handle(2, () => {
        b.transport.sendHeartbeat();
        return new Deferred<Buffer>();
      });
      const before = a.transport.traffic(b.peerId).receiveCount;
      a.transport.call(b.peerId, 2, emptyBytes, 5000).listen(fail, () => undefined);
      while (a.transport.traffic(b.peerId).receiveCount === before) {
        await harness.run(sleepFor(a.machine.system.timers, 1));
      }
    });

    it('postpones the timeout of a call to a peer that has announced long work', async () => {
      const [a, b] = await pair();
      const { clock, timers } = a.machine.system;
      b.transport.handle(2, () =>
        sleepFor(b.machine.system.timers, 60).then(() => Buffer.from('late')),
      );
      b.transport.announceBusy(20_000);
      while (!a.transport.busy.isBusy(b.peerId, clock.monotonicMs()))
        await harness.run(sleepFor(timers, 1));
      const reply = a.transport.call(b.peerId, 2, emptyBytes, 1).then(String);
      expect(await harness.run(reply)).to.equal('late');
    });

    it('fails all in-flight requests in order when the peer stops', async () => {
      const [a, b] = await pair();
      const handled = new Deferred<void>();
      const outcomes: string[] = [];
      b.transport.handle(2, () => new Deferred<Buffer>());
      b.transport.handle(3, () => {
        handled.resolve();
        return new Deferred<Buffer>();
      });
      for (const kind of [2, 2, 2, 3]) {
        const call = a.transport.call(b.peerId, kind, Buffer.alloc(0), 10_000);
        const index = outcomes.length;
        outcomes.push('under way');
        call.listen(
          () => undefined,
          (error) => {
            expect(a.transport.isConnected(b.peerId)).to.equal(false);
            expect(outcomes.slice(0, index)).to.not.include('under way');
            outcomes[index] = error instanceof PeerError ? error.code : String(error);
          },
        );
      }
      await harness.run(handled);
      const gone = a.disconnected(b);
      await harness.run(b.transport.stop());
      await harness.run(gone);
      expect(outcomes).to.deep.equal(['lost', 'lost', 'lost', 'lost']);
    });

    it('reports a peer disconnect only after all of its messages have been delivered', async () => {
      const [a, b] = await pair();
      const received: string[] = [];
      b.transport.handle(2, ({ body }) => {
        received.push(`${body.length}`);
        return new Deferred<Buffer>();
      });
      const hasHungUp = b.transport.inboundClosed(a.peerId);
      hasHungUp.listen(() => received.push('hung up'), fail);
      for (const length of [1, 100_000]) {
        a.transport.call(b.peerId, 2, Buffer.alloc(length), 5000).listen(fail, () => undefined);
      }
      await harness.run(a.request(b, 'sent'));
      await harness.run(a.transport.stop());
      await harness.run(hasHungUp);
      expect(received).to.deep.equal(['1', '100000', 'hung up']);
      await harness.run(b.transport.inboundClosed(a.peerId));
    });

    it('fails in-flight requests when the local transport stops', async () => {
      const [a, b] = await pair();
      b.transport.handle(2, () => new Deferred<Buffer>());
      const call = a.failure(b, 2);
      await harness.run(a.transport.stop());
      expect(await harness.run(call)).to.equal('lost');
      expect(await harness.run(a.failure(b, 1))).to.equal('unreachable');
    });

    it('keeps reconnecting and detects a different node at the same address', async () => {
      const [a, b] = await pair();
      for (let restart = 0; restart < 3; restart += 1) {
        const last = nodes.at(-1) ?? b;
        await harness.run(last.transport.stop());
        await harness.run(a.disconnected(last));
        const next = await start(1, { port: b.transport.port });
        await harness.run(a.connected(next));
        expect(a.transport.isConnected(last.peerId)).to.equal(false);
        expect(await harness.run(a.request(next, 'hello'))).to.equal('hello');
      }
    });

    it('disconnects from a removed address and retries an address that is not listening yet', async () => {
      const [a, b] = await pair();
      const { address } = b;
      a.transport.stopDialling(address);
      expect(a.transport.isConnected(b.peerId)).to.equal(false);
      await harness.run(b.transport.stop());
      a.transport.dial(address);
      await harness.run(a.log.line(/connection to a peer failed/));
      const later = await start(1, { port: address.port });
      await harness.run(a.connected(later));
    });

    it('counts a reply as evidence that the peer is alive', async () => {
      const [a, b] = await pair();
      const before = a.transport.traffic(b.peerId).receiveCount;
      await harness.run(a.request(b, 'x'));
      expect(a.transport.traffic(b.peerId).receiveCount).to.be.above(before);
    });

    it('uses an independent link for each direction', async () => {
      const [a, b] = await pair();
      b.transport.dial(a.address);
      await harness.run(b.connected(a));
      const both = Promise.all([a.request(b, 'to b'), b.request(a, 'to a')]);
      expect(await harness.run(both)).to.deep.equal(['to b', 'to a']);
      a.transport.stopDialling(b.address);
      expect(await harness.run(b.request(a, 'still'))).to.equal('still');
    });

    it('detects its own address and stops dialling it', async () => {
      const a = await start(0);
      const noticed = new Deferred<PeerAddress>();
      a.transport.onOwnAddress((address) => noticed.resolve(address));
      a.transport.dial(a.address);
      expect(await harness.run(noticed)).to.deep.equal(a.address);
      expect(a.transport.isConnected(a.peerId)).to.equal(false);
      expect(a.log.warnings).to.deep.equal([]);
    });

    it('limits the number of in-flight requests on both the sender and the receiver', async () => {
      const [a, b] = await pair();
      b.transport.handle(2, () => new Deferred<Buffer>());
      const calls: Promise<string>[] = [];
      for (let count = 0; count < 20_001; count += 1) calls.push(a.failure(b, 2, 1500));
      expect(await harness.run(calls.pop())).to.equal('overloaded');
      expect(new Set(await harness.run(Promise.all(calls)))).to.deep.equal(new Set(['timeout']));
      expect(await harness.run(a.failure(b, 1))).to.match(/^BUSY /);
    });

    it('rejects a request with a stale time token before running its handler', async () => {
      const machine = harness.machine(1);
      const { clock } = machine.system;
      const ahead = { ...clock, monotonicMs: () => clock.monotonicMs() + 200_000 };
      const b = node(1, {}, { ...machine.system, clock: ahead });
      const ages: number[] = [];
      b.transport.handle(2, ({ ageMs }) => {
        ages.push(ageMs);
        return Buffer.from('handled');
      });
      await harness.run(b.transport.start(b.id));
      const peer = new FakePeer(harness.machine(0), b);
      const nowMs = Math.floor(ahead.monotonicMs());
      expect(await harness.run(peer.request(2, 0))).to.equal('ERR stale request');
      expect(await harness.run(peer.request(2, nowMs - 30_000))).to.equal('handled');
      expect(await harness.run(peer.request(2, nowMs + 30_000))).to.equal('handled');
      expect(ages[0]).to.be.within(30_000, 50_000);
      expect(ages[1]).to.equal(0);
      await harness.run(peer.end());
    });

    it('closes the link when an authenticated peer violates the protocol', async () => {
      const [a, b] = await pair();
      const tooLong = Buffer.alloc(15);
      tooLong.writeUInt32BE(2 ** 32 - 1);
      for (const [bytes, line] of [
        [tooLong, /broke the protocol: a frame is too long/],
        [Buffer.alloc(15), /broke the protocol: a frame is too short/],
        [frameOf(201, 0, ''), /broke the protocol: frame type 201 is not a request/],
      ] as const) {
        await harness.run(new FakePeer(harness.machine(2), b).sendUntilClosed(bytes));
        expect(b.log.warnings.at(-1)).to.match(line);
      }
      expect(await harness.run(a.request(b, 'unmoved'))).to.equal('unmoved');
    });

    it('closes an outgoing link that receives a frame other than a reply', async () => {
      const a = await start(0);
      const machine = harness.machine(2);
      const listener = await listenAsFakePeer(machine, frameOf(7, 1, 'a request'));
      const logged = a.log.line(/broke the protocol: frame type 7 is not a reply/);
      const address = { host: machine.host, port: listener.port };
      a.transport.dial(address);
      await harness.run(logged);
      a.transport.stopDialling(address);
      await harness.run(listener.close());
    });

    describe('unauthenticated peers', () => {
      /**
       * Asserts that a repeated rejection is logged only once and that the existing link keeps
       * working.
       */
      async function expectRejected(a: Node, b: Node, attempt: () => Promise<void>, line: RegExp) {
        await Promise.all([attempt(), attempt()]);
        expect(b.log.warnings).to.satisfy((lines: string[]) =>
          lines.every((one) => line.test(one)),
        );
        expect([...new Set(b.log.warnings)]).to.deep.equal(b.log.warnings).and.not.be.empty;
        expect(await harness.run(a.request(b, 'unmoved'))).to.equal('unmoved');
      }

      for (const [label, options, line] of [
        ['a different secret', { secret: 'guessed' }, /the peer-secrets differ/],
        ['no secret', { secret: '' }, /the peer-secrets differ/],
        ['a different cluster-name', { clusterName: 'other' }, /the cluster-names differ.*"other"/],
      ] as const) {
        it(`rejects a node with ${label} and logs the reason once on both sides`, async () => {
          const [a, b] = await pair();
          let handled = 0;
          b.transport.handle(2, () => {
            handled += 1;
            return Buffer.alloc(0);
          });
          const attempt = async (): Promise<void> => {
            const other = await start(2, options);
            const logged = other.log.line(/peer-secrets differ|cluster-names differ/);
            other.transport.dial(b.address);
            await harness.run(logged);
            expect(await harness.run(other.failure(b, 2))).to.equal('unreachable');
            await harness.run(other.transport.stop());
          };
          await expectRejected(a, b, attempt, line);
          expect(handled).to.equal(0);
        });
      }

      it('rejects an outgoing connection to a node with a different secret', async () => {
        const [a] = await pair();
        const other = await start(2, { secret: 'guessed' });
        const logged = a.log.line(/secrets differ/);
        a.transport.dial(other.address);
        await harness.run(logged);
        expect(a.transport.isConnected(other.peerId)).to.equal(false);
        expect(other.log.warnings.length).to.be.at.most(1);
      });

      const hello = Buffer.concat([
        Buffer.from([...Buffer.from('RDYN'), handshakeVersion]),
        Buffer.alloc(36, 7),
        Buffer.from('\x04ring', 'latin1'),
      ]);
      const request = frameOf(2, 0, 'do it');
      const wrongProof = Buffer.alloc(33);
      for (const [label, payload, line] of [
        ['noise', [Buffer.alloc(3000, 0x9c)], /does not speak the peer protocol/],
        ['a Redis command', [Buffer.from('*1\r\n$4\r\nPING\r\n')], /does not speak/],
        [
          'an unsupported protocol version',
          [Buffer.from('RDYN\x09hello')],
          /versions .* differ .*"9"/,
        ],
        ['a frame instead of a handshake', [request], /does not speak/],
        ['a frame directly after the hello', [hello, request], /does not speak|did not finish/],
        ['a hello and nothing else', [hello], /did not finish the handshake/],
      ] as const) {
        it(`closes a peer connection that sends ${label}`, async () => {
          const [a, b] = await pair();
          let handled = 0;
          b.transport.handle(2, () => {
            handled += 1;
            return Buffer.alloc(0);
          });
          const attempt = async (): Promise<void> => {
            const received = await harness.run(
              exchangeRawBytes(harness.machine(2), b.address, payload),
            );
            expect(received.includes('ring')).to.equal(false);
          };
          await expectRejected(a, b, attempt, line);
          expect(handled).to.equal(0);
        });
      }

      it('closes a connection with an invalid proof and ignores any frame after it', async () => {
        const [a, b] = await pair();
        let handled = 0;
        b.transport.handle(2, () => {
          handled += 1;
          return Buffer.alloc(0);
        });
        for (const trailing of [Buffer.alloc(0), request]) {
          const done = new Deferred<void>();
          let asked = false;
          const socket = harness.machine(2).sockets.connect(b.address, {
            onOpen: () => socket.write([hello]),
            onBytes: () => {
              if (!asked) socket.write([Buffer.concat([wrongProof, trailing])]);
              asked = true;
            },
            onClose: () => done.resolve(),
          });
          await harness.run(done);
        }
        expect(handled).to.equal(0);
        expect(b.log.warnings).to.have.length(2);
        expect(b.log.warnings[0]).to.match(/secrets differ/);
        expect(await harness.run(a.request(b, 'unmoved'))).to.equal('unmoved');
      });
    });
  });
}
