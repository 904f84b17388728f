/** Mutants for the rules that link regions. */

import type { Mutant } from './mutant-types.ts';

type Edit = readonly [file: string, find: string, replace: string];

function mutant(name: string, why: string, ...edits: readonly Edit[]): Mutant {
  return {
    ...{ name: `region-${name}`, why, spec: 'spec/sim/regions.spec.ts' },
    edits: edits.map(([file, find, replace]) => ({ file: `lib/${file}`, find, replace })),
  };
}

const owners = 'replication/frontend/node-transactions.ts';
const links = 'cluster/regions/region-links.ts';
const elements = 'replication/transactions/key-elements.ts';
const emptiedKeys = 'replication/transactions/emptied-keys.ts';
const popTombstones = 'replication/transactions/pop-tombstones.ts';
const state = 'cluster/regions/region-state.ts';
const stream = 'replication/regions/region-stream.ts';

export const regionMutants: readonly Mutant[] = [
  mutant('serves-unfilled', 'a new region serves clients before it has the data', [
    'server/node/regions.ts',
    'if (!state.isFilled) return joining;',
    '',
  ]),
  mutant('skips-ordered', 'fenced writes enter no stream', [
    'replication/pipeline/commit/ordered-commit.ts',
    'this.#deps.regions?.ship(rows);',
    '',
  ]),
  mutant('ignores-gap', 'a dropped batch does not lead to a repair', [
    stream,
    'this.#remote.reportGap();',
    '',
  ]),
  mutant('gap-behind-progress', 'a gap in the millisecond of a progress report counts as closed', [
    'cluster/regions/remote-region.ts',
    'this.#claimedUpToMs + 1',
    'this.#claimedUpToMs',
  ]),
  mutant('link-time-steps', 'link time steps back with ring time', [
    state,
    'if (stepMs > 0) this.#raiseLead',
    'if (stepMs < 0) this.#raiseLead',
  ]),
  mutant('step-while-down', 'link time steps back if the clock does so between two starts', [
    state,
    'if (stepMs >= minStepMs)',
    'if (stepMs >= 1e9 * minStepMs)',
  ]),
  mutant('own-lead', 'a region does not adopt the lead of another', [
    links,
    'table: beat.table, leadMs: beat.leadMs',
    'table: beat.table',
  ]),
  mutant('expires-in-link-time', 'link time is compared with the expiry of a field', [
    'server/node/regions.ts',
    'state.toRingTime(state.completeUpToMs)',
    'state.completeUpToMs',
  ]),
  mutant('wait-before-lead', 'a wait ends with older progress that has a greater lead', [
    'server/node/regions.ts',
    'if (state.leadMs !== since.leadMs)',
    'if (state.leadMs < since.leadMs)',
  ]),
  mutant('purges-before-lead', 'a purge is dated with a lead that another region lacks', [
    'replication/regions/reaper-relay.ts',
    'if (!state.isLeadShared)',
    'if (state.leadMs < 0)',
  ]),
  mutant('ignores-spread', 'the lag is too low while the members disagree about ring time', [
    links,
    'markMs - local.clockSpreadMs()',
    'markMs',
  ]),
  mutant('trusts-fast-clock', 'a restarted node reports no lag for a region with a fast clock', [
    links,
    'sent.nowMs + sent.leadMs - ageMs',
    'Infinity',
  ]),
  mutant('ignores-dead-member', 'the stream of a dead member counts as delivered', [
    'cluster/regions/member-exchange.ts',
    'for (const remote of remotes()) remote.reportGap();',
    '',
  ]),
  mutant('ignores-restart', 'a region that has lost unsynced records is not repaired', [
    links,
    'beat.startedAtMs > (remote.heard?.startedAtMs ?? 0)',
    'remote.heard === undefined',
  ]),
  mutant('old-backlog', 'a batch is sent after its keys have been reaped', [
    stream,
    'first.batch.monotonicMs >= oldestMs &&',
    '(first.batch.monotonicMs >= oldestMs || true) &&',
  ]),
  mutant('elements-alone', 'elements travel without their metadata', [
    'replication/regions/metadata-reader.ts',
    'if (missing.size === 0) return [];',
    'if (missing.size >= 0) return [];',
  ]),
  mutant('covers-gaps', 'a tombstone covers elements that have not arrived', [
    owners,
    'mayMissHints(recordKey) || isLinked()',
    'mayMissHints(recordKey)',
  ]),
  mutant('covers-large-gaps', 'the same happens in large collections', [
    emptiedKeys,
    'owners.areSloppyWritesPending() || owners.isLinked()',
    'owners.areSloppyWritesPending()',
  ]),
  mutant('requeue-overrides', 'a requeue supersedes the removals of other regions', [
    elements,
    'if (tombstone !== undefined) return this.#undoPop(staged, name, value, tombstone);',
    'if (tombstone !== undefined) return this.set(name, value) === undefined;',
  ]),
  mutant('requeue-other-pop', 'a requeue undoes the pop of another region', [
    popTombstones,
    'one.region === region',
    'one.region !== region',
  ]),
  mutant('requeue-outlives-del', 'a requeued element survives a DEL that has not seen it', [
    popTombstones,
    'Math.max(popped.order, installedAt',
    'Math.max(dot.timestamp, installedAt',
  ]),
  mutant('requeue-under-old-del', 'the DEL that made room for chunks prevents their requeues', [
    popTombstones,
    'popped.order, installedAt,',
    'popped.order,',
  ]),
  mutant('requeue-outruns-del', 'an element from a fast clock is requeued despite a DEL', [
    'replication/transactions/key-time-writes.ts',
    'endOfRequeueWindow(newestTimestamp(next.vv))',
    '0',
  ]),
  mutant('requeue-after-del-tick', 'a DEL covers only the first requeues of an element', [
    'replication/transactions/key-time-writes.ts',
    'endOfRequeueWindow(newestTimestamp(next.vv))',
    'newestTimestamp(next.vv) + 1',
  ]),
  mutant('requeue-beyond-window', 'enough requeues let an element survive a DEL', [
    popTombstones,
    'if (tick > windowEnd) return undefined;',
    '',
  ]),
  mutant('requeue-in-del-window', 'a write just after a DEL is not requeued', [
    'replication/transactions/key-time-writes.ts',
    'staged.stored.advanceClockTo?.(ownWindowEnd);',
    '',
  ]),
  mutant('pack-dissolved-without-rows', 'a pack is dissolved although its elements have no rows', [
    'storage/replica/record-maintenance.ts',
    'if (record === own) return;',
    'if (record) return;',
  ]),
  mutant('pack-dissolved-unseen', 'a pack is dissolved although an owner lacks it', [
    'replication/antientropy/reaper-service.ts',
    'if (!results.get(name)) failed.add(entry);',
    '',
  ]),
  mutant('pack-stays-pinned', 'a tombstone that was pinned before the link is never reaped', [
    'replication/antientropy/stranded-tombstones.ts',
    "isPinned(stored) ? 'refresh' : 'keep'",
    "isPinned(stored) ? 'keep' : 'keep'",
  ]),
  mutant('superseded-tombstone-kept', 'a tombstone that the others have dropped stays for ever', [
    'replication/antientropy/stranded-tombstones.ts',
    'replica.elements.markCleared(meta);',
    'void meta;',
  ]),
  mutant('requeue-after-removal', 'a requeue ignores a later write to the same member', [
    popTombstones,
    'timestamp > poppedAt',
    'timestamp < 0',
  ]),
  mutant('requeue-repeated', 'a second requeue of a pop overrides a concurrent DEL', [
    popTombstones,
    'return poppedAt < linkedSince;',
    'return true;',
  ]),
  mutant('requeue-before-link', 'a pop that precedes the link is not requeued', [
    popTombstones,
    'return poppedAt < linkedSince;',
    'return false;',
  ]),
  mutant('serves-before-link', 'a new region serves while pops may still leave no tombstone', [
    state,
    'receivedUpToMs > linkedSinceMs',
    'receivedUpToMs > 0',
  ]),
  mutant('requeue-covered', 'a requeue survives the emptying of a large collection', [
    'replication/transactions/key-time-writes.ts',
    'owners.isLinked() && coversElements(staged, next)',
    'false',
  ]),
  mutant('requeue-after-trim', "emptying a large collection drops its own region's pop", [
    emptiedKeys,
    ' || owners.holdsPop(meta.recordKey)',
    '',
  ]),
  mutant('pop-without-tombstones', 'a large pop leaves nothing that a requeue could replace', [
    elements,
    'this.#isPopping && mayBeRequeuedElsewhere',
    'false && mayBeRequeuedElsewhere',
  ]),
  mutant('markers-kept', 'the rows of an emptied snapshot are never purged', [
    emptiedKeys,
    'snapshots.length === 0 ? tombstone : withReleasedMarkers(meta, tombstone)',
    'tombstone',
  ]),
  mutant('late-markers-kept', 'a removal after the emptying of a snapshot is never purged', [
    emptiedKeys,
    'return releasedAt > 0 &&',
    'return false &&',
  ]),
  mutant('released-markers-apply', 'emptying a snapshot removes the elements of a concurrent one', [
    'storage/records/released-markers.ts',
    "return dot.timestamp > keyTimeOf({ vv }, 'released');",
    'return true;',
  ]),
  mutant('markers-purged-early', 'the reaper purges a row that overrides a concurrent snapshot', [
    'replication/antientropy/reaper-service.ts',
    "if (keyTimeOf({ vv }, 'released') === 0) return false;",
    'if (vv) return false;',
  ]),
  mutant('requeue-not-purged', 'the row of a deleted requeue is never purged', [
    'replication/transactions/reconcile.ts',
    '(collection.size > 0 || hasDeletedRequeue(staged))',
    'collection.size > 0',
  ]),
  mutant('drain-without-tombstones', 'a drain leaves nothing that could stop a requeue', [
    emptiedKeys,
    'if (keepsElementTombstones(meta, owners, count)) return false;',
    '',
  ]),
  mutant('drops-empty', 'a collection is deleted before its elements arrive', [
    emptiedKeys,
    'if (owners?.isLinked() !== true) return false;',
    'if (owners?.isLinked() !== true || meta) return false;',
  ]),
  mutant('rewrites-survivors', 'a trim brings back what another region has removed', [
    owners,
    '=== 0 && !isLinked()',
    '=== 0',
  ]),
  mutant('set-without-time', 'earlier elements of another region hide a SET', [
    owners,
    '!ring.isOwner(slot) || isLinked()',
    '!ring.isOwner(slot)',
  ]),
  mutant('no-counter-tombstones', 'a removed total returns with a concurrent increment', [
    'replication/transactions/counter-contexts.ts',
    'down.length > 0 || regions?.isLinked() === true',
    'down.length > 0',
  ]),
  mutant('early-field-removal', 'an expired field is removed before its extension arrives', [
    'commands/hash/expired-fields.ts',
    'call.deps.cluster.regions?.completeUpToMs',
    '',
  ]),
  mutant('same-writers', 'two regions generate the same stream ID', [
    'replication/frontend/ring-reader.ts',
    'maxRegions * index + region',
    'maxRegions * index',
  ]),
  mutant('local-flush', 'a flush does not ask the other regions', [
    'replication/replicator/ring-flush.ts',
    'await deps.regions.prepareFlush(dbs)',
    '0',
  ]),
  mutant('local-reaper', 'a tombstone is purged although another region lacks it', [
    'replication/regions/reaper-relay.ts',
    '[...ring.ownersOf(slot), ...regions()]',
    'ring.ownersOf(slot)',
  ]),
  mutant('ignores-clocks', 'reaping and flushes go on although the clocks differ', [
    'cluster/regions/remote-region.ts',
    '> maxClockOffsetMs',
    '> 100 * maxClockOffsetMs',
  ]),
  mutant('accepts-restored', 'a restored region brings back deleted data', [
    links,
    'const outdated = this.#findOutdated(beat);',
    'const outdated = this.#findOutdated(beat) && undefined;',
  ]),
  mutant('keeps-caches', 'merged records do not invalidate client caches', [
    'replication/regions/region-merge.ts',
    'onMerged(records);',
    '',
  ]),
  mutant('sketch-last-wins', 'one of two concurrent HyperLogLogs is lost', [
    'model/causal/sketch-merge.ts',
    'if (union === undefined) return winner;',
    'if (union === undefined || winner) return winner;',
  ]),
];
