/**
 * Models the load distribution of the three partitioning strategies in the Dynamo paper (6.2):
 *
 *   1  T random tokens per node; a range belongs to the nodes of the tokens that follow it
 *   2  the same tokens, but equal-sized partitions, assigned to the tokens after their end
 *   3  equal-sized partitions with an explicit ownership table (a layout)
 *
 * Each key has one of 2^20 ring positions. Every owner of a key serves every request for it.
 */
import type { Layout } from '../lib/model/ring/layout.ts';
import type { SeededRandom } from '../spec/sim/seeded-random.ts';

export const positionsCount = 2 ** 20;

export interface Token {
  readonly position: number;
  readonly node: number;
}

/** A range of ring positions, from the end of the previous arc up to `end`. */
export interface Arc {
  readonly end: number;
  readonly owners: readonly number[];
}

/** Generates random tokens for every node, sorted by position. */
export function generateTokens(
  random: SeededRandom,
  nodesCount: number,
  tokensPerNode: number,
): readonly Token[] {
  return Array.from({ length: nodesCount * tokensPerNode }, (_, index) => {
    return { position: random.below(positionsCount), node: index % nodesCount };
  }).sort((a, b) => a.position - b.position);
}

export function arcsOfTokens(tokens: readonly Token[], n: number): readonly Arc[] {
  const arcs = tokens.map(({ position }, index) => {
    return { end: position, owners: ownersFrom(tokens, index, n) };
  });
  return [...arcs, { end: positionsCount, owners: ownersFrom(tokens, 0, n) }];
}

export function arcsOfPartitions(
  tokens: readonly Token[],
  n: number,
  partitions: number,
): readonly Arc[] {
  let next = 0;
  return Array.from({ length: partitions }, (_, partition) => {
    const end = ((partition + 1) * positionsCount) / partitions;
    while ((tokens[next]?.position ?? end) < end) next += 1;
    return { end, owners: ownersFrom(tokens, next, n) };
  });
}

export function arcsOfLayout({ owners, partitions, n }: Layout): readonly Arc[] {
  return Array.from({ length: partitions }, (_, partition) => {
    const end = ((partition + 1) * positionsCount) / partitions;
    return { end, owners: [...owners.subarray(partition * n, (partition + 1) * n)] };
  });
}

/** Returns the next N distinct nodes, walking clockwise from the token at `start`. */
function ownersFrom(tokens: readonly Token[], start: number, n: number): readonly number[] {
  const owners = new Set<number>();
  for (let at = start; owners.size < n; at += 1) {
    const token = tokens[at % tokens.length];
    if (token !== undefined) owners.add(token.node);
  }
  return [...owners];
}

/**
 * Places keys with the given request counts at random positions. Returns prefix sums: the total
 * requests for all keys before each position.
 */
export function generateRequestDistribution(
  random: SeededRandom,
  popularity: Float64Array,
): Float64Array {
  const before = new Float64Array(positionsCount + 1);
  for (const requests of popularity) {
    const after = random.below(positionsCount) + 1;
    before[after] = (before[after] ?? 0) + requests;
  }
  for (let at = 1; at <= positionsCount; at += 1) {
    before[at] = (before[at] ?? 0) + (before[at - 1] ?? 0);
  }
  return before;
}

/**
 * Returns the load balancing efficiency: the mean load per node divided by the load of the busiest
 * node.
 */
export function loadBalanceEfficiency(
  arcs: readonly Arc[],
  nodesCount: number,
  requestsBefore: Float64Array,
): number {
  const served = new Array<number>(nodesCount).fill(0);
  let start = 0;
  for (const { end, owners } of arcs) {
    const requests = (requestsBefore[end] ?? 0) - (requestsBefore[start] ?? 0);
    for (const owner of owners) served[owner] = (served[owner] ?? 0) + requests;
    start = end;
  }
  const all = served.reduce((total, requests) => total + requests, 0);
  return all / nodesCount / Math.max(...served);
}
