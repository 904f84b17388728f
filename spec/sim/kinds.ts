/** The kinds of simulation that a campaign can be limited to, and how each one runs a seed. */

import { simulateAmnesia } from './amnesia.ts';
import { simulateBootstrap } from './bootstrap.ts';
import { simulateCarts } from './carts.ts';
import { simulateCombinations } from './combinations.ts';
import { simulateConsensus } from './consensus.ts';
import { simulateCounters } from './counters.ts';
import { simulateCrossGroup } from './cross-group.ts';
import { simulateDatabases } from './databases.ts';
import {
  createFailoverPlan,
  createFencingPlan,
  createLateProposalPlan,
  withDefaultSettings,
} from './fencing-plan.ts';
import { simulateHandovers } from './handovers.ts';
import { simulateImports } from './imports.ts';
import { simulateLinear } from './linear.ts';
import {
  createLinearPlan,
  type LinearScenario,
  linearScenarioOf,
  linearScenarios,
} from './linear-plan.ts';
import { simulateListAppend } from './list-append.ts';
import { simulateLongWork } from './long-work.ts';
import { simulateMultiKey } from './multi-key.ts';
import { simulateOverwrites } from './overwrites.ts';
import { createPlan } from './plan.ts';
import { simulateQueues } from './queues.ts';
import { briefPlan, simulateRegions } from './regions.ts';
import { simulateRenewals } from './renewals.ts';
import { simulateRestarts } from './restarts.ts';
import { changesRing } from './ring-changes.ts';
import { simulateSentinels } from './sentinels.ts';
import { simulateSessions } from './sessions.ts';
import { type SimOutcome, simulate } from './simulate.ts';
import { type PlanSizeName, planSizeOf, planSizes } from './sizes.ts';
import { simulateSloppy } from './sloppy.ts';
import { simulateStartups } from './startups.ts';
import { simulateTransfers } from './transfers.ts';
import { withoutDefaultFencing } from './unfenced.ts';
import { simulateUsers } from './users.ts';
import { simulateWorkers } from './workers.ts';

type LinearKind = 'linear' | `linear-${LinearScenario}`;
/** Workloads that generate their own scenario from any seed. */
const workloads = {
  amnesia: simulateAmnesia,
  bootstrap: simulateBootstrap,
  carts: simulateCarts,
  combinations: (seed: number) => simulateCombinations(seed, 1),
  'combinations-ring': (seed: number) => simulateCombinations(seed, 3),
  consensus: simulateConsensus,
  counters: simulateCounters,
  'cross-group': simulateCrossGroup,
  databases: simulateDatabases,
  'default-failovers': (seed: number) =>
    simulateLinear(withDefaultSettings(createFailoverPlan(seed))),
  'default-fencing': (seed: number) => simulateLinear(withDefaultSettings(createFencingPlan(seed))),
  failovers: (seed: number) => simulateLinear(createFailoverPlan(seed)),
  fencing: (seed: number) => simulateLinear(createFencingPlan(seed)),
  imports: simulateImports,
  'late-proposals': (seed: number) => simulateLinear(createLateProposalPlan(seed)),
  'list-append': simulateListAppend,
  'long-work': simulateLongWork,
  'multi-key': simulateMultiKey,
  overwrites: simulateOverwrites,
  queues: simulateQueues,
  regions: simulateRegions,
  'regions-brief': (seed: number) => simulateRegions(seed, briefPlan),
  sentinels: simulateSentinels,
  renewals: simulateRenewals,
  restarts: simulateRestarts,
  sessions: simulateSessions,
  handovers: simulateHandovers,
  sloppy: simulateSloppy,
  startups: simulateStartups,
  transfers: simulateTransfers,
  users: simulateUsers,
  workers: simulateWorkers,
} as const;
type WorkloadKind = keyof typeof workloads;
export const workloadKinds = Object.keys(workloads) as readonly WorkloadKind[];
type BaseKind = PlanSizeName | 'changing' | WorkloadKind | LinearKind;
export type PlanKind = BaseKind | `unfenced-${BaseKind}`;

const linearKinds: readonly LinearKind[] = [
  'linear',
  ...linearScenarios.map((fault) => `linear-${fault}` as const),
];
const baseKinds: readonly BaseKind[] = [
  ...(Object.keys(planSizes) as PlanSizeName[]),
  'changing',
  ...workloadKinds,
  ...linearKinds,
];

export const planKinds: readonly PlanKind[] = [
  ...baseKinds,
  ...baseKinds.map((kind) => `unfenced-${kind}` as const),
];

function baseOf(kind: PlanKind): BaseKind {
  return kind.replace('unfenced-', '') as BaseKind;
}

export function isLinear(kind: PlanKind | undefined): boolean {
  return linearKinds.some((one) => one === kind);
}

export function isOfKind(seed: number, kind: PlanKind): boolean {
  if (kind !== baseOf(kind)) return isOfKind(seed, baseOf(kind));
  if (kind === 'linear' || isWorkload(kind)) return true;
  if (isLinear(kind)) return kind === `linear-${linearScenarioOf(seed)}`;
  if (kind !== 'changing') return planSizeOf(seed) === kind;
  return planSizeOf(seed) !== 'small' && changesRing(createPlan(seed));
}

export function simulateSeed(seed: number, kind: PlanKind | undefined): Promise<SimOutcome> {
  if (kind !== undefined && kind !== baseOf(kind))
    return withoutDefaultFencing(() => simulateSeed(seed, baseOf(kind)));
  if (isWorkload(kind)) return workloads[kind](seed);
  return isLinear(kind) ? simulateLinear(createLinearPlan(seed)) : simulate(createPlan(seed));
}

function isWorkload(kind: PlanKind | undefined): kind is WorkloadKind {
  return kind !== undefined && kind in workloads;
}
