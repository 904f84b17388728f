/** Fuzzes all data commands on a seven-node ring, where most keys have no common owner. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { splitInline } from '../../lib/redis/resp/inline.ts';
import {
  createKeysScript,
  randomCommandsFromSyntax,
  readAllKeysScript,
} from '../wire/syntax-fuzzer.ts';
import type { SimConnection } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';

const nodes = 7;
const numRuns = 40;

/** Multi-key commands that the grammar does not generate. */
const extraCommands = [
  ...['LCS s n', 'SORT u BY s* GET n*', 'SORT u STORE x', 'PFCOUNT p x y', 'PFMERGE y p x'],
  ...['BLPOP x y l 0.01', 'BZPOPMIN x y z 0.01', 'BLMOVE l x LEFT LEFT 0.01'],
  ...['BLMPOP 0.01 3 x y l LEFT', 'BZMPOP 0.01 3 x y z MIN', 'XREAD BLOCK 10 STREAMS x t $ 0'],
];
const dialogue = fc
  .tuple(randomCommandsFromSyntax, fc.subarray(extraCommands))
  .map(([some, more]) => [...some, ...more]);

const linesOf = (text: string): readonly string[] => text.trim().split(/\n\s*/);

/**
 * Sends a command and normalizes errors, because which of two errors is detected first depends on
 * where the command runs.
 */
async function send(ring: SimRing, connection: SimConnection, line: string): Promise<unknown> {
  const words = splitInline(Buffer.from(line.replace(/^@/, ''))) ?? [];
  return normalize(line, await ring.time.run(connection.send(...words)));
}

function normalize(line: string, reply: unknown): unknown {
  if (line !== 'EXEC' && /^-(ERR|WRONGTYPE|NOGROUP) /.test(`${[reply]}`)) return 'an error';
  return line.startsWith('@') && Array.isArray(reply) ? reply.toSorted() : reply;
}

/** Runs the commands in a transaction whose keys have no common owner, and then reads all keys. */
async function runInMulti(
  ring: SimRing,
  node: number,
  lines: readonly string[],
): Promise<unknown[]> {
  const connection = await connectAndPopulate(ring, node);
  // A command with the wrong number of arguments would abort the transaction.
  const queue = ['EXISTS 1 2 3 4 5 6'];
  for (const line of lines) {
    await send(ring, connection, 'MULTI');
    if ((await send(ring, connection, line)) === '+QUEUED') queue.push(line);
    await send(ring, connection, 'DISCARD');
  }
  for (const line of ['MULTI', ...queue]) await send(ring, connection, line);
  const replies = (await send(ring, connection, 'EXEC')) as unknown[];
  const results = queue.map((line, at) => [line, normalize(line, replies[at])]);
  for (const line of linesOf(readAllKeysScript))
    results.push([line, await send(ring, connection, line)]);
  return results;
}

async function connectAndPopulate(ring: SimRing, node: number): Promise<SimConnection> {
  const connection = ring.connect(node);
  for (const line of ['FLUSHALL', ...linesOf(createKeysScript)]) await send(ring, connection, line);
  return connection;
}

describe('grammar-generated commands on a seven-node ring', () => {
  const node = fc.nat(nodes - 1);

  it('produce the same replies and data as on a single node', async () => {
    const ring = await new SimRing(64, { nodes }).bootstrap();
    const single = await new SimRing(65, { nodes: 1 }).bootstrap();
    const property = async (lines: readonly string[], at: number): Promise<void> => {
      const [client, other] = [
        await connectAndPopulate(ring, at),
        await connectAndPopulate(single, 0),
      ];
      for (const line of [...lines, ...linesOf(readAllKeysScript)]) {
        const reply = await send(ring, client, line);
        expect(reply, line).to.deep.equal(await send(single, other, line));
      }
    };
    await fc.assert(fc.property(dialogue, node, property), { numRuns });
  });

  for (const strict of ['no', 'yes']) {
    it(`produce the same results inside MULTI with quorum-strict ${strict}`, async () => {
      const ring = await new SimRing(64, {
        nodes,
        directives: { 'quorum-strict': strict },
      }).bootstrap();
      const single = await new SimRing(65, { nodes: 1 }).bootstrap();
      const property = async (lines: readonly string[], at: number): Promise<void> => {
        expect(await runInMulti(ring, at, lines)).to.deep.equal(await runInMulti(single, 0, lines));
      };
      await fc.assert(fc.property(dialogue, node, property), { numRuns: numRuns / 2 });
    });
  }

  for (const downCount of [0, 2, 4]) {
    it(`crash no node while ${downCount} are down, with or without context tracking`, async () => {
      const ring = await new SimRing(66 + downCount, { nodes }).bootstrap();
      await connectAndPopulate(ring, 0);
      const left = nodes - downCount;
      for (const gone of ring.present.slice(left)) await ring.time.run(ring.stop(gone));
      const property = async (lines: readonly string[], at: number, tracks: boolean) => {
        const client = ring.connect(at % left);
        if (tracks) await send(ring, client, 'DYN.CONTEXT TRACK ON');
        for (const line of lines)
          expect(await send(ring, client, line), line).not.to.equal(undefined);
      };
      await fc.assert(fc.property(dialogue, node, fc.boolean(), property), { numRuns });
    });
  }
});
