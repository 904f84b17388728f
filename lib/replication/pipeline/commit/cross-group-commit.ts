/**
 * Direct commit of a transaction whose rows have different owners. Each group's rows commit like a
 * transaction of their own. Until all have reached W nodes, the locks stay held and the owners hide
 * the keys from plain reads, so that nobody sees only a part (rule: cross-group isolation).
 */

import type { RedisError } from '../../../base/errors.ts';
import { Deferred, noop } from '../../../base/maybe-promise.ts';
import { peerKinds } from '../../../cluster/transport/peer-messages.ts';
import type { Store } from '../../../storage/engine/store.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { StagedRow } from '../../../storage/replica/record-store.ts';
import { encodeLeaseId, encodeLeaseRequest } from '../../locks/lease-messages.ts';
import { callMember } from '../../messaging/outbox.ts';
import type { Consensus } from '../../ordered/consensus.ts';
import type { PopEntry } from '../../pops/pop-messages.ts';
import { encodePop } from '../../pops/pop-messages.ts';
import type { Execution } from '../execute/execution.ts';
import type { QuorumCommitDeps } from './quorum-commit.ts';
import { QuorumCommit } from './quorum-commit.ts';

export interface CrossGroupCommitDeps extends QuorumCommitDeps {
  readonly consensus: Pick<Consensus, 'voters'>;
  readonly store: Pick<Store, 'atomically'>;
}

type Groups = readonly (readonly StagedRow[])[];

/** Returns the rows by owners, or undefined if they can commit as one transaction of this node. */
export function splitByGroup(
  { consensus }: CrossGroupCommitDeps,
  { request, rows }: Execution,
): Groups | undefined {
  const first = rows[0];
  if (first === undefined || (rows.length === 1 && !first.isRemote)) return undefined;
  const groupOf = ({ recordKey }: StagedRow): object => consensus.voters.of(recordKey.slot);
  if (rows.every((row) => groupOf(row) === groupOf(first) && !row.isRemote)) return undefined;
  // An overwrite may need a second round, which would wait for the locks held here.
  if (request.access !== 'modify') return undefined;
  const groups = new Map<object, StagedRow[]>();
  for (const row of rows) {
    const group = groups.get(groupOf(row));
    if (group === undefined) groups.set(groupOf(row), [row]);
    else group.push(row);
  }
  return [...groups.values()];
}

/** Settles once every group has succeeded or failed. */
export function commitGroups(
  deps: CrossGroupCommitDeps,
  executed: Execution,
  groups: Groups,
  w: number,
  pop: PopEntry | undefined,
): Deferred<void> {
  const { batch, read, request, rows, store } = executed;
  const { pendingCommits } = deps;
  const done = new Deferred<void>();
  const keys = groups.length === 1 ? [] : rows.map(keyOf).filter(({ isElement }) => !isElement);
  const show = hideKeys(deps, keys);
  if (pop !== undefined) sendPop(deps, pop);
  batch?.lease?.markCommitted(rows);
  if (groups.length > 1) batch?.lease?.holdUntil(done);
  const number = pendingCommits.begin(rows);
  let awaited = groups.length;
  let failure: unknown;
  const onGroupDone = (error?: unknown): void => {
    failure ??= error;
    awaited -= 1;
    if (awaited > 0) return;
    show();
    if (failure === undefined) done.resolve();
    else done.reject(failure);
    pendingCommits.end(number, rows, failure);
  };
  const waiter = { resolve: () => onGroupDone(), reject: onGroupDone };
  const commits = groups.map((own) => {
    const part = { request, batch, store, read, rows: own, value: undefined };
    return new QuorumCommit(deps, part, w, undefined, waiter);
  });
  deps.store.atomically(() => {
    for (const commit of commits) commit.start();
  });
  if (keys.length > 0)
    deps.unreplicated.track(
      keys.map(({ id }) => id),
      done,
    );
  request.waitsFor = { expire: () => commits.map((commit) => commit.expire())[0] as RedisError };
  return done;
}

function keyOf({ recordKey }: StagedRow): RecordKey {
  return recordKey;
}

/** Must precede the commit messages. Returns a function that makes the keys readable again. */
function hideKeys(deps: CrossGroupCommitDeps, keys: readonly RecordKey[]): () => void {
  const byOwner = new Map<number, RecordKey[]>();
  for (const key of keys) {
    for (const owner of otherOwners(deps, key)) {
      const own = byOwner.get(owner);
      if (own === undefined) byOwner.set(owner, [key]);
      else own.push(key);
    }
  }
  if (byOwner.size === 0) return noop;
  const id = deps.system.random.u48();
  for (const [owner, own] of byOwner)
    notify(deps, owner, peerKinds.hideKeys, encodeLeaseRequest(id, own));
  return () => {
    for (const owner of byOwner.keys()) notify(deps, owner, peerKinds.showKeys, encodeLeaseId(id));
  };
}

function sendPop(deps: CrossGroupCommitDeps, pop: PopEntry): void {
  const key = pop.popped[0]?.recordKey;
  for (const owner of key === undefined ? [] : otherOwners(deps, key))
    notify(deps, owner, peerKinds.handOffPop, encodePop(pop));
}

function otherOwners({ ring }: CrossGroupCommitDeps, { slot }: RecordKey): readonly number[] {
  return [...new Set(ring.ownerSets(slot).flat())].filter((owner) => owner !== ring.self);
}

function notify(deps: CrossGroupCommitDeps, member: number, kind: number, body: Buffer): void {
  callMember(deps, member, { kind, body }, deps.settings().timeoutMs).listen(noop, noop);
}
