/** Lists the trials. */

import { beyondMemoryTrials } from './beyond-memory.ts';
import { clusterClientsTrial } from './cluster-clients.ts';
import { growTrial } from './grow.ts';
import { healTrial } from './heal.ts';
import { jobTrials } from './jobs.ts';
import { largeHashTrials } from './large-hash.ts';
import { leaderboardTrials } from './leaderboard.ts';
import { fencingTrials, linearizabilityTrials } from './linearizability.ts';
import { migrationTrials } from './migration.ts';
import { soakTrial } from './months.ts';
import { partitionTrial } from './partition.ts';
import { rebuildTrial } from './refill.ts';
import { regionsTrial } from './regions.ts';
import { replaceTrial } from './replace.ts';
import { resizeTrial } from './resize.ts';
import { steadyStateTrials } from './steady-state.ts';
import type { Trial } from './trial.ts';
import { twoOperatorsTrial } from './two-operators.ts';
import { zonesTrial } from './zones.ts';

export const allTrials: readonly Trial[] = [
  ...[
    growTrial,
    resizeTrial,
    replaceTrial,
    rebuildTrial,
    healTrial,
    zonesTrial,
    partitionTrial,
    twoOperatorsTrial,
    clusterClientsTrial,
    regionsTrial,
  ],
  ...[soakTrial, ...steadyStateTrials, ...jobTrials, ...linearizabilityTrials, ...fencingTrials],
  ...[...beyondMemoryTrials, ...largeHashTrials, ...leaderboardTrials, ...migrationTrials],
];
