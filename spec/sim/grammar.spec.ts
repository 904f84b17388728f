/** Fuzzes all data commands on a seven-node ring, where most keys have no common owner. */
import { expect } from 'chai';
import fc from 'fast-check';
import { splitInline } from '../../lib/redis/resp/inline.ts';
import { allThatIsThere, grammarDialogue, oneOfEachType } from '../wire/by-grammar.ts';
import type { SimConnection } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';

const nodes = 7;
const numRuns = 40;

/** Multi-key commands that the grammar does not generate. */
const others = [
  ...['LCS s n', 'SORT u BY s* GET n*', 'SORT u STORE x', 'PFCOUNT p x y', 'PFMERGE y p x'],
  ...['BLPOP x y l 0.01', 'BZPOPMIN x y z 0.01', 'BLMOVE l x LEFT LEFT 0.01'],
  ...['BLMPOP 0.01 3 x y l LEFT', 'BZMPOP 0.01 3 x y z MIN', 'XREAD BLOCK 10 STREAMS x t $ 0'],
];
const dialogue = fc
  .tuple(grammarDialogue, fc.subarray(others))
  .map(([some, more]) => [...some, ...more]);

const linesOf = (text: string): readonly string[] => text.trim().split(/\n\s*/);

/**
 * Sends a command and normalizes errors, because which of two errors is detected first depends on
 * where the command runs.
 */
async function ask(ring: SimRing, connection: SimConnection, line: string): Promise<unknown> {
  const words = splitInline(Buffer.from(line.replace(/^@/, ''))) ?? [];
  const answer = await ring.time.run(connection.send(...words));
  if (/^-(ERR|WRONGTYPE|NOGROUP) /.test(`${[answer]}`)) return 'an error';
  return line.startsWith('@') && Array.isArray(answer) ? answer.toSorted() : answer;
}

async function filled(ring: SimRing, node: number): Promise<SimConnection> {
  const connection = ring.connect(node);
  for (const line of ['FLUSHALL', ...linesOf(oneOfEachType)]) await ask(ring, connection, line);
  return connection;
}

describe('grammar-generated commands on a seven-node ring', () => {
  const node = fc.nat(nodes - 1);

  it('produce the same replies and data as on a single node, or fail with CROSSSLOT', async () => {
    const ring = await new SimRing(64, { nodes }).found();
    const single = await new SimRing(65, { nodes: 1 }).found();
    const holds = async (lines: readonly string[], at: number): Promise<void> => {
      const [client, other] = [await filled(ring, at), await filled(single, 0)];
      for (const line of [...lines, ...linesOf(allThatIsThere)]) {
        const answer = await ask(ring, client, line);
        if (`${[answer]}`.startsWith('-CROSSSLOT')) continue;
        expect(answer, line).to.deep.equal(await ask(single, other, line));
      }
    };
    await fc.assert(fc.asyncProperty(dialogue, node, holds), { numRuns });
  });

  for (const goneCount of [0, 2, 4]) {
    it(`crash no node while ${goneCount} are down, with or without context tracking`, async () => {
      const ring = await new SimRing(66 + goneCount, { nodes }).found();
      await filled(ring, 0);
      const left = nodes - goneCount;
      for (const gone of ring.present.slice(left)) await ring.time.run(ring.stop(gone));
      const holds = async (lines: readonly string[], at: number, tracks: boolean) => {
        const client = ring.connect(at % left);
        if (tracks) await ask(ring, client, 'DYN.CONTEXT TRACK ON');
        for (const line of lines)
          expect(await ask(ring, client, line), line).not.to.equal(undefined);
      };
      await fc.assert(fc.asyncProperty(dialogue, node, fc.boolean(), holds), { numRuns });
    });
  }
});
