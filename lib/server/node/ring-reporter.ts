/** Gathers the ring-wide status report on demand, and answers the same query from peers. */

import { emptyBytes } from '../../base/bytes.ts';
import { withoutPrefix } from '../../base/error-codes.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import { assessPartitions } from '../../cluster/status/health-core.ts';
import { decodeVitals, encodeVitals } from '../../cluster/status/node-vitals.ts';
import type { NodeReport, NodeVitals, RingReport } from '../../cluster/status/ring-report.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import {
  isTransientError,
  type PeerId,
  type Transport,
} from '../../cluster/transport/transport.ts';
import type { ImportDeps, MemberView } from '../../commands/core/deps.ts';
import { withDiskTimeout } from '../../replication/messaging/query-members.ts';
import type { OperationCounts } from '../../replication/operations/operation-counts.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Coordination } from './coordination.ts';
import type { DataLossTracker } from './data-loss-tracker.ts';
import { storageState } from './dynamo-info.ts';
import type { Readiness } from './readiness.ts';
import { countGainedPartitions } from './ring-status.ts';

interface RingReporterDeps {
  readonly system: System;
  readonly version: string;
  readonly transport: Transport;
  readonly topology: Topology;
  readonly store: Store;
  readonly losses: DataLossTracker;
  readonly hints: HintStore;
  readonly counts: OperationCounts;
  readonly coordination: Coordination;
  readonly readiness: Readiness;
  readonly imports: ImportDeps | undefined;
}

type Answer = NodeVitals | 'silent';

const replyTimeoutMs = 2000;
const sizeTimeoutMs = 500;

export class RingReporter {
  readonly #deps: RingReporterDeps;
  /** The node reports itself as not ready unless it is running. */
  phase: 'starting' | 'running' | 'stopping' = 'starting';

  constructor(deps: RingReporterDeps) {
    this.#deps = deps;
    deps.transport.handle(peerKinds.vitals, () => this.#localVitals().then(encodeVitals));
  }

  /** Queries all members in parallel. A member that fails to answer is reported as such. */
  async report(): Promise<RingReport> {
    const { topology, coordination } = this.#deps;
    const asked = coordination.ring().members.map(({ id }) => id);
    const answers = await Promise.all(asked.map((id) => this.#ask(id)));
    // The membership may have changed during the wait.
    const nodes = coordination
      .ring()
      .members.map((member) =>
        this.#describe(member, answers[asked.indexOf(member.id)] ?? 'silent'),
      )
      .sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }));
    const { n, r, w } = coordination.operations.coordinator.quorum(0);
    const { refusal } = coordination.membership.servingState;
    return {
      clusterName: topology.identity.clusterName,
      reporterId: topology.selfId,
      detachedReason: refusal?.scope === 'everything' ? withoutPrefix(refusal.text) : '',
      ringVersion: topology.newest.version,
      isChanging: topology.isChanging,
      quorum: { n, r, w },
      partitions: assessPartitions(topology.reading, nodes, { n, r, w }),
      liveImport: this.#deps.imports?.report() ?? null,
      ...(coordination.regions && { regions: coordination.regions.report() }),
      nodes,
    };
  }

  async #ask(id: PeerId): Promise<Answer> {
    const { topology, transport, coordination } = this.#deps;
    if (id === topology.selfId) return this.#localVitals();
    if (coordination.membership.status(id) === 'down') return 'silent';
    try {
      return await transport
        .call(id, peerKinds.vitals, emptyBytes, replyTimeoutMs)
        .then(decodeVitals);
    } catch (error) {
      if (!isTransientError(error)) throw error;
      return 'silent';
    }
  }

  #describe(member: MemberView, answer: Answer): NodeReport {
    const { id, name, host, port, peerPort, zone, weight, partitions } = member;
    const { oldest, newest, isChanging } = this.#deps.topology;
    const vitals = typeof answer === 'string' ? null : answer;
    const pending =
      vitals?.ringVersion === newest.version ? vitals.pendingPartitions : member.pending;
    // A node copies all its partitions when it rebuilds, and when N shrinks.
    const copiesAll = isChanging ? newest.n < oldest.n : pending > 0;
    const expected = copiesAll ? partitions : countGainedPartitions(oldest, newest, id);
    const total = Math.max(expected, pending);
    return {
      ...{ id, name, host, port, peerPort, zone, weight, partitions },
      state: stateOf(member, answer),
      isRemoved: newest.removed.includes(id),
      share: partitions / newest.owners.length,
      transfer: { done: total - pending, total },
      vitals,
    };
  }

  async #localVitals(): Promise<NodeVitals> {
    const { version, topology, store, hints, coordination, readiness } = this.#deps;
    const { members, membership, servingGuard } = coordination;
    // If the disk is slow, the previous size is reported.
    await withDiskTimeout(this.#deps, sizeTimeoutMs, () => store.refreshSize()).then(noop, noop);
    return {
      version,
      notReadyReason: this.phase === 'running' ? (readiness.notReadyReason ?? '') : this.phase,
      storageState: storageState(this.#deps),
      ringVersion: topology.newest.version,
      unreachableMembers: members.active.length - members.countUp(members.active),
      storageBytes: store.sizeBytes(),
      records: Math.max(0, store.records - hints.pending),
      hints: hints.pending,
      term: coordination.term,
      elections: this.#deps.counts.slotElections,
      incompleteLoads: this.#deps.counts.incompleteLoads,
      pendingPartitions: coordination.partitionsToReceive,
      isChanging: topology.isChanging,
      hasLayoutConflict: membership.exchange.hasConflict,
      isDiskFull: store.space.isFull,
      servesReplicas: servingGuard.current?.scope !== 'everything' && store.state !== 'fenced',
      workers: [...(this.#deps.system.workers ?? [])]
        .map((worker) => worker.status())
        .sort((a, b) => a.name.localeCompare(b.name, 'en')),
      crossGroupPrefixes: this.#deps.counts.crossGroupPrefixes.report(
        this.#deps.system.clock.monotonicMs(),
      ),
    };
  }
}

/** A direct answer, or the lack of one, is more recent than gossip. */
function stateOf({ state }: MemberView, answer: Answer): NodeReport['state'] {
  if (answer === 'silent') return state === 'down' ? 'down' : 'unreachable';
  return state === 'joining' || state === 'leaving' ? state : 'up';
}
