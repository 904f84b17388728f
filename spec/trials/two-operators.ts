/**
 * Submits two different ring changes to two nodes at the same time. Each layout version is chosen
 * by consensus, so one change must win on every node and the other must be rejected.
 */
import type { RingNode, RingProcess, RingStatus } from '../support/ring-process.ts';
import { pickRandom, type Trial, type TrialReport } from './trial.ts';
import type { TrialHarness } from './trial-harness.ts';

const nodesCount = 5;
const rounds = 20;
const keysCount = 200;
const maxWeight = 4;
const inProgress = 'ERR another change is in progress';

interface WeightChange {
  readonly at: RingNode;
  readonly of: string;
  readonly weight: number;
}

export const twoOperatorsTrial: Trial = {
  name: 'two-operators',
  summary: `concurrent DYN.RING WEIGHT commands on two nodes, ${rounds} times`,

  async run(report: TrialReport, lab: TrialHarness) {
    const ring = await lab.start({ nodes: nodesCount });
    const keys = Array.from({ length: keysCount }, (_, index) => `key:${index}`);
    await Promise.all(keys.map((key) => pickRandom(ring.nodes).client.set(key, key)));
    const violations: string[] = [];
    const replyCounts = new Map<string, number>();
    for (let round = 1; round <= rounds; round += 1) {
      const before = await ring.waitUntilStable();
      const changes = pickChanges(ring, before);
      const replies = await Promise.all(changes.map(submitChange));
      for (const one of replies) replyCounts.set(one, (replyCounts.get(one) ?? 0) + 1);
      const startMs = performance.now();
      const after = await ring.waitUntilStable();
      const ms = performance.now() - startMs;
      violations.push(
        ...checkRound(before, after, changes, replies).map((text) => `round ${round}: ${text}`),
      );
      violations.push(
        ...(await disagreements(ring, keys)).map((text) => `round ${round}: ${text}`),
      );
      const shown = changes.map(
        ({ at, of, weight }, i) => `${at.name}: ${of}=${weight} ${replies[i]}`,
      );
      report.log(`round ${round}: ${shown.join(' | ')}; stable after ${ms.toFixed(0)} ms`);
    }
    report.log(
      `replies: ${[...replyCounts].map(([text, count]) => `${text} x ${count}`).join(', ')}`,
    );
    report.checkNone(
      'in each round, one change wins on every node and the other is rejected',
      violations,
    );
    const found = await Promise.all(ring.nodes.map(({ client }) => client.mget(keys)));
    const lost = found.flat().filter((value, at) => value !== keys[at % keysCount]);
    report.checkNone(`every node reads all ${keysCount} keys`, lost.map(String));
  },
};

/** Picks new weights for two different members, to be submitted to two different nodes. */
function pickChanges(ring: RingProcess, { members }: RingStatus): WeightChange[] {
  const [first, second] = [...ring.nodes].sort(() => Math.random() - 0.5);
  const [one, other] = [...members].sort(() => Math.random() - 0.5);
  if (first === undefined || second === undefined) throw new Error('two nodes are needed');
  const changed = (weight = 1): number => (weight % maxWeight) + 1;
  return [
    { at: first, of: one?.name ?? '', weight: changed(one?.weight) },
    { at: second, of: other?.name ?? '', weight: changed(other?.weight) },
  ];
}

function submitChange({ at, of, weight }: WeightChange): Promise<string> {
  return at.client
    .call('DYN.RING', 'WEIGHT', of, String(weight))
    .then(String, (error: unknown) => (error instanceof Error ? error.message : String(error)));
}

function checkRound(
  before: RingStatus,
  after: RingStatus,
  changes: readonly WeightChange[],
  replies: readonly string[],
): string[] {
  const violations: string[] = [];
  const agreed = replies.filter((reply) => reply === 'OK').length;
  const uncertain = replies.filter((reply) => reply.startsWith('UNCERTAIN')).length;
  const steps = after.version - before.version;
  if (agreed !== 1) violations.push(`${agreed} times +OK`);
  if (steps < agreed || steps > agreed + uncertain) {
    violations.push(`version ${before.version} to ${after.version}`);
  }
  for (const [at, { of, weight }] of changes.entries()) {
    const reply = replies[at] ?? '';
    const found = after.members.find(({ name }) => name === of)?.weight;
    if (reply === 'OK' && found !== weight)
      violations.push(`${of} does not have the acknowledged weight`);
    if (reply === inProgress && found === weight) violations.push(`${of} has the rejected weight`);
    if (reply !== 'OK' && reply !== inProgress) violations.push(reply);
  }
  return violations;
}

/** Describes each key for which the nodes report different owners. */
async function disagreements(ring: RingProcess, keys: readonly string[]): Promise<string[]> {
  const tables = await Promise.all(
    ring.nodes.map((node) => Promise.all(keys.map(async (key) => `${await node.ownersOf(key)}`))),
  );
  return keys.flatMap((key, at) => {
    const rows = new Set(tables.map((table) => table[at]));
    return rows.size === 1 ? [] : [`${key} belongs to ${[...rows].join(' or ')}`];
  });
}
