import { expect } from 'chai';
import * as fc from 'fast-check';
import type { Socket, SocketEvents } from '../../lib/cluster/transport/sockets.ts';
import { SimNetwork } from './sim-network.ts';
import { VirtualTime } from './virtual-time.ts';

/** Records the bytes and events that one end of a connection receives. */
class RecordingEndpoint implements SocketEvents {
  text = '';
  events: string[] = [];
  socket: Socket | undefined;

  onOpen(): void {
    this.events.push('open');
  }
  onBytes(bytes: Buffer): void {
    this.text += bytes.toString('latin1');
  }
  onClose(reason: string): void {
    this.events.push(reason);
  }
  send(text: string): void {
    this.socket?.write([Buffer.from(text, 'latin1')]);
  }
}

interface Harness {
  readonly time: VirtualTime;
  readonly network: SimNetwork;
  readonly accepted: RecordingEndpoint[];
  connect(port?: number): RecordingEndpoint;
}

/** Creates a network in which host `b` listens on port 5 and `connect` dials from host `a`. */
async function createHarness(seed = 1): Promise<Harness> {
  const time = new VirtualTime(seed, { shuffled: true });
  const network = new SimNetwork(time.timers(), time.stream('network'));
  const accepted: RecordingEndpoint[] = [];
  await network.sockets('b').listen({ host: '0.0.0.0', port: 5 }, (socket) => {
    const endpoint = new RecordingEndpoint();
    endpoint.socket = socket;
    accepted.push(endpoint);
    return endpoint;
  });
  const connect = (port = 5): RecordingEndpoint => {
    const endpoint = new RecordingEndpoint();
    endpoint.socket = network.sockets('a').connect({ host: 'b', port }, endpoint);
    return endpoint;
  };
  return { time, network, accepted, connect };
}

describe('the simulated network', () => {
  it('delivers bytes in order in both directions, followed by the close', async () => {
    await fc.assert(
      fc.property(
        fc.nat(),
        fc.array(fc.tuple(fc.boolean(), fc.string({ minLength: 1 }), fc.nat(3))),
        async (seed, words) => {
          const { time, accepted, connect } = await createHarness(seed);
          const near = connect();
          await time.advance(200);
          const [far] = accepted;
          const sent = { near: '', far: '' };
          for (const [isNear, word, pauseMs] of words) {
            (isNear ? near : far)?.send(word);
            sent[isNear ? 'near' : 'far'] += Buffer.from(word, 'latin1').toString('latin1');
            await time.advance(pauseMs / 10);
          }
          await time.advance(200);
          expect([near.text, far?.text]).to.deep.equal([sent.far, sent.near]);
          near.socket?.destroy();
          await time.advance(200);
          expect([near.events, far?.events]).to.deep.equal([
            ['open'],
            ['closed by the other side'],
          ]);
        },
      ),
      { numRuns: 50 },
    );
  });

  it('refuses connections to a port without a listener', async () => {
    const { time, connect } = await createHarness();
    const near = connect(6);
    await time.advance(200);
    expect(near.events).to.deep.equal(['connection refused']);
  });

  it('overwrites a borrowed chunk when the next one is delivered', async () => {
    const { time, accepted, connect } = await createHarness();
    const near = connect();
    await time.advance(200);
    const [far] = accepted;
    let firstChunk: Buffer = Buffer.alloc(0);
    if (far !== undefined) {
      far.onBytes = (bytes) => {
        if (firstChunk.length === 0) firstChunk = bytes;
      };
    }
    near.send('a');
    await time.advance(200);
    expect(firstChunk.toString()).to.equal('a');
    near.send('b');
    await time.advance(200);
    expect(firstChunk.toString()).to.not.equal('a');
  });

  it('silently drops bytes on a one-way cut, and all later bytes on that connection', async () => {
    const { time, network, accepted, connect } = await createHarness();
    const near = connect();
    await time.advance(200);
    const [far] = accepted;
    near.send('under way');
    network.cut('a', 'b');
    far?.send('the other way');
    await time.advance(1000);
    network.heal('a', 'b');
    near.send('behind');
    near.socket?.destroy();
    await time.advance(1000);
    expect([near.text, far?.text]).to.deep.equal(['the other way', '']);
    expect([near.events, far?.events]).to.deep.equal([['open'], []]);
    far?.send('anybody?');
    await time.advance(200);
    expect(far?.events).to.deep.equal(['connection reset']);
  });

  it('times out a connection attempt across a cut link', async () => {
    const { time, network, connect } = await createHarness();
    network.cut('b', 'a');
    const near = connect();
    await time.advance(126_000);
    expect(near.events).to.deep.equal([]);
    await time.advance(2000);
    expect(near.events).to.deep.equal(['connect timed out']);
  });

  it('keeps a connection working if it was idle during a cut', async () => {
    const { time, network, accepted, connect } = await createHarness();
    const near = connect();
    await time.advance(200);
    network.cut('a', 'b');
    await time.advance(1000);
    network.healAll();
    near.send('still here');
    await time.advance(200);
    expect(accepted[0]?.text).to.equal('still here');
  });

  it('resets both sides of a connection', async () => {
    const { time, network, accepted, connect } = await createHarness();
    const near = connect();
    await time.advance(200);
    network.reset('a', 'b');
    await time.advance(1);
    expect([near.events, accepted[0]?.events]).to.deep.equal([
      ['open', 'connection reset'],
      ['connection reset'],
    ]);
  });

  it('queues connections and bytes for a paused machine and delivers them on resume', async () => {
    const { time, network, accepted, connect } = await createHarness();
    network.pause('b');
    const near = connect();
    await time.advance(200);
    for (let count = 0; count < 10; count += 1) near.send(String(count));
    await time.advance(10_000);
    expect(near.events).to.deep.equal(['open']);
    expect(accepted).to.deep.equal([]);
    network.resume('b');
    await time.advance(0);
    expect(accepted[0]?.text).to.equal('0123456789');
  });

  it('delivers a random prefix of the bytes in flight from a crashed machine', async () => {
    const lengths = new Set<number>();
    for (let seed = 1; seed < 60; seed += 1) {
      const { time, network, accepted, connect } = await createHarness(seed);
      const near = connect();
      await time.advance(200);
      for (let count = 0; count < 5; count += 1) accepted[0]?.send(String(count));
      network.crash('b');
      await time.advance(200);
      expect('01234'.startsWith(near.text)).to.equal(true);
      expect(near.events).to.deep.equal(['open', 'connection reset']);
      expect(accepted[0]?.events).to.deep.equal([]);
      lengths.add(near.text.length);
      const again = connect();
      await time.advance(200);
      expect(again.events).to.deep.equal(['connection refused']);
    }
    expect([...lengths].sort()).to.deep.equal([0, 1, 2, 3, 4, 5]);
  });
});
