/** Strings in segments under concurrency (rule: string generations). */

import { expect } from 'chai';
import type { CommandArg } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';
import { SplitRing } from './split-ring.ts';

const size = 70_000;
const filled = (letter: string, length = size): string => letter.repeat(length);
/** Shortens a reply such as 'aaab' to 'a3 b1'. */
const runsOf = (reply: unknown): unknown =>
  typeof reply === 'string'
    ? reply
        .match(/(.)\1*/gs)
        ?.map((run) => `${run[0] === '\0' ? '_' : run[0]}${run.length}`)
        .join(' ')
    : reply;

describe('a string in segments', () => {
  describe('that both sides of a partition write', () => {
    let ring: SimRing;
    let sides: SplitRing;

    beforeEach(async () => {
      sides = await SplitRing.start(1, { quorum: '3 1 1' });
      ring = sides.ring;
    });

    async function expectEverywhere(key: string, expected: unknown): Promise<void> {
      await sides.heal();
      await ring.time.advance(20_000);
      for (const node of ring.present) {
        expect(runsOf(await ring.run(node, 'GET', key))).to.equal(expected);
        expect(await ring.run(node, 'EXISTS', key)).to.equal(expected === null ? 0 : 1);
      }
    }

    async function splitWithString(): Promise<string> {
      const key = await sides.newKey(1);
      await sides.majority(`SET ${key} ${filled('a')}`, `APPEND ${key} a`);
      await sides.split();
      return key;
    }

    it('is one of two values that each side has set and edited', async () => {
      const key = await splitWithString();
      await sides.minority(`SET ${key} ${filled('b', 2 * size)}`, `SETRANGE ${key} 0 B`);
      await sides.majority(`SET ${key} ${filled('c')}`, `SETRANGE ${key} 5000 C`);
      await sides.minority(`SETRANGE ${key} 9000 B`);
      await expectEverywhere(key, `c5000 C1 c${size - 5001}`);
    });

    it('keeps the edits of both sides if they concern different segments', async () => {
      const key = await splitWithString();
      await sides.minority(`SETRANGE ${key} 0 B`);
      await sides.majority(`APPEND ${key} C`);
      await expectEverywhere(key, `B1 a${size} C1`);
    });

    it('stays deleted although the other side has edited it', async () => {
      const key = await splitWithString();
      await sides.majority(`DEL ${key}`);
      expect(await sides.minority(`APPEND ${key} B`)).to.equal(size + 2);
      await expectEverywhere(key, null);
      await ring.until(
        async () => (await sides.total('records')) === 0,
        600_000,
        'no rows are left',
      );
    });

    it('stays replaced although the other side has edited it', async () => {
      const key = await splitWithString();
      await sides.majority(`SET ${key} cc`);
      expect(await sides.minority(`APPEND ${key} B`)).to.equal(size + 2);
      await expectEverywhere(key, 'c2');
    });
  });

  it('loses its later edits to a SET that a fallback has accepted', async () => {
    const sides = await SplitRing.start(2);
    for (const minorityOwners of [0, 1]) {
      const key = await sides.newKey(minorityOwners);
      await sides.majority(`SET ${key} ${filled('a')}`, `APPEND ${key} a`);
      await sides.split();
      expect(await sides.minority(`SET ${key} bb`)).to.equal('+OK');
      expect(await sides.majority(`APPEND ${key} C`, `EXPIRE ${key} 9000`)).to.equal(1);
      await sides.heal();
      await sides.ring.time.advance(20_000);
      for (const node of sides.ring.present)
        expect(runsOf(await sides.ring.run(node, 'GET', key))).to.equal('b2');
    }
  });

  for (const nodes of [1, 3]) {
    describe(`on ${nodes === 1 ? 'a single node' : 'three nodes'}`, () => {
      let ring: SimRing;
      const pipeline = (...requests: CommandArg[][]): Promise<unknown[]> => {
        const connection = ring.connect(0);
        return ring.time.run(Promise.all(requests.map((words) => connection.send(...words))));
      };

      beforeEach(async () => {
        ring = await new SimRing(3, { nodes }).bootstrap();
        await pipeline(['SET', 'key', filled('a')], ['APPEND', 'key', 'a']);
      });

      it('writes in proportion to an edit or a new expiry', async () => {
        await pipeline(['SET', 'ttl', filled('a', 10 * size), 'EX', 900], ['EXPIRE', 'ttl', 901]);
        await ring.time.advance(3000);
        let bytes = 0;
        ring.at(0).disk.onBatch = (changes) => {
          for (const { row } of changes) bytes += row?.length ?? 0;
        };
        await pipeline(['APPEND', 'key', 'b'], ['SETBIT', 'key', 0, 1], ['EXPIRE', 'ttl', 902]);
        await ring.time.advance(3000);
        expect(bytes).to.be.within(4096, size / 2);
      });

      it('is read between the edits of a pipeline, even if it is not in memory', async () => {
        for (const startsWithEdit of [true, false]) {
          await ring.time.run(Promise.all(ring.present.map((node) => ring.stop(node))));
          await ring.startAll();
          const first = startsWithEdit ? [['SETRANGE', 'key', 0, 'b']] : [];
          const replies = await pipeline(
            ...first,
            ['GET', 'key'],
            ['GETRANGE', 'key', 0, 0],
            ['SETRANGE', 'key', 0, 'c'],
            ['GETRANGE', 'key', 0, 0],
            ['SETRANGE', 'key', 0, 'b'],
          );
          const reads = replies.filter((reply) => typeof reply === 'string').map(runsOf);
          expect(reads).to.deep.equal([`b1 a${size}`, 'b1', 'c1']);
        }
      });

      it('is read before the next edit while the write that split it is not committed', async () => {
        for (let at = 0; at < 20; at += 1) {
          const key = `new${at}`;
          const [, read] = await pipeline(
            ['SETRANGE', key, size, 'b'],
            ['GET', key],
            ['APPEND', key, 'c'],
          );
          expect(runsOf(read)).to.equal(`_${size} b1`);
        }
      });

      it('is part of a large MGET', async () => {
        const others = Array.from({ length: 2000 }, (_, at) => `missing${at}`);
        const [reply] = await pipeline(['MGET', ...others, 'key']);
        expect(runsOf((reply as unknown[]).at(-1))).to.equal(`a${size + 1}`);
      });

      it('becomes a sibling of a DYN.PUT whose context lacks an edit', async () => {
        const read = async () => (await ring.run(0, 'DYN.GET', 'key')) as [string, string[]];
        const [context, values] = await read();
        expect(values.map(runsOf)).to.deep.equal([`a${size + 1}`]);
        await ring.run(0, 'APPEND', 'key', 'b');
        await ring.run(0, 'DYN.PUT', 'key', context, 'cc');
        expect((await read())[1].map(runsOf)).to.deep.equal(['c2', `a${size + 1} b1`]);
      });

      it('is replaced by a DYN.PUT whose context has all edits', async () => {
        const [context] = (await ring.run(0, 'DYN.GET', 'key')) as [string];
        await ring.run(0, 'DYN.PUT', 'key', context, 'cc');
        await ring.time.advance(20_000);
        expect(((await ring.run(0, 'DYN.GET', 'key')) as unknown[])[1]).to.deep.equal(['cc']);
      });

      it('is read and edited by a connection that tracks contexts', async () => {
        const replies = await pipeline(
          ['DYN.CONTEXT', 'TRACK', 'ON'],
          ['GET', 'key'],
          ['GETRANGE', 'key', -2, -1],
          ['APPEND', 'key', 'b'],
          ['GET', 'key'],
        );
        expect(replies.slice(1).map(runsOf)).to.deep.equal([
          `a${size + 1}`,
          'a2',
          size + 2,
          `a${size + 1} b1`,
        ]);
      });
    });
  }
});
