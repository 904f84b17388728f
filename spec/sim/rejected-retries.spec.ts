import { expect } from 'chai';
import { ByteWriter } from '../../lib/base/byte-writer.ts';
import { Deferred } from '../../lib/base/maybe-promise.ts';
import { failedPeerCall } from '../../lib/cluster/transport/dialler.ts';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import type { Transport } from '../../lib/cluster/transport/transport.ts';
import { outOfMemoryError } from '../../lib/commands/protocol/errors.ts';
import { writeForwardedResult } from '../../lib/replication/pipeline/requests/forward-messages.ts';
import { SimRing } from './sim-ring.ts';

describe('a node that has lost the reply to a forwarded write', () => {
  type Retry = (body: Buffer, send: (body: Buffer) => Deferred<Buffer>) => Deferred<Buffer>;

  /** Returns the replies to `write`, whose second attempt goes through `retry`, and to `read`. */
  async function run(write: string[], read: string[], retry: Retry) {
    const ring = await new SimRing(1, { nodes: 3 }).bootstrap();
    await ring.time.advance(3000);
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'k')) as string[];
    const client = Number(owners[2]?.slice(1)) - 1;
    const transport = ring.at(client).transport as Transport;
    const call = transport.call.bind(transport);
    let forwards = 0;
    transport.call = (peer, kind, body, ...rest) => {
      const send = (bytes: Buffer) => call(peer, kind, bytes, ...rest);
      if (kind !== peerKinds.forward || ++forwards > 2) return send(body);
      return forwards === 2 ? retry(body, send) : send(body).then(() => failedPeerCall('lost'));
    };
    const reply = await ring.run(client, ...write);
    return [`${reply}`.split(' ')[0], `${await ring.run(client, ...read)}`];
  }

  for (const [refusal, expected] of [
    [`ERR unknown request kind ${peerKinds.forward}`, '1'],
    ['ERR stale request', '-UNCERTAIN'],
    ['ERR this node is no longer a member of the ring; connect to another node', '-UNCERTAIN'],
  ]) {
    it(`does not refuse it if the retry gets "${refusal}"`, async () => {
      const refuse = () => failedPeerCall('refused', refusal);
      expect(await run(['INCR', 'k'], ['GET', 'k'], refuse)).to.deep.equal([expected, '1']);
      expect(await run(['RPUSH', 'k', 'a'], ['LLEN', 'k'], refuse)).to.deep.equal([expected, '1']);
    });
  }

  it('does not refuse a plain SET whose retry fails, because it left no receipt', async () => {
    const fail: Retry = () => {
      const writer = new ByteWriter(64);
      writeForwardedResult(writer, {
        index: 0,
        isError: true,
        bytes: Buffer.from(outOfMemoryError),
      });
      const reply = new Deferred<Buffer>();
      reply.resolve(writer.finish());
      return reply;
    };
    expect(await run(['SET', 'k', 'v'], ['GET', 'k'], fail)).to.deep.equal(['-UNCERTAIN', 'v']);
  });

  it('asks another owner if the next one does not know the command', async () => {
    const rename: Retry = (body, send) => {
      const text = body.toString('latin1');
      expect(text).to.include('RPUSH');
      return send(Buffer.from(text.replace('RPUSH', 'XPUSH'), 'latin1'));
    };
    expect(await run(['RPUSH', 'k', 'a'], ['LLEN', 'k'], rename)).to.deep.equal(['1', '1']);
  });
});

describe('a forwarded reply that exceeds the maximum frame size', () => {
  const fields = [...'abcdef'];
  let ring: SimRing;
  let client: number;

  beforeEach(async () => {
    ring = await new SimRing(1, { nodes: 3, maxFrameBytes: 2_000_000 }).bootstrap();
    await ring.time.advance(3000);
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'k')) as string[];
    client = Number(owners[2]?.slice(1)) - 1;
    for (const field of fields) await ring.run(client, 'HSET', 'k', field, field.repeat(400_000));
  });

  it('does not make the writes of its message look refused', async () => {
    const session = ring.session(client);
    for (const words of [['MULTI'], ['HINCRBY', 'k', 'n', '1'], ['HMGET', 'k', ...fields]])
      await ring.time.run(ring.begin(client, session, ...words));
    const [large, small] = await ring.time.run(
      Promise.all([
        ring.begin(client, session, 'EXEC'),
        ring.begin(client, ring.session(client), 'HINCRBY', 'k', 'other', '5'),
      ]),
    );
    expect(`${large}`).to.match(/^-UNCERTAIN/);
    expect(small).to.equal(5);
    expect(await ring.run(client, 'HMGET', 'k', 'n', 'other')).to.deep.equal(['1', '5']);
  });

  it('fails a read with a plain error', async () => {
    expect(await ring.run(client, 'HMGET', 'k', ...fields)).to.equal(
      '-ERR the reply exceeds the maximum frame size',
    );
  });
});
