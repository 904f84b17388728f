/**
 * What a seed stands for when the question is whether a ring is as good as one Redis: a ring of
 * three, a few clients that meet on two keys, and one kind of trouble, none of which may show.
 */
import { type MixName, mixNames, type Request, RequestMix } from '../linearizability/mix.ts';
import { type SeededRandom, stream } from './seeded-random.ts';

export const troubles = ['healthy', 'crowd', 'pauses', 'restarts', 'clocks', 'distances'] as const;
export type Trouble = (typeof troubles)[number];

export interface Step {
  readonly client: number;
  /** Since the last answer. */
  readonly thinkMs: number;
  readonly request: Request;
}

export interface LinearAction {
  readonly atMs: number;
  readonly forMs: number;
  readonly kind: 'pause' | 'restart' | 'distance';
  readonly node: number;
}

export interface LinearPlan {
  readonly seed: number;
  readonly trouble: Trouble;
  readonly mix: MixName;
  readonly appendfsync: 'always' | 'everysec';
  readonly offsetsMs: readonly number[];
  /** The node of each client. */
  readonly clients: readonly number[];
  readonly operations: readonly Step[];
  readonly actions: readonly LinearAction[];
}

const nodes = 3;
/** Clocks are so far from the world's, at most. */
const offsetMsMax = 200;
/** A node that is silent for 800 ms is called down. */
const pauseMsMax = 600;
/** One that is silent for so long may be a suspect. */
const suspectMs = 400;
/** In ms, of one node from the others: it leaves its keys to them, and takes them back. */
export const farMs = 60;
const thinkMsMax = [0, 1, 5, 30] as const;
/**
 * Pauses between the requests of a client while nodes pause and restart. A client without any soon
 * waits for the node that is away; slower ones send requests when another node may have taken over.
 */
const pacesMs = [8, 30, 120] as const;
/** More than a node takes at once, on keys with several first owners. */
const crowd = { clients: 120, requests: 6, groups: 12 } as const;

export function troubleOf(seed: number): Trouble {
  return stream(seed, 'trouble').pick(troubles);
}

export function linearPlanOf(seed: number): LinearPlan {
  const random = stream(seed, 'linear plan');
  const trouble = troubleOf(seed);
  const isCrowd = trouble === 'crowd';
  const mix = isCrowd ? 'tallies' : random.pick(mixNames);
  const count = isCrowd ? crowd.clients : random.between(nodes, 2 * nodes);
  const clients = Array.from({ length: count }, (_, at) => (at < nodes ? at : random.below(nodes)));
  const groups = Array.from({ length: isCrowd ? crowd.groups : 1 }, (_, at) => {
    return new RequestMix(random, mix, `${String.fromCharCode(97 + at)}${seed}`);
  });
  const actions = drawActions(random, trouble);
  return {
    ...{ seed, trouble, mix, clients, actions },
    appendfsync: random.chance(0.5) ? 'always' : 'everysec',
    offsetsMs: Array.from({ length: nodes }, () =>
      trouble === 'clocks' ? random.between(-offsetMsMax, offsetMsMax) : 0,
    ),
    operations: drawSteps(random, clients, groups, actions),
  };
}

function drawSteps(
  random: SeededRandom,
  clients: readonly number[],
  groups: readonly RequestMix[],
  actions: readonly LinearAction[],
): readonly Step[] {
  const endMs = Math.max(0, ...actions.map(({ atMs, forMs }) => atMs + forMs)) + 300;
  let count = random.between(5, 40);
  let meanMs = random.pick(thinkMsMax) / 2;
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

function drawActions(random: SeededRandom, trouble: Trouble): readonly LinearAction[] {
  if (trouble === 'distances') {
    const forMs = random.between(1000, 2500);
    return [{ atMs: 100, forMs, kind: 'distance', node: random.below(nodes) }];
  }
  if (trouble !== 'pauses' && trouble !== 'restarts') return [];
  return Array.from({ length: random.between(1, 2) }).flatMap((_, at) => {
    const node = random.below(nodes);
    const atMs = 100 + at * 1500 + random.below(200);
    const pause = { atMs, forMs: random.between(50, pauseMsMax), kind: 'pause', node } as const;
    if (trouble === 'pauses') return [{ ...pause, forMs: random.between(suspectMs, pauseMsMax) }];
    const restart = { atMs, forMs: random.between(0, 700), kind: 'restart', node } as const;
    // The machine of another node is busy with the start.
    const other = (node + random.between(1, nodes - 1)) % nodes;
    const beside = { ...pause, atMs: atMs + restart.forMs + random.below(100), node: other };
    return random.chance(0.5) ? [restart, beside] : [restart];
  });
}
