import { expect } from 'chai';
import { ByteReader } from '../../../lib/base/byte-reader.ts';
import { heartbeatMinItems } from '../../../lib/base/heartbeat-thresholds.ts';
import {
  maxChunkedElements,
  maxCopiedElements,
  storeElements,
} from '../../../lib/commands/collections/elements.ts';
import { defaultBulkLimits } from '../../../lib/commands/core/bulk-limits.ts';
import type { CommandContext } from '../../../lib/commands/core/command.ts';
import { setEvent } from '../../../lib/commands/notifications/notifier.ts';
import { encodeDump } from '../../../lib/redis/rdb/dump.ts';
import { PairsReply, type Reply } from '../../../lib/redis/resp/reply.ts';
import { encodeReply, readReply } from '../../../lib/redis/resp/reply-codec.ts';
import { OutputPages, ReplyWriter } from '../../../lib/redis/resp/resp-writer.ts';
import { Coordination } from '../../../lib/server/node/coordination.ts';
import { SimRing } from '../../sim/sim-ring.ts';

const names = (count: number): string[] => Array.from({ length: count }, (_, at) => `m${at}`);

describe('storing a very large result', () => {
  function storeAttempt(count: number, name: string): () => unknown {
    const elements = new Array(count).fill([name, '']);
    const event = setEvent('sunionstore');
    const call = { deps: { bulkLimits: defaultBulkLimits } } as CommandContext;
    return () => storeElements(call, Buffer.from('k'), 'set', elements, event);
  }

  it('rejects a result over the element limit before writing anything', () => {
    expect(storeAttempt(maxChunkedElements + 1, '')).to.throw(
      /^ERR at most 2000000 elements can be/,
    );
    expect(storeAttempt(maxCopiedElements + 1, 'x'.repeat(3000))).to.throw(/^ERR at most 100000 /);
  });

  it('replicates a large SUNIONSTORE result so that it survives a coordinator crash', async () => {
    const ring = await new SimRing(7, { nodes: 3 }).bootstrap();
    await ring.run(
      0,
      'RESTORE',
      'many',
      0,
      encodeDump({ type: 'set', members: names(maxCopiedElements) }),
    );
    await ring.run(0, 'SADD', 'few', 'm1', 'more');
    expect(await ring.run(1, 'SUNIONSTORE', 'all', 'many', 'few')).to.equal(maxCopiedElements + 1);
    const [first = ''] = (await ring.run(0, 'DYN.RING', 'OWNERS', 'all')) as readonly string[];
    const dead = Number(first.slice(1)) - 1;
    ring.crash(dead, 'process');
    await ring.time.advance(1500);
    expect(await ring.run((dead + 1) % 3, 'SCARD', 'all')).to.equal(maxCopiedElements + 1);
  });
});

describe('removing most elements of a collection', () => {
  it('preserves the remaining elements and the TTL of the key', async () => {
    const ring = await new SimRing(9, { nodes: 3 }).bootstrap();
    const members = names(51_000).map((name, score) => [name, score] as const);
    await ring.run(0, 'RESTORE', 'top', 1e9, encodeDump({ type: 'sortedSet', members }));
    expect(await ring.run(1, 'ZREMRANGEBYRANK', 'top', 0, -3)).to.equal(50_998);
    expect(await ring.run(2, 'ZRANGE', 'top', 0, -1)).to.deep.equal(['m50998', 'm50999']);
    expect(await ring.run(2, 'TTL', 'top')).to.be.above(0);
  });

  it('does not resurrect an element removed on the other side of a network partition', async () => {
    const ring = await new SimRing(10, { nodes: 3, directives: { quorum: '3 1 1' } }).bootstrap();
    await ring.run(0, 'RPUSH', 'log', ...names(1100));
    await ring.time.advance(500);
    const links = [0, 1].flatMap((node) => [[node, 2] as const, [2, node] as const]);
    for (const [from, to] of links) ring.cut(from, to);
    await ring.time.advance(3000);
    expect(await ring.run(2, 'LREM', 'log', 1, 'm1099')).to.equal(1);
    expect(await ring.run(0, 'LTRIM', 'log', -3, -1)).to.equal('+OK');
    for (const [from, to] of links) ring.heal(from, to);
    await ring.time.advance(10_000);
    expect(await ring.run(1, 'LRANGE', 'log', 0, -1)).to.deep.equal(['m1097', 'm1098']);
  });
});

describe('heartbeats during long commands', () => {
  const { heartbeat } = Coordination.prototype;
  afterEach(() => {
    Coordination.prototype.heartbeat = heartbeat;
  });

  it('sends heartbeats only from commands that iterate over many elements', async () => {
    const ring = await new SimRing(8, { nodes: 1 }).bootstrap();
    const members = names(2 * heartbeatMinItems).map((name, score) => [name, score] as const);
    const countHeartbeats = async (...args: readonly (string | Buffer)[]): Promise<number> => {
      let heartbeats = 0;
      Coordination.prototype.heartbeat = () => heartbeats++;
      expect(String(await ring.run(0, ...args))).not.to.match(/^-/);
      return heartbeats;
    };
    const dump = encodeDump({ type: 'sortedSet', members });
    expect(await countHeartbeats('RESTORE', 'z', '0', dump)).to.be.above(heartbeatMinItems);
    for (const line of [
      ...['DUMP z', 'ZRANGE z 0 -1', 'ZUNION 1 z', 'ZUNIONSTORE u 1 z', 'ZRANGESTORE r z 0 -1'],
      ...['SORT z ALPHA STORE l', 'LRANGE l 0 -1'],
    ]) {
      expect(await countHeartbeats(...line.split(' ')), line).to.be.above(heartbeatMinItems);
    }
    expect(await countHeartbeats('ZRANGE', 'z', '0', '99')).to.equal(0);
  });

  it('sends heartbeats while a large reply is relayed between nodes and written to the client', () => {
    const items = new Array<Reply>(heartbeatMinItems).fill(1);
    for (const reply of [items, [new PairsReply(items.map((item) => [item, item]))]]) {
      let heartbeats = 0;
      const onHeartbeat = (): number => heartbeats++;
      const read = readReply(
        new ByteReader('a reply', encodeReply(reply, onHeartbeat)),
        onHeartbeat,
      );
      new ReplyWriter(new OutputPages(onHeartbeat)).write(read, 2);
      expect(heartbeats).to.equal(3 * heartbeatMinItems);
    }
  });
});
