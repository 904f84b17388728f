/** The `TransactionManager` that commands use, and the services available inside a transaction. */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { majorityOf } from '../../cluster/membership/paxos.ts';
import { singleNodeCounters } from '../../model/causal/counter-writes.ts';
import type { KeyLocator, RecordKey } from '../../storage/records/record-key.ts';
import { distinctSlots } from '../../storage/records/record-key.ts';
import type { Coordinator, KeysCoordinator, QuorumOverrides } from '../operations/coordinator.ts';
import { defaultPolicy } from '../operations/quorum-policy.ts';
import type { WritePipeline } from '../pipeline/pipeline.ts';
import { sloppyFallbacks } from '../pipeline/requests/sloppy-quorum.ts';
import { TransactionRequest } from '../pipeline/requests/transaction-request.ts';
import {
  canSpanGroups,
  chooseExecutor,
  haveQuorums,
} from '../pipeline/route/transaction-routing.ts';
import type { UnackedPops } from '../pops/unacked-pops.ts';
import type { OperationSettings } from '../quorum/deps.ts';
import { chooseFlushTimestamp } from '../replicator/ring-flush.ts';
import { watchCounterContexts } from '../transactions/counter-contexts.ts';
import type { KeyOwnersView } from '../transactions/emptied-keys.ts';
import type {
  DatabaseKey,
  Transaction,
  TransactionManager,
  TransactionOptions,
} from '../transactions/transaction.ts';
import type { TransactionBackend } from '../transactions/transaction-backend.ts';
import type { ReplicationComponents } from './components.ts';

export interface NodeTransactionsDeps {
  readonly locator: KeyLocator;
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
  isSingleNode(): boolean;
}

export class NodeTransactions implements TransactionManager {
  readonly #deps: NodeTransactionsDeps;
  readonly #pipeline: Pick<WritePipeline, 'submit'>;

  constructor(deps: NodeTransactionsDeps, pipeline: Pick<WritePipeline, 'submit'>) {
    this.#deps = deps;
    this.#pipeline = pipeline;
  }

