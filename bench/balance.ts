/**
 * Measures the quality of ring layouts:
 *
 *   npm run bench:balance [-- --seed 1]
 *
 *   balance    load balance compared with the other two strategies of Dynamo 6.2 (Figure 8)
 *   movement   partitions moved while growing to 100 nodes and shrinking, versus the minimum
 *   time       CPU time to compute the initial layout, and the next one when a node joins
 *
 * The tables are also written to results/balance.md, and the chart to results/balance.svg.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { createInitialLayout, type MemberCandidate } from '../lib/model/ring/claim.ts';
import {
  type MembershipChange,
  nextLayout,
  planTransfers,
} from '../lib/model/ring/layout-changes.ts';
import { slotCount } from '../lib/model/ring/slots.ts';
import { identicalCandidates, memberId } from '../spec/model/ring/arbitraries.ts';
import { randomStream } from '../spec/sim/seeded-random.ts';
import { parseOptions } from '../spec/support/script-options.ts';
import { type Point, renderChartSvg } from './chart.ts';
import {
  type Arc,
  arcsOfLayout,
  arcsOfPartitions,
  arcsOfTokens,
  generateRequestDistribution,
  generateTokens,
  loadBalanceEfficiency,
  type Token,
} from './strategies.ts';

const { values } = parseOptions(import.meta.url, { seed: { type: 'string', default: '1' } });
const seed = Number(values.seed);
const n = 3;
const nodesCount = 30;
const keysCount = 1_000_000;
const trials = Array.from({ length: 10 }, (_, trial) => trial);
const tokenCounts = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512];
/** This many partitions need about as much metadata as one token per node. */
const partitionsPerToken = 32;
/** A token is a 32-bit position and a 16-bit node id. An owner in a layout is just the node id. */
const tokenBytes = 6;
const ownerBytes = 2;

interface Strategy {
  readonly name: string;
  readonly isDashed?: boolean;
  /** Size of the placement metadata, excluding the node list. */
  readonly bytes: (tokensPerNode: number) => number;
  /** Returns one placement per trial. */
  readonly place: (tokensPerNode: number) => readonly (readonly Arc[])[];
}

const tokensBytes = (tokensPerNode: number): number => tokenBytes * nodesCount * tokensPerNode;
const tokensOf = (tokensPerNode: number): readonly (readonly Token[])[] =>
  trials.map((trial) =>
    generateTokens(
      randomStream(seed, `${tokensPerNode} tokens, ${trial}`),
      nodesCount,
      tokensPerNode,
    ),
  );

const strategies: readonly Strategy[] = [
  {
    name: '1: random tokens',
    bytes: tokensBytes,
    place: (tokensPerNode) => tokensOf(tokensPerNode).map((tokens) => arcsOfTokens(tokens, n)),
  },
  {
    name: '2: and equal partitions',
    isDashed: true,
    bytes: tokensBytes,
    place: (tokensPerNode) =>
      tokensOf(tokensPerNode).map((tokens) => arcsOfPartitions(tokens, n, slotCount)),
  },
  {
    name: '3: Redynamo',
    bytes: (tokensPerNode) => ownerBytes * n * partitionsPerToken * tokensPerNode,
    place: (tokensPerNode) => {
      const layout = createInitialLayout(
        identicalCandidates(nodesCount),
        partitionsPerToken * tokensPerNode,
        n,
      );
      return trials.map(() => arcsOfLayout(layout));
    },
  },
];

/** Key popularity distributions. A key's request rate is proportional to rank ** -skew. */
const popularities = [
  { name: 'uniform popularity', skew: 0 },
  { name: 'zipfian popularity', skew: 0.99 },
];

interface Balance {
  readonly bytes: number;
  /** Load balancing efficiency for each popularity distribution, averaged over all trials. */
  readonly efficiencies: readonly number[];
}

/** The results are indexed by strategy, then by token count. */
function measureBalances(): readonly (readonly Balance[])[] {
  const requests = popularities.map(({ name, skew }) => {
    const popularity = Float64Array.from({ length: keysCount }, (_, at) => (at + 1) ** -skew);
    return trials.map((trial) =>
      generateRequestDistribution(randomStream(seed, `${name}, ${trial}`), popularity),
    );
  });
  return strategies.map(({ bytes, place }) =>
    tokenCounts.map((tokensPerNode) => {
      const placed = place(tokensPerNode);
      const efficiencies = requests.map((drawn) =>
        mean(
          drawn.map((before, trial) =>
            loadBalanceEfficiency(placed[trial] ?? [], nodesCount, before),
          ),
        ),
      );
      return { bytes: bytes(tokensPerNode), efficiencies };
    }),
  );
}

function mean(numbers: readonly number[]): number {
  return numbers.reduce((sum, number) => sum + number, 0) / numbers.length;
}

