/** The kinds of simulation that a campaign can be limited to, and how each one runs a seed. */
import { simulateAmnesia } from './amnesia.ts';
import { simulateBootstrap } from './bootstrap.ts';
import { simulateCarts } from './carts.ts';
import { simulateDatabases } from './databases.ts';
import { simulateLinear } from './linear.ts';
import { linearPlanOf, type Trouble, troubleOf, troubles } from './linear-plan.ts';
import { simulateOverwrites } from './overwrites.ts';
import { planOf } from './plan.ts';
import { simulateQueues } from './queues.ts';
import { changesRing } from './ring-changes.ts';
import { simulateSessions } from './sessions.ts';
import { type Outcome, simulate } from './simulate.ts';
import { type SizeName, sizeOf, sizes } from './sizes.ts';
import { simulateTransfers } from './transfers.ts';

type LinearKind = 'linear' | `linear-${Trouble}`;
/** Workloads that generate their own scenario from any seed. */
const errands = {
  amnesia: simulateAmnesia,
  bootstrap: simulateBootstrap,
  carts: simulateCarts,
  databases: simulateDatabases,
  overwrites: simulateOverwrites,
  queues: simulateQueues,
  sessions: simulateSessions,
  transfers: simulateTransfers,
} as const;
type ErrandKind = keyof typeof errands;
export type PlanKind = SizeName | 'changing' | ErrandKind | LinearKind;

const linearKinds: readonly LinearKind[] = [
  'linear',
  ...troubles.map((trouble) => `linear-${trouble}` as const),
];
export const planKinds: readonly PlanKind[] = [
  ...(Object.keys(sizes) as SizeName[]),
  'changing',
  ...(Object.keys(errands) as ErrandKind[]),
  ...linearKinds,
];

export function isLinear(kind: PlanKind | undefined): boolean {
  return linearKinds.some((one) => one === kind);
}

export function isOfKind(seed: number, kind: PlanKind): boolean {
  if (kind === 'linear' || isErrand(kind)) return true;
  if (isLinear(kind)) return kind === `linear-${troubleOf(seed)}`;
  if (kind !== 'changing') return sizeOf(seed) === kind;
  return sizeOf(seed) !== 'small' && changesRing(planOf(seed));
}

export function simulateSeed(seed: number, kind: PlanKind | undefined): Promise<Outcome> {
  if (isErrand(kind)) return errands[kind](seed);
  return isLinear(kind) ? simulateLinear(linearPlanOf(seed)) : simulate(planOf(seed));
}

function isErrand(kind: PlanKind | undefined): kind is ErrandKind {
  return kind !== undefined && kind in errands;
}
