import { expect } from 'chai';
import * as fc from 'fast-check';
import { Throttle } from '../../../lib/replication/pipeline/admit/throttle.ts';
import { SimRing } from '../../sim/sim-ring.ts';

const writes = [
  'SET s 1',
  'INCR s',
  'APPEND s 0',
  'HSET h f v',
  'LPUSH l v',
  'ZADD z 1 m',
  'XADD x * f v',
  "EVAL return{redis.call('incr',KEYS[1])} 1 s",
];
const reads = [
  'GET s',
  'HGET h f',
  'LRANGE l 0 -1',
  "EVAL_RO return{redis.call('get',KEYS[1])} 1 s",
];

for (const nodes of [1, 3]) {
  describe(`commands in the write pipeline of ${nodes === 1 ? 'a single node' : 'a ring'}`, () => {
    let ring: SimRing;

    before(async () => {
      ring = await new SimRing(1, { nodes }).bootstrap();
      await ring.time.advance(5000);
    });

    function pipelined(node: number, lines: readonly string[]): Promise<unknown[]> {
      const connection = ring.connect(node);
      return ring.time.run(Promise.all(lines.map((line) => connection.send(...line.split(' ')))));
    }

    async function countsOf(field: string): Promise<number[]> {
      const counts: number[] = [];
      for (const node of ring.present) counts.push(Number((await ring.info(node)).get(field)));
      return counts;
    }

    for (const line of [...writes, ...reads]) {
      it(`count once in INFO, on the client's node: ${line}`, async () => {
        const field = writes.includes(line) ? 'writes' : 'reads';
        for (const node of ring.present) {
          const earlier = await countsOf(field);
          await pipelined(node, [line]);
          const added = (await countsOf(field)).map((count, at) => count - (earlier[at] ?? 0));
          expect(added).to.deep.equal(ring.present.map((at) => Number(at === node)));
        }
      });
    }

    if (nodes > 1) {
      it('wait for admission exactly once, whichever node executes them', async () => {
        const { tryAcquire } = Throttle.prototype;
        let admissions = 0;
        Throttle.prototype.tryAcquire = function (this: Throttle) {
          admissions += 1;
          return tryAcquire.call(this);
        };
        try {
          for (const line of [...writes, ...reads]) {
            admissions = 0;
            for (const node of ring.present) await pipelined(node, [line]);
            expect(admissions, line).to.equal(nodes);
          }
        } finally {
          Throttle.prototype.tryAcquire = tryAcquire;
        }
      });
    }

    it('give the same replies to pipelined string edits as to sequential ones', async () => {
      const anyEdit = fc.constantFrom(
        'APPEND k 1',
        'SETRANGE k 1 23',
        'SETBIT k 7 1',
        'BITFIELD k INCRBY u4 4 1',
        'INCR k',
        'INCRBYFLOAT k 0.5',
        'GETSET k 77',
        'GETDEL k',
        'SETNX k 5',
        'EXPIRE k 999',
        'EXPIRE k -1',
        'PERSIST k',
        'SADD k m',
        'DEL k',
      );
      await fc.assert(
        fc.property(
          fc.array(anyEdit, { minLength: 10 }),
          fc.nat(nodes - 1),
          async (edits, node) => {
            const lines = [...edits, 'GET k', 'DEL k'];
            const expected: unknown[] = [];
            for (const line of lines) expected.push(...(await pipelined(node, [line])));
            expect(await pipelined(node, lines)).to.deep.equal(expected);
          },
        ),
        { numRuns: 40 },
      );
    });

    it('keep their order under DYN.CONTEXT TRACK', async () => {
      for (const node of ring.present) {
        const lines = [
          'DYN.CONTEXT TRACK ON',
          'SET t 1',
          'SET t 22',
          'APPEND t 3',
          'SET t 4',
          'DYN.GET t',
        ];
        const replies = await pipelined(node, lines);
        expect([replies[3], Object(replies[5])[1]]).to.deep.equal([3, ['4']]);
      }
    });

    it('keep their order while their keys are loaded from disk', async () => {
      await pipelined(0, ['SET a 1', 'SET b 1', 'HSET c f 1']);
      await ring.time.advance(2000);
      for (const node of ring.present) ring.crash(node, 'process');
      await ring.startAll();
      const lines = [
        'INCR a',
        'APPEND a 0',
        'INCR a',
        'GET a',
        'HINCRBY c f 1',
        'DEL c',
        'EXISTS c',
        'INCR b',
        'INCR b',
        'FLUSHDB',
        'GET b',
      ];
      expect(await pipelined(0, lines)).to.deep.equal([2, 2, 21, '21', 2, 1, 0, 2, 3, '+OK', null]);
    });
  });
}
