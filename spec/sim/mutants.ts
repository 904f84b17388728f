/**
 * Deliberate bugs that the simulator must detect, as a measure of its sensitivity. Most have
 * occurred in similar systems. `why` describes the bug; `name` is only a label for the command
 * line.
 */

import { blockingMutants } from './blocking-mutants.ts';
import { collectionMutants } from './collection-mutants.ts';
import { costMutants } from './cost-mutants.ts';
import { counterMutants } from './counter-mutants.ts';
import { crossGroupMutants } from './cross-group-mutants.ts';
import { detectorMutants } from './detector-mutants.ts';
import { expiryMutants } from './expiry-mutants.ts';
import { fencingMutants } from './fencing-mutants.ts';
import { importMutants } from './import-mutants.ts';
import { linearMutants } from './linear-mutants.ts';
import { multiKeyMutants } from './multi-key-mutants.ts';
import type { Mutant } from './mutant-types.ts';
import { orderedMutants } from './ordered-mutants.ts';
import { pipelineMutants } from './pipeline-mutants.ts';
import { regionMutants } from './region-mutants.ts';
import { securityMutants } from './security-mutants.ts';
import { sentinelMutants } from './sentinel-mutants.ts';
import { sloppyMutants } from './sloppy-mutants.ts';
import { snapshotMutants } from './snapshot-mutants.ts';
import { transactionMutants } from './transaction-mutants.ts';

export const mutantRuns = 1000;

