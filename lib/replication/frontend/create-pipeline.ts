/** Builds a node's write pipeline from its components. */

import { assert } from '../../base/assert.ts';
import { NotCoordinator } from '../../base/errors.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import { msToClockTicks } from '../../model/causal/hybrid-clock.ts';
import { LeaseClient } from '../locks/leases.ts';
import { LockTable } from '../locks/lock-table.ts';
import { RequestBatcher } from '../messaging/request-batcher.ts';
import type { Coordinator } from '../operations/coordinator.ts';
import type { Consensus } from '../ordered/consensus.ts';
import type { DirectCommitDeps } from '../pipeline/commit/direct-commit.ts';
import type { CommitModesDeps } from '../pipeline/modes/commit-modes.ts';
import { WritePipeline } from '../pipeline/pipeline.ts';
import { KeyRequest } from '../pipeline/requests/key-request.ts';
import type { UnackedPops } from '../pops/unacked-pops.ts';
import type { ReplicationComponents } from './components.ts';
import { createRingBackend, createSingleNodeBackend } from './node-transactions.ts';

export interface PipelineComponents
  extends Pick<
    CommitModesDeps,
    'forwarder' | 'locks' | 'quorum' | 'isSingleNode' | 'holdsOnlyCopy'
  > {
  /** Runs the operations that a transaction cannot run on its own records. */
  readonly outside: Coordinator;
  readonly unackedPops: Pick<
    UnackedPops,
    'create' | 'holdsPopOf' | 'trackCreated' | 'trackLocal' | 'trackCoordinated'
  >;
  readonly consensus: Consensus;
}

export function createPipeline(
  node: ReplicationComponents,
  components: PipelineComponents,
): WritePipeline {
  const { counts, expiries, replica } = node;
  const secondRound: DirectCommitDeps['secondRound'] = (request, recordKey, record, others) => {
    const [first] = record.siblings;
    assert(first !== undefined, 'a plain write must have a value');
    counts.secondRounds += 1;
    const unseen = others.map((other) => replica.prunedActors.strip(recordKey, other));
    const maxSkew = msToClockTicks(expiries.skewMs());
    const write = { op: 'second-round', first, unseen, maxSkew } as const;
    const next = new KeyRequest('internal', recordKey, write, request.w);
    // A member that is acquiring leadership waits for the first round before it grants any lease.
    next.skipsLease = true;
    next.policy = request.policy;
    next.deadlineMs = request.deadlineMs;
    if (node.leadership.stalledSince(request.arrivedAtMs)) throw new NotCoordinator();
    return pipeline.submit(next);
  };
  const deps = {
    ...node,
    ...components,
    commitMessages: new RequestBatcher(node, peerKinds.commit),
    claimed: new LockTable(),
    holdings: components.consensus.holdings,
    records: replica.staging,
    secondRound,
  };
  const pipeline: WritePipeline = new WritePipeline({
    ...deps,
    leases: new LeaseClient(deps, components.locks),
    singleNodeBackend: createSingleNodeBackend(node, components.outside),
    ringBackend: createRingBackend(node, components.outside, components.unackedPops),
  });
  return pipeline;
}
