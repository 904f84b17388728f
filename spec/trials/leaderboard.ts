/**
 * Tests a sorted set with a million members: command latency compared with a thousand-member set,
 * and the time until it is readable after a restart or after its coordinator is killed.
 */
import { type RingNode, type RingProcess, until } from '../support/ring-process.ts';
import { below, type Commands, compareCosts, msOf } from './costs.ts';
import type { Lab } from './lab.ts';
import { type Report, sleep, type Trial, times } from './trial.ts';

/** The shared hash tag gives both keys the same coordinator, so their latencies are comparable. */
const large = '{board}large';
const small = '{board}small';
const sizes = { [large]: 1_000_000, [small]: 1000 } as const;
type Board = keyof typeof sizes;

const addsTogether = 1000;
const scoreMsMax = 100;
const readyMsMax = 5000;
const takeOverMsMax = 1000;
/** Time allowed for the other owners to preload the key. */
const readAheadMs = 20_000;

const member = (board: Board): string => `player:${below(sizes[board])}`;
const score = (): number => below(1e9);

const commands: Commands<Board> = {
  ZADD: (client, board) => client.zadd(board, score(), member(board)),
  ZRANK: (client, board) => client.zrank(board, member(board)),
  'ZRANGE of ten': (client, board) => {
    const from = below(sizes[board] - 10);
    return client.call('ZRANGE', board, from, from + 9);
  },
};

async function fill({ client }: RingNode, board: Board): Promise<void> {
  await times(sizes[board] / addsTogether, 2, async (index) => {
    const pairs = Array.from({ length: addsTogether }, (_, at) => {
      return [score(), `player:${index * addsTogether + at}`];
    });
    await client.call('ZADD', board, ...pairs.flat());
  });
}

/** Returns the score and rank of a fixed member, for comparison across restarts. */
async function standingAt({ client }: RingNode): Promise<string> {
  return `${await client.zscore(large, 'player:7')} ${await client.zrank(large, 'player:7')}`;
}

async function restart(report: Report, ring: RingProcess): Promise<void> {
  const node = ring.node(0);
  for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
    const before = await standingAt(node);
    await node.kill(signal);
    const startMs = await msOf(() => ring.restart(0));
    const scoreMs = await msOf(() => node.client.zscore(large, member(large)));
    const readyMs = startMs + scoreMs + (await msOf(() => node.client.zrank(large, 'player:7')));
    report.note(`ready in ${startMs.toFixed(0)} ms when restarted after ${signal}`);
    report.check(scoreMs <= scoreMsMax, 'ZSCORE replies immediately', `${scoreMs.toFixed(0)} ms`);
    const rule = `ZRANK replies within ${readyMsMax / 1000} s of the start`;
    report.check(readyMs <= readyMsMax, rule, `${readyMs.toFixed(0)} ms`);
    report.check((await standingAt(node)) === before, 'the score and rank are unchanged');
  }
}

async function killFirstOwner(report: Report, ring: RingProcess): Promise<void> {
  await sleep(readAheadMs);
  const [name] = await ring.node(0).ownersOf(large);
  const first = ring.nodes.find((node) => node.name === name) as RingNode;
  const other = ring.nodes.find((node) => node !== first) as RingNode;
  const before = await standingAt(other);
  await first.kill();
  const isAsBefore = async (): Promise<boolean> => (await standingAt(other)) === before;
  const tookMs = await msOf(() => until('the previous rank is returned', isAsBefore));
  const rule = `the new coordinator returns the same rank within ${takeOverMsMax / 1000} s`;
  report.check(tookMs <= takeOverMsMax, rule, `${tookMs.toFixed(0)} ms`);
}

const settings = [
  { nodes: 1, summary: 'one node restarts', trouble: restart },
  { nodes: 3, summary: 'its coordinator is killed', trouble: killFirstOwner },
];

export const leaderboardTrials: readonly Trial[] = settings.map(({ nodes, summary, trouble }) => ({
  name: `leaderboard-${nodes}`,
  summary: `a sorted set of ${sizes[large]} members; ${summary}`,

  async run(report: Report, lab: Lab) {
    const ring = await lab.start({ nodes });
    const node = ring.node(0);
    await fill(node, large);
    await fill(node, small);
    await compareCosts(report, node.client, commands, [large, small]);
    await trouble(report, ring);
  },
}));
