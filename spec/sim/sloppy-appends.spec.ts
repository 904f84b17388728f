/** Streams and lists that are written without a read quorum, in a ring of five. */

import { expect } from 'chai';
import { randomStream } from './seeded-random.ts';
import { SplitRing } from './split-ring.ts';

type Entry = readonly [id: string, fields: readonly string[]];

const idPattern = /^\d+-\d+$/;

for (const owners of [1, 0]) {
  describe(`appends on ${owners === 1 ? 'a lone owner' : 'a fallback'}`, () => {
    let ring: SplitRing;
    let key: string;
    beforeEach(async () => {
      ring = await SplitRing.start(780 + owners);
      key = await ring.newKey(owners);
    });
    const read = async (options: string): Promise<readonly string[]> => {
      const reply = await ring.majority(`XREADGROUP GROUP ${options} STREAMS ${key} >`);
      return Array.isArray(reply) ? reply[0][1].map(([id]: Entry) => id) : [];
    };

    it('reach each consumer group once across repeated partitions', async () => {
      const random = randomStream(owners, 'appends');
      await ring.majority(`XGROUP CREATE ${key} g $ MKSTREAM`, `XGROUP CREATE ${key} h $`);
      const added: unknown[] = [];
      const delivered = { g: [] as string[], h: [] as string[] };
      const work = async (): Promise<void> => {
        for (let step = 0; step < 30; step += 1) {
          const id = await ring.on(random.below(5), `XADD ${key} * n 1`);
          if (!`${id}`.startsWith('-UNAVAILABLE')) added.push(id);
          delivered.g.push(...(await read('g c COUNT 1')));
          delivered.h.push(...(await read('h c NOACK')));
          await ring.ring.time.advance(random.below(100));
        }
      };
      for (const isDropped of [true, false, true]) {
        await ring.split();
        await work();
        ring.reconnect();
        await work();
        if (!isDropped) continue;
        await ring.heal();
        await ring.untilZero('unowned_records_pending');
      }
      expect(await ring.total(`writes_sloppy_${owners ? 'owner' : 'fallback'}`)).to.be.above(20);
      for (const [group, ids] of Object.entries(delivered))
        expect([...ids, ...(await read(`${group} c`))]).to.have.members(added);
    });

    it("neither trim nor disturb the stream's last ID and counters", async () => {
      const future = '9999999999999';
      await ring.majority(`XADD ${key} 1-0 n 1`, `XSETID ${key} ${future}-0 ENTRIESADDED 10`);
      await ring.split();
      for (const node of [0, 1, 0])
        expect(await ring.on(node, `XADD ${key} MAXLEN 1 * n 1`)).to.match(idPattern);
      await ring.majority(`XADD ${key} * n 1`, `XSETID ${key} ${future}9-0`);
      await ring.heal();
      expect(await ring.majority(`XINFO STREAM ${key}`)).to.include({
        length: 5,
        'entries-added': 14,
        'last-generated-id': `${future}9-0`,
      });
    });

    it('go to the ends of a list that was built in bulk, in order', async () => {
      const items = Array.from({ length: 3000 }, (_, at) => `${at}`);
      await ring.majority(
        `RPUSH {${key}}a ${items.join(' ')}`,
        `SORT {${key}}a STORE {${key}}b`,
        `COPY {${key}}b ${key}`,
        `LINSERT ${key} BEFORE 0 head`,
        `LINSERT ${key} AFTER 2999 tail`,
      );
      for (const [one, two, three] of ['abc', 'def']) {
        await ring.split();
        for (const push of ['LPUSH', 'RPUSH'])
          await ring.minority(`${push} ${key} ${one} ${two}`, `${push} ${key} ${three}`);
        await ring.heal();
        await ring.untilZero('unowned_records_pending');
      }
      const expected = [...'fedcba', 'head', ...items, 'tail', ...'abcdef'];
      expect(await ring.majority(`LRANGE ${key} 0 -1`)).to.deep.equal(expected);
    });
  });
}

describe('XDEL and XACK on a lone owner', () => {
  it("merge with the other side's removals and deliveries", async () => {
    const ring = await SplitRing.start(782);
    const key = await ring.newKey(1);
    const add = (id: number): string => `XADD ${key} ${id} n 1`;
    const read = `XREADGROUP GROUP g c STREAMS ${key} >`;
    await ring.majority(...[1, 2, 3].map(add), `XGROUP CREATE ${key} g 0`, read);
    await ring.split();
    await ring.majority(add(4), read, `XDEL ${key} 4`);
    expect(await ring.minority(`XDEL ${key} 1`, `XDEL ${key} 2 4`)).to.equal(1);
    expect(await ring.minority(`XACK ${key} g 1 2 4`)).to.equal(2);
    await ring.heal();
    expect(await ring.majority(`XPENDING ${key} g`)).to.eql([2, '3-0', '4-0', [['c', '2']]]);
    expect(await ring.majority(read)).to.equal('*nil');
    const info = `XINFO STREAM ${key}`;
    const totals = {
      'entries-added': 4,
      'last-generated-id': '4-0',
      'max-deleted-entry-id': '4-0',
    };
    expect(await ring.majority(info)).to.include({ ...totals, length: 1 });
    expect(await ring.majority(`XDEL ${key} 3`, info)).to.include({ ...totals, length: 0 });
  });
});
