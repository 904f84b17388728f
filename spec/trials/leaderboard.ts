/**
 * Tests a sorted set with a million members: command latency compared with a thousand-member set,
 * and the time until it is readable after a restart or after its coordinator is killed.
 */
import { type RingNode, type RingProcess, until } from '../support/ring-process.ts';
import { compareCosts, type MeasuredCommands, measureMs, randomBelow } from './costs.ts';
import { sleep } from './sleep.ts';
import { runConcurrently, type Trial, type TrialReport } from './trial.ts';
import type { TrialHarness } from './trial-harness.ts';

/** The shared hash tag gives both keys the same coordinator, so their latencies are comparable. */
const large = '{board}large';
const small = '{board}small';
const sizes = { [large]: 1_000_000, [small]: 1000 } as const;
type Board = keyof typeof sizes;

const batchSize = 1000;
const maxScoreMs = 100;
const maxReadyMs = 5000;
const maxTakeOverMs = 1000;
/** Time allowed for the other owners to preload the key. */
const readAheadMs = 20_000;

const member = (board: Board): string => `player:${randomBelow(sizes[board])}`;
const score = (): number => randomBelow(1e9);

const commands: MeasuredCommands<Board> = {
  ZADD: (client, board) => client.zadd(board, score(), member(board)),
  ZRANK: (client, board) => client.zrank(board, member(board)),
  'ZRANGE of ten': (client, board) => {
    const from = randomBelow(sizes[board] - 10);
    return client.call('ZRANGE', board, from, from + 9);
  },
};

async function fill({ client }: RingNode, board: Board): Promise<void> {
  await runConcurrently(sizes[board] / batchSize, 2, async (index) => {
    const pairs = Array.from({ length: batchSize }, (_, at) => {
      return [score(), `player:${index * batchSize + at}`];
    });
    await client.call('ZADD', board, ...pairs.flat());
  });
}

/** Returns the score and rank of a fixed member, for comparison across restarts. */
async function readScoreAndRank({ client }: RingNode): Promise<string> {
  return `${await client.zscore(large, 'player:7')} ${await client.zrank(large, 'player:7')}`;
}

async function restart(report: TrialReport, ring: RingProcess): Promise<void> {
  const node = ring.node(0);
  for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
    const before = await readScoreAndRank(node);
    await node.kill(signal);
    const startMs = await measureMs(() => ring.restart(0));
    const scoreMs = await measureMs(() => node.client.zscore(large, member(large)));
    const readyMs =
      startMs + scoreMs + (await measureMs(() => node.client.zrank(large, 'player:7')));
    report.log(`ready in ${startMs.toFixed(0)} ms when restarted after ${signal}`);
    report.check(scoreMs <= maxScoreMs, 'ZSCORE replies immediately', `${scoreMs.toFixed(0)} ms`);
    const rule = `ZRANK replies within ${maxReadyMs / 1000} s of the start`;
    report.check(readyMs <= maxReadyMs, rule, `${readyMs.toFixed(0)} ms`);
    report.check((await readScoreAndRank(node)) === before, 'the score and rank are unchanged');
  }
}

async function killCoordinator(report: TrialReport, ring: RingProcess): Promise<void> {
  await sleep(readAheadMs);
  const [name] = await ring.node(0).ownersOf(large);
  const first = ring.nodes.find((node) => node.name === name) as RingNode;
  const other = ring.nodes.find((node) => node !== first) as RingNode;
  const before = await readScoreAndRank(other);
  await first.kill();
  const isUnchanged = async (): Promise<boolean> => (await readScoreAndRank(other)) === before;
  const tookMs = await measureMs(() => until('the previous rank is returned', isUnchanged));
  const rule = `the new coordinator returns the same rank within ${maxTakeOverMs / 1000} s`;
  report.check(tookMs <= maxTakeOverMs, rule, `${tookMs.toFixed(0)} ms`);
}

const settings = [
  { nodes: 1, summary: 'one node restarts', trouble: restart },
  { nodes: 3, summary: 'its coordinator is killed', trouble: killCoordinator },
];

export const leaderboardTrials: readonly Trial[] = settings.map(({ nodes, summary, trouble }) => ({
  name: `leaderboard-${nodes}`,
  summary: `a sorted set of ${sizes[large]} members; ${summary}`,

  async run(report: TrialReport, lab: TrialHarness) {
    const ring = await lab.start({ nodes });
    const node = ring.node(0);
    await fill(node, large);
    await fill(node, small);
    await compareCosts(report, node.client, commands, [large, small]);
    await trouble(report, ring);
  },
}));
