/**
 * Mutants for hashes, sets, sorted sets, lists and streams. Each one breaks one collection rule.
 */

import type { Mutant } from './mutant-types.ts';

export const collectionMutants: readonly Mutant[] = [
  {
    name: 'C1',
    why: 'removing an element records no version vector, so stale replicas resurrect it',
    only: 'carts',
    edits: [
      {
        file: 'lib/replication/transactions/key-elements.ts',
        find: '{ vv: withDot(staged.vv, dot), siblings: tombstone ? [tombstone(dot)] : [] }',
        replace: '{ vv: [], siblings: [] }',
      },
    ],
  },
  {
    name: 'C2',
    why: 'a delete covers only the key, so its elements reappear when the key is recreated',
    only: 'carts',
    edits: [
      {
        file: 'lib/replication/operations/update-core.ts',
        find: 'return elements.length === 0 ? vv : joinVectors(vv, elements);',
        replace: 'return vv;',
      },
    ],
  },
  {
    name: 'C3',
    why: 'the coordinator uses its local elements without reading a quorum',
    only: 'unfenced-carts',
    spec: 'spec/replication/reads/element-reads.spec.ts',
    edits: [
      {
        file: 'lib/replication/reads/element-reads.ts',
        find: 'if (needed <= 0) return true;',
        replace: 'if (needed >= 0) return true;',
      },
    ],
  },
  {
    name: 'C4',
    why: 'a delete hides concurrently added elements',
    only: 'carts',
    edits: [
      {
        file: 'lib/server/node/command-wiring.ts',
        find: 'const body = (txn: Transaction): void => txn.reconcile(db, key);',
        replace: 'const body = (_one: Transaction): void => undefined;',
      },
    ],
  },
  {
    name: 'C5',
    why: 'a key shares an actor with its elements, so setting a TTL deletes them',
    only: 'carts',
    edits: [
      {
        file: 'lib/storage/replica/record-writer.ts',
        find: 'this.#dotSource = { actors,',
        replace: 'this.#dotSource = { actors: new ElementActorAllocator(actors),',
      },
    ],
  },
  {
    name: 'C6',
    why: 'recreating an expired key does not supersede its old elements',
    only: 'sessions',
    edits: [
      {
        file: 'lib/replication/transactions/key-elements.ts',
        find: 'return joinVectors(vv, elements);',
        replace: 'return vv;',
      },
    ],
  },
  {
    name: 'C7',
    why: 'an expired key hides elements that are written after it expired',
    only: 'sessions',
    edits: [
      {
        file: 'lib/replication/transactions/key-elements.ts',
        find: '    const dot = this.#meta.issue(vv);\n',
        replace:
          '    const dot = this.#meta.issue(vv);\n    expireAtMs ||= this.#meta.record.siblings[0]?.expireAtMs ?? 0;\n',
      },
    ],
  },
  {
    name: 'C8',
    why: 'a deleted key counts as empty even if its owners still have element rows',
    only: 'carts',
    edits: [
      {
        file: 'lib/storage/replica/dead-element-cleaner.ts',
        find: "if (meta.isElement || !this.#replica.rows.mayHoldElements(meta)) return 'empty';",
        replace: "if (meta !== undefined) return 'empty';",
      },
    ],
  },
  {
    name: 'C9',
    why: 'a missing element counts as removed once a later write by its actor has been seen',
    only: 'carts',
    edits: [
      {
        file: 'lib/storage/replica/collections/collection.ts',
        find: '    this.#setValue(kind, name, this.#valueOf(kind, name, row));\n',
        replace:
          '    const isOld = row && versionVectorIn(row).every((dot) => coversDot(this.seen, dot));\n    if (isOld && !this.of(kind).has(name)) return;\n    this.#setValue(kind, name, this.#valueOf(kind, name, row));\n',
      },
    ],
  },
  {
    name: 'C10',
    why: 'the element actor survives a crash, so a delete covers writes that the node has lost',
    only: 'amnesia',
    edits: [
      {
        file: 'lib/storage/records/actor-allocator.ts',
        find: '    return { actor: this.#actors.epoch, localActors: noActors };',
        replace: '    return { actor: 7, localActors: noActors };',
      },
    ],
  },
  {
    name: 'C11',
    why: 'a node keeps trusting its replica after its disk has lost element rows',
    only: 'amnesia',
    edits: [
      {
        file: 'lib/replication/reads/element-reads.ts',
        find: 'const mayBeDamaged = damage.isPossible &&',
        replace: 'const mayBeDamaged = false &&',
      },
      {
        file: 'lib/storage/replica/replica.ts',
        find: 'onCorruption: () => this.actors.renew(),',
        replace: 'onCorruption: () => undefined,',
      },
    ],
  },
  {
    name: 'C12',
    why: 'a string is deleted together with an empty sibling collection left by a TTL change',
    only: 'overwrites',
    spec: 'spec/replication/transactions/reconcile.spec.ts',
    edits: [
      {
        file: 'lib/replication/transactions/reconcile.ts',
        find: '    if (visibleSibling(others, nowMs) !== undefined) return others;\n',
        replace: '',
      },
    ],
  },
  {
    name: 'C13',
    why: 'a string hides concurrently added elements',
    only: 'overwrites',
    edits: [
      {
        file: 'lib/replication/transactions/reconcile.ts',
        find: 'if (kind === 0 || compareVersions(',
        replace: 'if (kind >= 0 || compareVersions(',
      },
    ],
  },
  {
    name: 'C14',
    why: 'removing the last locally known element also deletes elements that the owner missed',
    spec: 'spec/sim/emptied-keys.slow.spec.ts',
    edits: [
      {
        file: 'lib/replication/transactions/emptied-keys.ts',
        find: 'if (owners === undefined) return true;',
        replace: 'if (owners === undefined || count > 0) return true;',
      },
    ],
  },
  {
    name: 'C15',
    why: 'the chunks of a snapshot share a hash, so they cancel out in their Merkle leaf',
    only: 'overwrites',
    edits: [
      {
        file: 'lib/storage/records/record-hash.ts',
        find: 'if (!isChunkKey(storageKey)) return 0;',
        replace: 'if (at > 0) return 0;',
      },
    ],
  },
  {
    name: 'C16',
    why: 'the coordinator writes elements while its metadata record is stale or missing',
    spec: 'spec/sim/stale-metadata.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/load/quorum-loader.ts',
        find: 'if (this.#isBehind(recordKey, record))',
        replace: 'if (this.#isBehind(recordKey, record) && r < 0)',
      },
    ],
  },
  {
    name: 'stale-metadata-trusted',
    why: 'a coordinator without element rows keeps the metadata of a deleted collection',
    spec: 'spec/sim/stale-metadata.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/load/quorum-loader.ts',
        find: 'if (this.#isBehind(recordKey, record))',
        replace: 'if (holdsCollection(record) && this.#isBehind(recordKey, record))',
      },
    ],
  },
  {
    name: 'XS1',
    why: 'a consumer group skips entries that arrive behind its last ID',
    only: 'queues',
    edits: [
      {
        file: 'lib/commands/stream/late-entries.ts',
        find: 'if (checked >= lastId) return [];',
        replace: 'return [];',
      },
    ],
  },
  {
    name: 'XS2',
    why: 'a late entry goes unnoticed while its stream stays cached',
    only: 'queues',
    edits: [
      {
        file: 'lib/commands/stream/late-entries.ts',
        find: 'if (id > this.highestId) return;',
        replace: 'return;',
      },
    ],
  },
  {
    name: 'XS3',
    why: "one writer's delivered range hides the entries of another",
    only: 'queues',
    edits: [
      {
        file: 'lib/commands/stream/delivery-history.ts',
        find: 'found?.writer === writer && found.after < id',
        replace: 'ranges.some((range) => range.after < id && id <= range.last)',
      },
    ],
  },
  {
    name: 'XS4',
    why: "the delivery history omits other writers' entries, so they are delivered repeatedly",
    only: 'queues',
    edits: [
      {
        file: 'lib/commands/stream/delivery.ts',
        find: 'if (origin === undefined) continue;',
        replace: 'if (origin?.writer !== self) continue;',
      },
    ],
  },
  {
    name: 'index-skips-journal',
    why: 'an index is reopened without the writes since its last checkpoint',
    only: 'carts',
    edits: [
      {
        file: 'lib/storage/replica/indexes/index-manager.ts',
        find: '    this.directory.journal(entry, suffix);\n',
        replace: '',
      },
    ],
  },
  {
    name: 'index-keeps-purged',
    why: 'a reopened index takes a removed element without a row for one that is in a chunk',
    only: 'combinations',
    edits: [
      {
        file: 'lib/storage/replica/collections/index-recovery.ts',
        find: 'else if (key[metaKeyBytes] === kind && collection.of(kind).has(name))',
        replace: 'else if (false)',
      },
    ],
  },
  {
    name: 'index-keeps-reaped',
    why: 'the same in a ring, once the owners have reaped the tombstone',
    only: 'combinations-ring',
    edits: [
      {
        file: 'lib/storage/replica/collections/index-recovery.ts',
        find: 'else if (key[metaKeyBytes] === kind && collection.of(kind).has(name))',
        replace: 'else if (false)',
      },
    ],
  },
  {
    name: 'index-drops-chunked',
    why: 'a reopened index takes an element of a chunk for a removed one, because it has no row',
    only: 'combinations',
    edits: [
      {
        file: 'lib/storage/replica/collections/index-recovery.ts',
        find: 'if (withoutRow.size > 0 && (await',
        replace: 'if (false && (await',
      },
    ],
  },
  {
    name: 'cursor-trusts-skipped',
    why: 'a cursor does not verify the blocks of deleted rows that LevelDB has skipped',
    spec: 'spec/storage/engine/table-guard.spec.ts',
    edits: [
      {
        file: 'lib/storage/engine/level/level-view.ts',
        find: 'this.#check.covers(lastKey)',
        replace: 'true',
      },
    ],
  },
  {
    name: 'moves-damaged',
    why: 'a single node moves or empties a collection that has corrupt elements',
    spec: 'spec/sim/corruption.slow.spec.ts',
    edits: [
      {
        file: 'lib/replication/transactions/transaction-view.ts',
        find: 'if (this.#hasOpenedDamaged) throw',
        replace: 'if (false) throw',
      },
    ],
  },
  {
    name: 'trusts-damaged-block',
    why: 'a coordinator that has found a damaged block still relies on its copy',
    spec: 'spec/sim/corruption.slow.spec.ts',
    edits: [
      {
        file: 'lib/storage/engine/store.ts',
        find: 'this.verified.pending || this.#check.isSuspect',
        replace: 'this.verified.pending',
      },
    ],
  },
  {
    name: 'trusts-old-hashes',
    why: 'a coordinator that has found a damaged block compares the hashes from before the damage',
    spec: 'spec/sim/corruption.slow.spec.ts',
    edits: [{ file: 'lib/server/node/node.ts', find: 'replica.assumeLoss()', replace: '{}' }],
  },
  {
    name: 'repair-awaits-proposal',
    why: 'the repair of a corrupt row waits for a proposal that cannot be applied without it',
    spec: 'spec/sim/regressions.spec.ts',
    edits: [
      {
        file: 'lib/replication/reads/record-repair.ts',
        find: '{ skipsProposals: true }',
        replace: '{}',
      },
    ],
  },
];
