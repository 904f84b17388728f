/** Tests a stream with producers and consumers on every node of a ring of real processes. */
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { patient, useRing } from '../support/ring-process.ts';

const entriesCount = 90;

describe('a stream in a ring', () => {
  const ring = useRing({ nodes: 3, directives: patient });

  it('delivers each entry to exactly one consumer of a group that spans all nodes', async () => {
    const clients = [0, 1, 2].map((at) => ring().node(at).client);
    const [first] = clients as [Redis, ...Redis[]];
    await first.xgroup('CREATE', 's', 'g', '0', 'MKSTREAM');
    const delivered: string[] = [];
    const consume = async (node: number): Promise<void> => {
      const consumer = new Redis(ring().node(node).port, '127.0.0.1');
      try {
        while (delivered.length < entriesCount) {
          const reply = (await consumer.xreadgroup(
            ...(['GROUP', 'g', `c${node}`, 'COUNT', 7, 'BLOCK', 500, 'STREAMS', 's', '>'] as const),
          )) as [string, [string, string[]][]][] | null;
          const ids = reply?.[0]?.[1].map(([id]) => id) ?? [];
          delivered.push(...ids);
          if (ids.length > 0) expect(await consumer.xack('s', 'g', ...ids)).to.equal(ids.length);
        }
      } finally {
        consumer.disconnect();
      }
    };
    const consuming = Promise.all([consume(0), consume(1), consume(2)]);
    const added = await Promise.all(
      Array.from({ length: entriesCount }, (_, at) => clients[at % 3]?.xadd('s', '*', 'n', at)),
    );
    await consuming;
    expect(delivered.toSorted()).to.deep.equal(added.toSorted());
    for (const client of clients) {
      expect(await client.xlen('s')).to.equal(entriesCount);
      expect((await client.xpending('s', 'g'))[0]).to.equal(0);
    }
  });
});
