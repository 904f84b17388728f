/**
 * Derives a linearizability test plan from a seed: a three-node ring, a few clients contending for
 * two keys, and one kind of disturbance, which must not be visible in the replies.
 */

import { type MixName, mixNames, type Request, RequestMix } from '../linearizability/mix.ts';
import { randomStream, type SeededRandom } from './seeded-random.ts';

export const linearScenarios = [
  'healthy',
  'crowd',
  'pauses',
  'restarts',
  'clocks',
  'distances',
] as const;
export type LinearScenario = (typeof linearScenarios)[number];

export interface LinearStep {
  readonly client: number;
  /** Delay after the previous reply. */
  readonly thinkMs: number;
  /** The earliest time of the request, from the start of the run. */
  readonly atMs?: number;
  readonly request: Request;
}

export interface LinearAction {
  readonly atMs: number;
  readonly forMs: number;
  readonly kind:
    | ('pause' | 'restart' | 'crash' | 'power' | 'join' | 'leave')
    | ('distance' | 'one-way' | 'link' | 'isolate' | 'split' | 'hold' | 'reset' | 'lossy');
  readonly node: number;
  /** The far end of a link. */
  readonly other?: number;
}

export interface LinearPlan {
  readonly seed: number;
  readonly trouble: LinearScenario | 'fencing' | 'failover';
  /** The number of owners in a plan for fenced requests, which is strict unless `mayGoSloppy`. */
  readonly fencedN?: number;
  /** Runs with `quorum-strict no`. `fencedN` then only sets the number of owners. */
  readonly mayGoSloppy?: boolean;
  /** If set, only the clients of these nodes may get errors. */
  readonly mayFail?: readonly number[];
  /** The reply that the last request must get, as JSON. */
  readonly lastReply?: string;
  readonly mix: MixName;
  readonly appendfsync: 'always' | 'everysec';
  readonly offsetsMs: readonly number[];
  /** The node index of each client. */
  readonly clients: readonly number[];
  readonly operations: readonly LinearStep[];
  readonly actions: readonly LinearAction[];
}

const nodes = 3;
/** Maximum offset of a node's clock from the true time. */
const maxOffsetMs = 200;
/** Stays below the 800 ms of silence after which a node is marked down. */
const maxPauseMs = 600;
/** A pause of this length can get a node marked as suspect. */
const suspectMs = 400;
/** Added network latency, high enough that a node steps down as coordinator until it is removed. */
export const highLatencyMs = 60;
const maxThinkMs = [0, 1, 5, 30] as const;
/**
 * Mean client think times while nodes pause or restart. A client without think time soon blocks on
 * the unavailable node; slower clients still send requests after another node may have taken over.
 */
const pacesMs = [8, 30, 120] as const;
/** More concurrent requests than a node admits at once, on keys with different coordinators. */
const crowd = { clients: 120, requests: 6, groups: 12 } as const;

export function linearScenarioOf(seed: number): LinearScenario {
  return randomStream(seed, 'trouble').pick(linearScenarios);
}

export function createLinearPlan(seed: number): LinearPlan {
  const random = randomStream(seed, 'linear plan');
  const trouble = linearScenarioOf(seed);
  const isCrowd = trouble === 'crowd';
  const mix = isCrowd ? 'tallies' : random.pick(mixNames);
  const count = isCrowd ? crowd.clients : random.between(nodes, 2 * nodes);
  const clients = Array.from({ length: count }, (_, at) => (at < nodes ? at : random.below(nodes)));
  const groups = Array.from({ length: isCrowd ? crowd.groups : 1 }, (_, at) => {
    return new RequestMix(random, mix, `${String.fromCharCode(97 + at)}${seed}`);
  });
  const actions = randomActions(random, trouble);
  return {
    ...{ seed, trouble, mix, clients, actions },
    appendfsync: random.chance(0.5) ? 'always' : 'everysec',
    offsetsMs: Array.from({ length: nodes }, () =>
      trouble === 'clocks' ? random.between(-maxOffsetMs, maxOffsetMs) : 0,
    ),
    operations: randomSteps(random, clients, groups, actions),
  };
}

function randomSteps(
  random: SeededRandom,
  clients: readonly number[],
  groups: readonly RequestMix[],
  actions: readonly LinearAction[],
): readonly LinearStep[] {
  const endMs = Math.max(0, ...actions.map(({ atMs, forMs }) => atMs + forMs)) + 300;
  let count = random.between(5, 40);
  let meanMs = random.pick(maxThinkMs) / 2;
  if (groups.length > 1) [count, meanMs] = [crowd.requests, 0];
  return clients.flatMap((_, client) => {
    if (actions.length > 0) {
      meanMs = random.pick(pacesMs);
      count = Math.ceil(endMs / meanMs);
    }
    return Array.from({ length: count }, () => ({
      client,
      thinkMs: Math.round(random.unit() * 2 * meanMs * 1000) / 1000,
      request: random.pick(groups).next(),
    }));
  });
}

function randomActions(random: SeededRandom, trouble: LinearScenario): readonly LinearAction[] {
  if (trouble === 'distances') {
    const forMs = random.between(1000, 2500);
    return [{ atMs: 100, forMs, kind: 'distance', node: random.below(nodes) }];
  }
  if (trouble !== 'pauses' && trouble !== 'restarts') return [];
  return Array.from({ length: random.between(1, 2) }).flatMap((_, at) => {
    const node = random.below(nodes);
    const atMs = 100 + at * 1500 + random.below(200);
    const pause = { atMs, forMs: random.between(50, maxPauseMs), kind: 'pause', node } as const;
    if (trouble === 'pauses') return [{ ...pause, forMs: random.between(suspectMs, maxPauseMs) }];
    const restart = { atMs, forMs: random.between(0, 700), kind: 'restart', node } as const;
    // Pause another node during the restart, as if the two competed for CPU.
    const other = (node + random.between(1, nodes - 1)) % nodes;
    const concurrentPause = {
      ...pause,
      atMs: atMs + restart.forMs + random.below(100),
      node: other,
    };
    return random.chance(0.5) ? [restart, concurrentPause] : [restart];
  });
}
