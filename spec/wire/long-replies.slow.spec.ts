import { createHash } from 'node:crypto';
import { expect } from 'chai';
import { encodeRequest, RawClient } from '../support/raw-client.ts';
import { patient, useRing } from '../support/ring-process.ts';

type Request = readonly (string | number)[];

/** Enough for a reply to be streamed. */
const texts = Array.from({ length: 900 }, (_, at) => `${at}`.padEnd(20_000, '.'));
const end = '$7\r\nthe end\r\n';

describe('a reply that is too long to build in memory', () => {
  const ring = useRing({ nodes: 2, directives: patient });

  /** Returns a digest of the replies, without the first `skipped` lines. */
  async function digestOf(
    node: number,
    protocol: number,
    requests: readonly Request[],
    skipped: number,
  ) {
    const client = await RawClient.connect(ring().node(node).port, { undecoded: true });
    client.send(
      Buffer.concat([encodeRequest('HELLO', protocol), encodeRequest('ECHO', 'the end')]),
    );
    await client.receiveUntil(end);
    client.send(Buffer.concat([...requests, ['QUIT']].map((words) => encodeRequest(...words))));
    let bytes = await client.readUntilClosed();
    for (let left = skipped; left > 0; left -= 1) bytes = bytes.subarray(bytes.indexOf('\n') + 1);
    expect(bytes.length).to.be.above(16 * 2 ** 20);
    return createHash('md5').update(bytes).digest('hex');
  }

  const cases: readonly (readonly [add: (text: string, at: number) => Request, ...Request[]])[] = [
    [(text) => ['RPUSH', 'k', text], ['LRANGE', 'k', 1, -2]],
    [(text, at) => ['HSET', 'k', at, text], ['HGETALL', 'k']],
    [(text) => ['SADD', 'k', text], ['SMEMBERS', 'k']],
    [(text, at) => ['ZADD', 'k', at, text], ['ZREVRANGE', 'k', 1, -2, 'WITHSCORES']],
    [(text, at) => ['XADD', 'k', at + 1, 'f', text], ['XREVRANGE', 'k', 899, '-', 'COUNT', 890]],
  ];
  for (const [add, read = []] of cases) {
    it(`equals the reply of ${read[0]} in a transaction, on the coordinator and elsewhere`, async () => {
      const fill = ring().node(0).client.pipeline().del('k');
      for (const [at, text] of texts.entries()) fill.call(...(add(text, at) as [string]));
      for (const [error] of (await fill.exec()) ?? []) expect(error).to.equal(null);
      for (const [node, protocol] of [
        [0, 2],
        [1, 3],
      ] as const) {
        const built = await digestOf(node, protocol, [['MULTI'], read, ['EXEC']], 3);
        expect(await digestOf(node, protocol, [read], 0)).to.equal(built);
      }
    });
  }

  for (const node of [0, 1]) {
    it(`shows the list at one instant, in order with pipelined requests, through node ${node}`, async () => {
      const key = `list:${node}`;
      const { client: writer, port } = ring().node(node);
      await writer
        .multi()
        .del(key)
        .rpush(key, ...texts)
        .exec();
      const client = await RawClient.connect(port);
      client.socket.pause();
      const requests = [
        ['LRANGE', key, 0, -1],
        ['LSET', key, -1, 'new'],
        ['LRANGE', key, 0, -1],
        ['DEL', key],
        ['RPUSH', 'done', 1],
      ];
      client.send(Buffer.concat(requests.map((words) => encodeRequest(...words))));
      await writer.blpop('done', 0);
      expect(await writer.client('LIST')).to.not.match(/omem=\d{8}/);
      client.socket.resume();
      const expected = [texts, 'OK', texts.with(-1, 'new'), 1, 1];
      expect(JSON.stringify(await client.nextReplies(5)) === JSON.stringify(expected)).to.equal(
        true,
      );
      await client.close();
    });
  }
});