export const mutants: readonly Mutant[] = [
  {
    name: 'unsynced-frame-in-parts',
    why: 'a part of a batch reaches the engine before the whole is synced in the log',
    spec: 'spec/storage/engine/buffered-crashes.spec.ts',
    edits: [
      {
        file: 'lib/storage/engine/log/buffer-flusher.ts',
        find: 'if (isLarge && end > this.#synced) await this.sync();',
        replace: 'if (isLarge) this.#synced = Math.max(this.#synced, end);',
      },
    ],
  },
  {
    name: 'recovered-log-not-synced',
    why: 'recovery relies on frames that are only in the page cache',
    spec: 'spec/storage/engine/buffered-crashes.spec.ts',
    edits: [
      {
        file: 'lib/storage/engine/log/buffered-storage.ts',
        find: 'if (canFlush) await log.syncRecovered();',
        replace: '',
      },
    ],
  },
  {
    name: 'frame-flushed-after-first-part',
    why: 'recovery skips a batch of which only a part has reached the engine',
    spec: 'spec/storage/engine/buffered-crashes.spec.ts',
    edits: [
      {
        file: 'lib/storage/engine/log/buffer-flusher.ts',
        find: 'frame ?? number',
        replace: 'number',
      },
    ],
  },
  {
    name: 'oversized-batch-overtakes-trim',
    why: 'an oversized batch is stored while a log segment with older rows still exists',
    spec: 'spec/storage/engine/buffered-crashes.spec.ts',
    edits: [
      {
        file: 'lib/storage/engine/log/commit-log.ts',
        find: 'await this.#lastRemoval;',
        replace: '',
      },
    ],
  },
  {
    name: 'forgotten-proposal',
    why: 'a bootstrapping member forgets the proposer of its ring when it restarts',
    only: 'bootstrap',
    edits: [
      {
        file: 'lib/cluster/membership/ring-bootstrap.ts',
        find: "parseAddresses(joining ?? '')",
        replace: '[]',
      },
    ],
  },
  {
    name: 'V2',
    why: 'the epoch is not renewed when a commit fails',
    only: 'unfenced-small',
    edits: [
      { file: 'lib/storage/replica/replica.ts', find: '    this.actors.renew();\n', replace: '' },
    ],
  },
  {
    name: 'ST1',
    why: 'a starting node acquires leadership before all members can route to it',
    only: 'startups',
    edits: [
      {
        file: 'lib/cluster/leadership/leadership-attempt.ts',
        find: 'if (missing.length === 0) return [];',
        replace: 'if (missing.length >= 0) return [];',
      },
    ],
  },
  {
    name: 'ST2',
    why: 'members wait for their reconnect backoff although a restarted node pings them',
    only: 'startups',
    edits: [
      {
        file: 'lib/cluster/membership/peer-health.ts',
        find: 'this.#transport.redial(from);',
        replace: '',
      },
    ],
  },
  {
    name: 'DB1',
    why: 'members do not adopt a raised number of databases',
    only: 'databases',
    edits: [
      {
        file: 'lib/cluster/leadership/pings.ts',
        find: '    this.#options.databases.raiseTo(flushTimestamps.length);\n',
        replace: '',
      },
    ],
  },
  {
    name: 'DB2',
    why: 'flushes of added databases are ignored',
    only: 'databases',
    edits: [
      {
        file: 'lib/storage/records/flush-timestamps.ts',
        find: 'Math.max(this.#timestamps.length, other.#timestamps.length)',
        replace: 'this.#timestamps.length',
      },
    ],
  },
  {
    name: 'V6',
    why: 'actors are reused after a crash',
    only: 'small',
    runs: 4000,
    spec: 'spec/sim/node.spec.ts',
    edits: [
      {
        file: 'lib/storage/records/actor-allocator.ts',
        find: '    this.#random = random;\n    this.#current = this.#randomEpoch();',
        replace: '    this.#random = random;\n    this.#current = 1;',
      },
    ],
  },
  {
    name: 'V8',
    why: 'the clean-shutdown marker is left in place and trusted without storage or peer checks',
    only: 'unfenced-small',
    runs: 4000,
    spec: 'spec/storage/engine/store-faults.spec.ts',
    edits: [
      {
        file: 'lib/storage/engine/startup-open.ts',
        find: '    await removeShutdownMarker(files);\n',
        replace: '',
      },
      {
        file: 'lib/storage/engine/startup-open.ts',
        find: 'return marker.lastBatch === check.lastNumber && check.missing === 0 ?',
        replace: 'return check.missing === 0 ?',
      },
      {
        file: 'lib/server/node/node.ts',
        find: '() => coordination.confirmPreviousBoot(marker.bootNonce)',
        replace: '() => undefined',
      },
    ],
  },
  {
    name: 'B1',
    why: 'a process keeps using one actor even after the record was lost or purged',
    only: 'small',
    edits: [
      {
        file: 'lib/storage/records/actor-allocator.ts',
        find: '    const actor = deriveActorId(timestamp, known.epoch);',
        replace: '    const actor = this.#current;',
      },
    ],
  },
  {
    name: 'B7',
    why: 'two writes of one key interleave while the first waits for the disk',
    only: 'unfenced-small',
    edits: [
      {
        file: 'lib/storage/replica/rows/row-store.ts',
        find: '    if (!this.#queue.idle) {',
        replace: '    if (Math.max(0, 0) > 0) {',
      },
      {
        file: 'lib/storage/replica/rows/row-store.ts',
        find: 'return isPromise(fetched) ? this.#queue.run(recordKey.id, () => fetched) : fetched;',
        replace: 'return fetched;',
      },
    ],
  },
  {
    name: 'B8',
    why: 'a DYN.PUT is retried at the next coordinator when the first stops responding',
    only: 'unfenced-usual',
    spec: 'spec/replication/pipeline/route/router.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/route/router.ts',
        find: "if (access !== 'overwrite') return false;",
        replace: "if (access === 'modify') return false;",
      },
    ],
  },
  {
    name: 'B10',
    why: 'one fallback stands in for two owners and is counted twice toward W',
    only: 'unfenced-usual',
    spec: 'spec/replication/quorum/write-quorum-tracker.spec.ts',
    edits: [
      {
        file: 'lib/replication/replicator/partition-write.ts',
        find: '!this.usedFallbacks.includes(member) && ',
        replace: '',
      },
      {
        file: 'lib/replication/quorum/write-quorum-tracker.ts',
        find: 'other.member === copy.member || ',
        replace: '',
      },
    ],
  },
  {
    name: 'B11',
    why: 'the "not found" of a fallback without a hint counts toward R',
    only: 'usual',
    spec: 'spec/sim/sloppy-reads.spec.ts',
    edits: [
      {
        file: 'lib/replication/reads/quorum-read.ts',
        find: "    if (response.kind === 'record') this.#tracker.record(member, response.record);",
        replace:
          "    if (response.kind === 'nothing') this.#tracker.record(member, { vv: [], siblings: [] });\n    if (response.kind === 'record') this.#tracker.record(member, response.record);",
      },
    ],
  },
  {
    name: 'Q1',
    why: 'commands of one connection overtake each other on a key',
    edits: [
      {
        file: 'lib/commands/session/keys-in-flight.ts',
        find: '    this.#drained ??= new Deferred();',
        replace: '',
      },
    ],
  },
  {
    name: 'Q2',
    why: 'EXEC does not recheck watched keys',
    only: 'usual',
    spec: 'spec/commands/transactions/transactions.spec.ts',
    edits: [
      {
        file: 'lib/commands/transactions/key-versions.ts',
        find: 'if (watched.length === 0) return false;',
        replace: 'if (watched.length >= 0) return false;',
      },
    ],
  },
  {
    name: 'Q3',
    why: 'SCAN returns a page even if too few owners replied',
    only: 'usual',
    spec: 'spec/sim/ring-scan.spec.ts',
    edits: [
      {
        file: 'lib/replication/scans/ring-scan.ts',
        find: 'if (responded < needed) return',
        replace: 'if (responded < Math.min(0, needed)) return',
      },
    ],
  },
  {
    name: 'Q3a',
    why: 'SCAN returns a key that only some owners show, without asking for their deletes',
    only: 'usual',
    spec: 'spec/replication/scans/ring-scan.spec.ts',
    edits: [
      {
        file: 'lib/replication/scans/ring-scan.ts',
        find: '({ missing }) => missing > 0',
        replace: '({ missing }) => missing > 9',
      },
    ],
  },
  {
    name: 'Q4',
    why: 'WAIT counts owners that lack the write',
    only: 'usual',
    spec: 'spec/sim/wait-command.spec.ts',
    edits: [
      {
        file: 'lib/replication/inspection/key-replica-count.ts',
        find: 'return hasSeenAll && count(record) === count(merged);',
        replace: 'return true;',
      },
    ],
  },
  {
    name: 'B23',
    why: 'one member counts as a majority, so two layouts get the same version',
    only: 'changing',
    spec: 'spec/cluster/membership/paxos.spec.ts',
    edits: [
      {
        file: 'lib/cluster/membership/paxos.ts',
        find: 'return Math.floor(acceptors / 2) + 1;',
        replace: 'return Math.min(1, acceptors);',
      },
    ],
  },
  {
    name: 'B23b',
    why: 'an acceptor votes in ballots lower than its promise',
    only: 'unfenced-changing',
    spec: 'spec/cluster/membership/paxos.spec.ts',
    edits: [
      {
        file: 'lib/cluster/membership/paxos.ts',
        find: 'if (isHigherBallot(acceptor.promised, vote.ballot)) return undefined;',
        replace: '',
      },
    ],
  },
  {
    name: 'B19',
    why: 'reads switch to a new layout before its owners have bootstrapped',
    only: 'changing',
    edits: [
      {
        file: 'lib/cluster/membership/topology.ts',
        find: 'this.progressOf(id).complete >= version);',
        replace: 'this.progressOf(id).complete >= 0 && version > 0);',
      },
    ],
  },
  {
    name: 'B20',
    why: 'a new owner bootstraps from a single old owner, the least preferred one',
    spec: 'spec/replication/handoff/partition-bootstrap.spec.ts',
    edits: [
      {
        file: 'lib/replication/handoff/partition-bootstrap.ts',
        find: 'return pulled >= Math.max(wanted, needed);',
        replace: 'return pulled >= Math.min(wanted, needed, 1);',
      },
      {
        file: 'lib/replication/handoff/partition-bootstrap.ts',
        find: 'const reachable = sources.filter(',
        replace: 'const reachable = sources.toReversed().filter(',
      },
      {
        file: 'lib/replication/handoff/partition-bootstrap.ts',
        find: 'if (await this.#pull(source, slots)) pulled += 1;',
        replace: 'if (pulled === 0 && (await this.#pull(source, slots))) pulled += 1;',
      },
    ],
  },
  {
    name: 'B21',
    why: 'writes are not sent to pending owners during a layout change',
    only: 'changing',
    edits: [
      {
        file: 'lib/cluster/leadership/ring-view.ts',
        find: 'return this.#lists.writeSets(this.partitionOf(slot));',
        replace: 'return [this.#lists.owners(this.partitionOf(slot))];',
      },
    ],
  },
  {
    name: 'B22',
    why: 'an old owner deletes records that the new owners have not confirmed',
    only: 'unfenced-changing',
    spec: 'spec/replication/handoff/partition-cleanup.spec.ts',
    edits: [
      {
        file: 'lib/replication/handoff/partition-cleanup.ts',
        find: 'if (record.vv.length > 0 && !isHeld) {',
        replace: 'if (record.vv.length > 0 && !isHeld && owners.length === 0) {',
      },
    ],
  },
  {
    name: 'B25',
    why: 'gossip ignores members that are down, so a network partition never heals',
    only: 'usual',
    spec: 'spec/cluster/gossip/gossip.slow.spec.ts',
    edits: [
      {
        file: 'lib/cluster/gossip/probes.ts',
        find: "=== 'down') this.probe(chosen);",
        replace: "=== 'left') this.probe(chosen);",
      },
      {
        file: 'lib/cluster/gossip/gossip.ts',
        find: 'if (!this.#isRunning || !this.#options.isMember(peer)) return;',
        replace:
          'if (!this.#isRunning || !this.#options.isMember(peer)) return;\n' +
          "    if (this.#table.get(peer)?.state === 'down') return;",
      },
    ],
  },
  {
    name: 'B26',
    why: 'an older gossip entry overrides a newer one',
    edits: [
      {
        file: 'lib/cluster/gossip/member-entry.ts',
        find: 'return a.incarnation > b.incarnation ? a : b;',
        replace: 'return a.incarnation > b.incarnation && a.state !== b.state ? b : a;',
      },
    ],
  },
  {
    name: 'B33',
    why: 'writes resume after a failed batch without reopening the storage',
    only: 'usual',
    spec: 'spec/storage/engine/store-fence.spec.ts',
    edits: [
      {
        file: 'lib/storage/engine/store.ts',
        find: '    await this.#storage.close();\n    const { dropped } = await this.#openStorage(mode);\n',
        replace: '    const dropped: string[] = [];\n',
      },
    ],
  },
  {
    name: 'B16',
    why: 'tombstones are purged while a member still holds hints',
    only: 'patient',
    spec: 'spec/sim/reaping.spec.ts',
    edits: [
      {
        file: 'lib/server/node/anti-entropy-tasks.ts',
        find: 'hints.slotsSince(sinceMs)',
        replace: 'Buffer.alloc(slotSetBytes)',
      },
    ],
  },
  {
    name: 'G0',
    why: 'tombstones are purged without a grace period once all owners have confirmed them',
    only: 'unfenced-patient',
    spec: 'spec/replication/antientropy/reaper.spec.ts',
    edits: [
      {
        file: 'lib/replication/antientropy/reaper.ts',
        find: 'system.clock.monotonicMs() - graceMs;',
        replace: 'system.clock.monotonicMs();',
      },
    ],
  },
  {
    name: 'hint-batch-unsynced',
    why: 'a batch of hints is deleted before its target has synced it to disk',
    spec: 'spec/replication/replicator/synced-push.spec.ts',
    edits: [
      {
        file: 'lib/replication/replicator/synced-push.ts',
        find: 'isSynced: true',
        replace: 'isSynced: false',
      },
    ],
  },
  {
    name: 'emptied-before-handoff',
    why: 'a collection is deleted with its expiry while its elements are still in hints',
    spec: 'spec/sim/sloppy-handoff.spec.ts',
    edits: [
      {
        file: 'lib/replication/transactions/transaction-view.ts',
        find: 'if (!this.#mustKeepExpiry(staged)) ',
        replace: '',
      },
    ],
  },
  {
    name: 'V7n',
    why: 'a hint is deleted before its target has synced it to disk',
    edits: [
      {
        file: 'lib/replication/replicator/synced-push.ts',
        find: 'replicateFlags.synced',
        replace: '0',
      },
    ],
  },
  {
    name: 'B17',
    why: "a Merkle tree keeps the hash of a record's previous version",
    edits: [
      {
        file: 'lib/replication/antientropy/merkle-trees.ts',
        find: 'if (before !== undefined) this.#xorRowHash(',
        replace: 'if (before?.length === 0) this.#xorRowHash(',
      },
    ],
  },
  {
    name: 'B14',
    why: 'hints are dropped when their target no longer owns the key',
    only: 'unfenced-changing',
    spec: 'spec/replication/handoff/hinted-handoff.spec.ts',
    edits: [
      {
        file: 'lib/replication/handoff/hinted-handoff.ts',
        find: 'this.#pushAndRemove(target, batch, owners)',
        replace: 'this.#pushAndRemove(target, batch, [])',
      },
    ],
  },
  {
    name: 'B3',
    why:
      'a node that regains a partition reuses its old actors and coordinates writes before ' +
      'it has bootstrapped',
    only: 'swinging',
    spec: 'spec/cluster/leadership/ring-view.spec.ts',
    edits: [
      {
        file: 'lib/cluster/leadership/ring-view.ts',
        find: 'for (const member of this.coordinatorsOf(slot)) {',
        replace: 'for (const member of this.ownerSets(slot).toReversed().flat()) {',
      },
      {
        file: 'lib/storage/replica/record-maintenance.ts',
        find: '    return this.drop(recordKey, (current) => current.equals(row));',
        replace:
          '    left.set(recordKey.id, readLocalActors(row));\n    return this.drop(recordKey, (current) => current.equals(row));',
      },
      {
        file: 'lib/storage/replica/record-maintenance.ts',
        find: "} from '../records/stored-record.ts';",
        replace: "  readLocalActors,\n} from '../records/stored-record.ts';",
      },
      {
        file: 'lib/storage/replica/record-maintenance.ts',
        find: 'import type { RecordWriter }',
        replace: 'import { left, type RecordWriter }',
      },
      {
        file: 'lib/storage/replica/record-writer.ts',
        find: 'export interface RecordWriterOptions {',
        replace: 'export const left = new Map();\n\nexport interface RecordWriterOptions {',
      },
      {
        file: 'lib/storage/replica/record-writer.ts',
        find: '    if (row !== undefined && storedCollectionKind(row) !== 0) {',
        replace:
          '    current.left = left.get(recordKey.id);\n    if (row !== undefined && storedCollectionKind(row) !== 0) {',
      },
      {
        file: 'lib/storage/records/current-record.ts',
        find: 'this.row === undefined ? noActors :',
        replace: 'this.row === undefined ? (this.left ?? noActors) :',
      },
      {
        file: 'lib/storage/records/current-record.ts',
        find: '  #localActors: LocalActors | undefined;',
        replace: '  left: LocalActors | undefined;\n  #localActors: LocalActors | undefined;',
      },
    ],
  },
  {
    name: 'restart-with-hints',
    why: 'a restart is declared safe while hints are pending',
    only: 'restarts',
    edits: [
      {
        file: 'lib/cluster/status/health-core.ts',
        find: 'if (hints > 0)',
        replace: 'if (hints < 0)',
      },
    ],
  },
  ...blockingMutants,
  ...collectionMutants,
  ...detectorMutants,
  ...expiryMutants,
  ...importMutants,
  ...snapshotMutants,
  ...regionMutants,
  ...orderedMutants,
  ...fencingMutants,
  ...costMutants,
  ...crossGroupMutants,
  ...counterMutants,
  ...sentinelMutants,
  ...transactionMutants,
  ...multiKeyMutants,
  ...linearMutants,
  ...pipelineMutants,
  ...securityMutants,
  ...sloppyMutants,
];