  run<T>(
    options: TransactionOptions<T>,
    body: (txn: Transaction) => T,
    policy = defaultPolicy,
  ): MaybePromise<T> {
    const request = new TransactionRequest(this.#deps.locator, options, body);
    request.policy = policy;
    return this.#pipeline.submit(request);
  }

  nodeFor(db: number, keys: readonly Buffer[], policy = defaultPolicy): KeysCoordinator {
    const { locator, ring } = this.#deps;
    if (this.#deps.isSingleNode()) return 'here';
    const recordKeys = keys.map((key) => locator.locate(db, key));
    const member =
      chooseExecutor(this.#deps, distinctSlots(recordKeys), recordKeys, undefined) ??
      (canSpanGroups(this.#deps, { recordKeys, r: undefined, w: undefined })
        ? ring.self
        : undefined) ??
      sloppyFallbacks(this.#deps, { policy, recordKeys })[0];
    if (member === undefined) return 'cross-shard';
    return member === ring.self ? 'here' : { peer: ring.idOf(member) };
  }

  haveQuorums(db: number, keys: readonly Buffer[], { r, w }: QuorumOverrides): boolean {
    const recordKeys = keys.map((key) => this.#deps.locator.locate(db, key));
    return haveQuorums(this.#deps, { recordKeys, r, w });
  }

  haveCommonOwner(keys: readonly DatabaseKey[]): boolean {
    const { ring } = this.#deps;
    const ownerLists = keys.map(({ key }) => ring.ownersOf(ring.placement.slotOf(key)));
    return ring.active.some((member) => ownerLists.every((owners) => owners.includes(member)));
  }

  mayRunHere(_db: number, keys: readonly Buffer[]): boolean {
    const { ring } = this.#deps;
    return (
      ring.acceptsWrites(ring.self) && keys.every((key) => ring.isOwner(ring.placement.slotOf(key)))
    );
  }
}

type BackendDeps = Pick<
  ReplicationComponents,
  'locator' | 'replica' | 'ring' | 'settings' | 'system'
>;

export function createSingleNodeBackend(
  deps: BackendDeps,
  outside: Coordinator,
): TransactionBackend {
  const { locator, replica, ring, settings, system } = deps;
  return {
    outside,
    locator,
    limits: () => settings().limits,
    mayUseNewForms: () => ring.allSupport('version-0.4'),
    counterContext: () => singleNodeCounters,
    issueFlushTimestamp: () => replica.dotSource.clock.tick(system.clock.wallMs()),
  };
}

export function createRingBackend(
  deps: ReplicationComponents,
  outside: Coordinator,
  unackedPops: Pick<UnackedPops, 'holdsPopOf'>,
): TransactionBackend {
  const { leadership, locator, replica, ring, settings, system } = deps;
  return {
    outside,
    locator,
    limits: () => settings().limits,
    mayUseNewForms: () => ring.allSupport('version-0.4'),
    counterContext: watchCounterContexts(ring, leadership, system.clock, deps.regions),
    // The timestamp must be above every member's, and above any write that was read.
    issueFlushTimestamp: (txn, dbs, read) => {
      const newest = txn.once(() => chooseFlushTimestamp(deps, dbs));
      const { clock } = replica.dotSource;
      for (const { vv } of read) replica.peerTimestamps.observe(vv);
      clock.advanceTo(Math.max(newest, deps.newestTimestamp()));
      return clock.tick(system.clock.wallMs());
    },
    heartbeat: (steps) => leadership.heartbeat(steps),
    withoutTrimmedActors: (key, context) => replica.prunedActors.stripFromContext(key, context),
    owners: createOwnersView(deps, unackedPops),
  };
}

function createOwnersView(
  { regions, replica, ring, settings, sloppyWrites }: ReplicationComponents,
  unackedPops: Pick<UnackedPops, 'holdsPopOf'>,
): KeyOwnersView {
  const countDown = (members: readonly number[]): number => members.length - ring.countUp(members);
  const isLinked = (): boolean => regions?.isLinked() === true;
  const mayMissHints = ({ slot }: RecordKey): boolean =>
    sloppyWrites.areUndelivered ||
    (countDown(ring.active) > 0 && ring.fallbacksOf(slot).length > 0);
  return {
    ownActor: () => replica.actors.epoch,
    isLinked,
    ownRegion: () => regions?.ownNumber(),
    linkedSince: () => regions?.linkedSince() ?? Number.POSITIVE_INFINITY,
    gaplessUpTo: (recordKey) => (mayMissHints(recordKey) ? 0 : (regions?.gaplessUpTo() ?? 0)),
    reconcileAfter: (recordKey, timestamp) => regions?.reconcileAfter(recordKey, timestamp),
    areAllUp: ({ slot }) => countDown(ring.ownersOf(slot)) === 0 && !isLinked(),
    areUpgraded: () => ring.allSupport('version-0.4'),
    quorumsOverlap: ({ db, slot }) => {
      const { r, w } = settings().quorum(db);
      const owners = ring.ownersOf(slot);
      return ring.countUp(owners) >= r && r + w > owners.length;
    },
    mayMissWrites: ({ db, slot }) => {
      const down = countDown(ring.ownersOf(slot));
      if (down > 0 && down >= Math.min(settings().quorum(db).w, majorityOf(ring.n))) return true;
      return !ring.isOwner(slot) || isLinked();
    },
    areSloppyWritesPending: () => sloppyWrites.areUndelivered,
    mayMissSloppyWrites: (recordKey) => mayMissHints(recordKey) || isLinked(),
    holdsPop: (recordKey) => unackedPops.holdsPopOf(recordKey),
    reconcile: (recordKey) => replica.elements.markInconsistent(recordKey),
  };
}
