/**
 * The list of all fuzz targets. LevelDB table files are tested separately
 * (`storage/engine/table-check.spec.ts`).
 */

import { activityTargets } from './activity-targets.ts';
import { clientTargets } from './client-targets.ts';
import { diskTargets } from './disk-targets.ts';
import { indexTargets } from './index-targets.ts';
import { memberTargets } from './member-targets.ts';
import { participantTargets } from './participant-targets.ts';
import { peerTargets } from './peer-targets.ts';
import { pipelineTargets } from './pipeline-targets.ts';
import { regionTargets } from './region-targets.ts';
import { snapshotTargets } from './snapshot-targets.ts';
import { streamElementTargets } from './stream-targets.ts';
import type { FuzzTarget } from './target.ts';
import { usageTargets } from './usage-targets.ts';
import { userTargets } from './user-targets.ts';
import { waitTargets } from './wait-targets.ts';

export const targets: readonly FuzzTarget[] = [
  ...clientTargets,
  ...peerTargets,
  ...activityTargets,
  ...pipelineTargets,
  ...participantTargets,
  ...indexTargets,
  ...usageTargets,
  ...snapshotTargets,
  ...regionTargets,
  ...streamElementTargets,
  ...userTargets,
  ...waitTargets,
  ...memberTargets,
  ...diskTargets,
];
