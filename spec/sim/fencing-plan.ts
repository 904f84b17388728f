/** Linearizability plans for fenced requests, which run in strict mode unless stated. */

import { fencePlainSet, mixNames, RequestMix } from '../linearizability/mix.ts';
import type { LinearAction, LinearPlan } from './linear-plan.ts';
import type { SeededRandom } from './seeded-random.ts';
import { randomStream } from './seeded-random.ts';

/** A node that was cut off may need this long to reconnect and complete its proposals. */
const reconnectMs = 6000;
const nodeFaults = ['crash', 'pause', 'isolate', 'restart'] as const;
const linkFaults = ['link', 'one-way', 'reset'] as const;
const anyFault = [...nodeFaults, ...linkFaults, 'link', 'power', 'split', 'lossy', 'hold'] as const;

/** Several overlapping faults, and sometimes a membership change. */
export function createFencingPlan(seed: number): LinearPlan {
  const random = randomStream(seed, 'fencing plan');
  const nodes = random.pick([3, 3, 5]);
  const kinds: LinearAction['kind'][] = Array.from({ length: random.between(1, 5) }, () =>
    random.pick(anyFault),
  );
  if (random.chance(0.25)) kinds.push(nodes > 3 && random.chance(0.5) ? 'leave' : 'join');
  const actions = kinds.map((kind) => randomAction(random, kind, nodes, random.between(50, 1200)));
  const n = nodes === 5 && random.chance(0.25) ? 5 : 3;
  return { ...createStrictPlan(seed, random, nodes, actions), trouble: 'fencing', fencedN: n };
}

/** One fault, which the clients of the other nodes must not notice. */
export function createFailoverPlan(seed: number): LinearPlan {
  const random = randomStream(seed, 'failover plan');
  const nodes = random.pick([3, 3, 5]);
  const action = randomAction(
    random,
    random.pick([...nodeFaults, ...linkFaults]),
    nodes,
    random.between(600, 800),
  );
  const isNodeFault = nodeFaults.some((kind) => kind === action.kind);
  const plan = createStrictPlan(seed, random, nodes, [action]);
  return { ...plan, trouble: 'failover', fencedN: 3, mayFail: isNodeFault ? [action.node] : [] };
}

/** A node removes a key's expiry as it is cut off, and the others read the key after that time. */
export function createLateProposalPlan(seed: number): LinearPlan {
  const random = randomStream(seed, 'late proposal plan');
  const action = { kind: 'isolate', node: 0, atMs: 700, forMs: random.between(700, 1500) } as const;
  const step = (client: number, atMs: number, command: string, ...args: string[]) => ({
    client,
    atMs,
    thinkMs: 0,
    request: { commands: [[command, `k${seed}`, ...args]], isTransaction: seed % 2 === 0 },
  });
  const operations = [
    step(0, 650, 'set', 'v', 'px', '350'),
    step(0, 701, 'persist'),
    step(1, 1100, 'get'),
    step(1, 2500 + reconnectMs, 'get'),
  ];
  return {
    ...createStrictPlan(seed, random, 3, [action]),
    operations,
    trouble: 'fencing',
    // The checker alone accepts a key that returns after its expiry.
    lastReply: seed % 2 === 0 ? '[null]' : 'null',
    fencedN: 3,
  };
}

export function withDefaultSettings(plan: LinearPlan): LinearPlan {
  const operations = plan.operations.map((step) => ({
    ...step,
    request: fencePlainSet(step.request),
  }));
  return { ...plan, operations, mayGoSloppy: true };
}

function randomAction(
  random: SeededRandom,
  kind: LinearAction['kind'],
  nodes: number,
  atMs: number,
): LinearAction {
  const node = random.below(nodes);
  const other = (node + random.between(1, nodes - 1)) % nodes;
  return { kind, node, other, atMs, forMs: random.between(0, random.pick([400, 1300, 2600])) };
}

function createStrictPlan(
  seed: number,
  random: SeededRandom,
  nodes: number,
  actions: readonly LinearAction[],
) {
  const mix = random.pick(mixNames);
  const clients = Array.from({ length: nodes + random.below(2) }, (_, at) => at % nodes);
  const requests = new RequestMix(random, mix, `s${seed}`, seed % 3 === 0);
  const endMs = Math.max(...actions.map(({ atMs, forMs }) => atMs + forMs)) + 400;
  const lastMs = random.chance(0.2) ? endMs + reconnectMs : endMs;
  const edges = actions.flatMap(({ atMs, forMs }) => [atMs, atMs + forMs]);
  const operations = clients.flatMap((_, client) => {
    // Bursts put requests in flight at the moments when faults begin and end.
    const bursts = edges.flatMap((atMs) =>
      Array.from({ length: random.below(5) }, () => atMs - 6 * random.unit()),
    );
    const steady = Array.from(
      { length: endMs / random.pick([40, 150]) },
      () => endMs * random.unit(),
    );
    return [...bursts, ...steady, lastMs]
      .sort((a, b) => a - b)
      .map((atMs) => ({ client, atMs, thinkMs: 0, request: requests.next() }));
  });
  // A power loss may erase acknowledged writes unless they are synced.
  const isSynced = actions.some(({ kind }) => kind === 'power') || random.chance(0.3);
  const appendfsync = isSynced ? 'always' : 'everysec';
  return {
    seed,
    mix,
    clients,
    actions,
    operations,
    appendfsync,
    offsetsMs: new Array<number>(nodes).fill(0),
  } as const;
}
