/** Creates the commit modes with the stages that they share, and chooses a request's first mode. */

import { Admission } from '../admit/admission.ts';
import { DirectCommit } from '../commit/direct-commit.ts';
import { LeaseScheduler } from '../lock/lease-scheduler.ts';
import { SlotLocker, UnleasedLocker } from '../lock/locker.ts';
import { shouldOrder } from '../requests/ordering.ts';
import type { ModeName, WriteRequest } from '../requests/write-request.ts';
import { Router } from '../route/router.ts';
import type { CommitMode, Driver } from './commit-mode.ts';
import type { DirectModeDeps } from './direct-mode.ts';
import { DirectMode } from './direct-mode.ts';
import type { OrderedModeDeps } from './ordered-mode.ts';
import { OrderedMode } from './ordered-mode.ts';
import { ParticipantMode } from './participant-mode.ts';
import type { RingStages } from './ring-mode.ts';
import type { SingleNodeModeDeps } from './single-node-mode.ts';
import { SingleNodeMode } from './single-node-mode.ts';

export type CommitModesDeps = SingleNodeModeDeps & DirectModeDeps & OrderedModeDeps;

export type CommitModes = { readonly [Name in ModeName]: CommitMode };

export function createModes(deps: CommitModesDeps, driver: Driver): CommitModes {
  const scheduler = new LeaseScheduler(deps, driver);
  const stages: RingStages = {
    driver,
    admission: new Admission(deps, driver),
    router: new Router(deps, driver),
    slotLocker: new SlotLocker(deps, driver, scheduler),
    unleasedLocker: new UnleasedLocker(deps, driver, scheduler),
    directCommit: new DirectCommit(deps),
  };
  const beginOrdered = (request: WriteRequest): void => ordered.begin(request);
  const direct = new DirectMode(deps, stages, beginOrdered);
  const ordered: OrderedMode = new OrderedMode(deps, stages, direct);
  return {
    'single-node': new SingleNodeMode(deps, driver),
    direct,
    ordered,
    participant: new ParticipantMode(deps, stages, beginOrdered),
  };
}

/** A forwarded request keeps the mode that its sender chose. Only an ordered one has an identity. */
export function chooseMode(
  deps: CommitModesDeps,
  modes: CommitModes,
  request: WriteRequest,
): CommitMode {
  if (request.mode === 'participant') return modes.participant;
  if (deps.isSingleNode()) return modes['single-node'];
  const isOrdered =
    request.origin === 'peer'
      ? request.identity !== undefined
      : shouldOrder(deps, request, request.recordKeys);
  return isOrdered ? modes.ordered : modes.direct;
}