function chartOf(balances: readonly (readonly Balance[])[]): string {
  const panels = popularities.map(({ name }, popularity) => ({
    y: { label: name },
    series: strategies.map((strategy, index) => ({
      ...strategy,
      points: (balances[index] ?? []).map(({ bytes, efficiencies }): Point => {
        return [bytes, efficiencies[popularity] ?? Number.NaN];
      }),
    })),
  }));
  const title = `Mean node load / maximum node load (${nodesCount} nodes, N=${n})`;
  return renderChartSvg({
    title,
    x: { label: 'ownership metadata (bytes)', isLog: true },
    panels,
  });
}

function balanceRows(balances: readonly (readonly Balance[])[]): readonly (readonly string[])[] {
  return tokenCounts.map((tokensPerNode, index) => {
    const cells = balances.map((measured) =>
      measured[index]?.efficiencies.map((efficiency) => efficiency.toFixed(2)).join(' / '),
    );
    return [
      String(tokensPerNode),
      String(partitionsPerToken * tokensPerNode),
      ...cells.map(String),
    ];
  });
}

const growthScenarios = [
  { name: 'equal weights', attributesOf: () => ({ weight: 1, zone: '' }) },
  {
    name: 'weights 1 and 2, three zones',
    attributesOf: (at: number) => ({ weight: 1 + (at % 2), zone: `zone ${at % 3}` }),
  },
];
const maxNodes = 100;
const growthPartitions = 1024;

/** Counts the partition moves while nodes join one by one and then leave in the same order. */
function movementRow({ name, attributesOf }: (typeof growthScenarios)[number]): readonly string[] {
  const nodes = Array.from({ length: maxNodes }, (_, at): MemberCandidate => {
    return { id: memberId(at), ...attributesOf(at) };
  });
  const changes: readonly MembershipChange[] = [
    ...nodes.slice(1).map((candidate): MembershipChange => ({ kind: 'join', candidate })),
    ...nodes.slice(0, -1).map(({ id }): MembershipChange => ({ kind: 'leave', id })),
  ];
  let layout = createInitialLayout(nodes.slice(0, 1), growthPartitions, n);
  const plans = changes.map((change) => {
    const previous = layout;
    layout = nextLayout(previous, [change], n);
    return planTransfers(previous, layout);
  });
  const moves = plans.reduce((sum, plan) => sum + plan.moves, 0);
  const fewest = plans.reduce((sum, plan) => sum + plan.lowerBound, 0);
  const worst = Math.max(...plans.map((plan) => plan.moves - plan.lowerBound));
  return [name, String(plans.length), String(moves), String(fewest), String(worst)];
}

const timedSizes = [
  { partitions: 1024, nodes: 30 },
  { partitions: 4096, nodes: 100 },
  { partitions: 16_384, nodes: 300 },
];

function timeRow({ partitions, nodes }: (typeof timedSizes)[number]): readonly string[] {
  const candidates = identicalCandidates(nodes + 1);
  const first = (): ReturnType<typeof createInitialLayout> =>
    createInitialLayout(candidates.slice(0, nodes), partitions, n);
  const before = first();
  const joins = candidates
    .slice(nodes)
    .map((candidate): MembershipChange => ({ kind: 'join', candidate }));
  const times = [minCpuMs(first), minCpuMs(() => nextLayout(before, joins, n))];
  return [String(partitions), `${nodes} + 1`, ...times.map((ms) => ms.toFixed(0))];
}

/** Returns the lowest CPU time of five runs, since background load can only increase it. */
function minCpuMs(run: () => void): number {
  const times = Array.from({ length: 5 }, () => {
    const before = process.cpuUsage();
    run();
    const { user, system } = process.cpuUsage(before);
    return (user + system) / 1000;
  });
  return Math.min(...times);
}

function markdownTable(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const widths = head.map((name, column) =>
    Math.max(name.length, ...rows.map((row) => row[column]?.length ?? 0)),
  );
  const rule = widths.map((width) => `${'-'.repeat(width - 1)}:`);
  return [head, rule, ...rows]
    .map((row) => `| ${row.map((cell, at) => cell.padStart(widths[at] ?? 0)).join(' | ')} |`)
    .join('\n');
}

const balances = measureBalances();
const report = `# Layout balance, data movement and computation time

Written by \`npm run bench:balance\`; bench/README.md describes the method.

![balance](balance.svg)

Mean node load / maximum node load, with T tokens per node (strategies 1 and 2) or Q partitions (strategy 3).
Each cell shows ${popularities.map(({ name }) => name).join(' / ')}:

${markdownTable(['T', 'Q', ...strategies.map(({ name }) => name)], balanceRows(balances))}

Partitions moved while a ring of Q=${growthPartitions} grows from 1 to ${maxNodes} nodes and shrinks to 1:

${markdownTable(['nodes', 'steps', 'moved', 'fewest possible', 'worst excess per step'], growthScenarios.map(movementRow))}

CPU time to compute the first layout and the layout after a node joins, in ms:

${markdownTable(['Q', 'nodes', 'first', 'join'], timedSizes.map(timeRow))}
`;
console.log(report);
const results = new URL('results/', import.meta.url);
mkdirSync(results, { recursive: true });
writeFileSync(new URL('balance.md', results), report);
writeFileSync(new URL('balance.svg', results), chartOf(balances));
