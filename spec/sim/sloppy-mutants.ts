/** Mutants for the rules "sloppy writes", "provisional metadata" and "ordered handoff". */

export const sloppyMutants = [
  {
    name: 'SW1',
    why: 'partial hints count toward R',
    only: 'sloppy',
    edits: [
      {
        file: 'lib/storage/replica/hint-store.ts',
        find: "!hints.some(({ kind }) => kind === requiredKind || requiredKind === 'any')",
        replace: 'hints.length === 0',
      },
    ],
  },
  {
    name: 'SW2',
    why: 'a fallback accepts removals',
    only: 'sloppy',
    edits: [
      {
        file: 'lib/commands/keyspace/sloppy-commands.ts',
        find: "return 'owner';",
        replace: "return 'anywhere';",
      },
    ],
  },
  {
    name: 'SW3',
    why: 'writes ignore the strict mode of their connection',
    only: 'sloppy',
    edits: [
      {
        file: 'lib/commands/keyspace/sloppy-commands.ts',
        find: 'quorumPolicy(session.strict, scopeOf(',
        replace: 'quorumPolicy(undefined, scopeOf(',
      },
    ],
  },
  {
    name: 'SW4',
    why: 'a sloppy write does not mark its metadata as provisional',
    only: 'sloppy',
    edits: [
      {
        file: 'lib/replication/pipeline/execute/sloppy-execution.ts',
        find: 'if (marked) view',
        replace: 'if (false) view',
      },
    ],
  },
  {
    name: 'SW5',
    why: 'an expiry also supersedes the elements written after it',
    only: 'unfenced-sloppy',
    edits: [
      {
        file: 'lib/storage/records/provisional-metadata.ts',
        find: 'Math.min(timestamp, expiredUpTo)',
        replace: 'expiredUpTo && timestamp',
      },
    ],
  },
  {
    name: 'SW6',
    why: 'an expiry supersedes no elements if the key was written after it',
    only: 'sloppy',
    edits: [
      {
        file: 'lib/storage/records/provisional-metadata.ts',
        find: 'joinVectors(record.vv, expired)',
        replace: 'record.vv',
      },
    ],
  },
  {
    name: 'SW7',
    why: 'the hints of a large collection are delivered newest first',
    only: 'sloppy',
    edits: [
      {
        file: 'lib/replication/handoff/hint-batches.ts',
        find: 'a.timestamp - b.timestamp',
        replace: 'b.timestamp - a.timestamp',
      },
    ],
  },
  {
    name: 'SW8',
    why: 'a drain supersedes sloppy writes that it has not seen',
    only: 'sloppy',
    edits: [
      {
        file: 'lib/replication/transactions/transaction-view.ts',
        find: 'isDrain && must',
        replace: 'false && must',
      },
    ],
  },
  {
    name: 'SW9',
    why: 'a write on a fallback does not wake the cleanup',
    only: 'sloppy',
    edits: [
      {
        file: 'lib/storage/replica/hint-store.ts',
        find: 'this.unownedWrites += 1;',
        replace: '',
      },
    ],
  },
  {
    name: 'sloppy-trusts-expiry',
    why: 'a sloppy write supersedes the elements of a key that has expired on its side',
    spec: 'spec/sim/partition-merges.spec.ts',
    edits: [
      {
        file: 'lib/replication/transactions/key-elements.ts',
        find: 'this.#isExpired() && this.#changes.isSloppy',
        replace: 'false',
      },
      {
        file: 'lib/replication/transactions/key-elements.ts',
        find: 'this.#isExpired() && !this.#changes.isSloppy',
        replace: 'this.#isExpired()',
      },
    ],
  },
  {
    name: 'recreation-forgets-expiry',
    why: 'items that expired while they were in hints return in a recreated key',
    spec: 'spec/sim/partition-merges.spec.ts',
    edits: [
      {
        file: 'lib/replication/transactions/key-elements.ts',
        find: 'expiredUpTo > 0 ?',
        replace: 'false ?',
      },
    ],
  },
  {
    name: 'sloppy-set-hidden',
    why: 'a SET that cannot see the collection does not supersede it',
    spec: 'spec/sim/partition-merges.spec.ts',
    edits: [
      {
        file: 'lib/replication/transactions/key-time-writes.ts',
        find: 'isBlindSet(update) && owners.mayMissWrites(recordKey)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'sloppy-add-hides-string',
    why: 'a sloppy write brings back a collection that a string has replaced',
    spec: 'spec/sim/partition-merges.spec.ts',
    edits: [
      {
        file: 'lib/storage/records/provisional-metadata.ts',
        find: "inherited.order > keyTimeOf(record, 'ended')",
        replace: 'true',
      },
    ],
  },
  {
    name: 'old-expiry-applied-again',
    why: 'a later resolution removes the items that a sloppy extension had kept',
    spec: 'spec/sim/partition-merges.spec.ts',
    edits: [
      {
        file: 'lib/storage/records/provisional-metadata.ts',
        find: 'hasOlderElements || record.siblings.some((one) => isSuperseded(one, record))',
        replace: 'true',
      },
    ],
  },
  {
    name: 'sloppy-increment-cancels',
    why: 'an increment cancels the total of a counter that has expired on its side',
    spec: 'spec/sim/partition-merges.spec.ts',
    edits: [
      {
        file: 'lib/replication/transactions/transaction-view.ts',
        find: 'this.isSloppy && isIncrement(update)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'field-expiry-overwrites',
    why: 'a change of a field expiry counts as a new value',
    spec: 'spec/sim/partition-merges.spec.ts',
    edits: [
      {
        file: 'lib/commands/keyspace/hash-view.ts',
        find: 'this.elements.keep(',
        replace: 'this.elements.set(',
      },
    ],
  },
  {
    name: 'field-header-not-a-number',
    why: 'increments of a field with an expiry overwrite each other',
    spec: 'spec/sim/broken-links.spec.ts',
    edits: [
      {
        file: 'lib/storage/records/element-values.ts',
        find: 'return expireAtMs === 0\n    ? sibling',
        replace: 'return expireAtMs >= 0\n    ? sibling',
      },
    ],
  },
  {
    name: 'bulk-removal-adds-again',
    why: 'the elements that a bulk removal keeps count as new additions',
    spec: 'spec/sim/partition-merges.spec.ts',
    edits: [
      {
        file: 'lib/replication/transactions/key-elements.ts',
        find: 'originals[at]',
        replace: 'undefined',
      },
    ],
  },
  {
    name: 'old-removal-hides-snapshot',
    why: 'a removal from an earlier generation of the key applies to its new base snapshot',
    spec: 'spec/storage/replica/snapshot-loader.spec.ts',
    edits: [
      {
        file: 'lib/storage/records/released-markers.ts',
        find: ' || coversDot(vv, dot)',
        replace: '',
      },
    ],
  },
  {
    name: 'snapshot-hides-removal',
    why: 'a removal does not apply to a base snapshot that it has not seen',
    spec: 'spec/sim/partition-merges.spec.ts',
    edits: [
      {
        file: 'lib/storage/replica/collections/snapshot-loader.ts',
        find: 'dot.timestamp < overriddenAt',
        replace: 'false',
      },
    ],
  },
  {
    name: 'large-drain-covers-hints',
    why: 'a drain of a large collection supersedes sloppy writes that it has not seen',
    spec: 'spec/sim/sloppy-handoff.spec.ts',
    edits: [
      {
        file: 'lib/replication/transactions/emptied-keys.ts',
        find: 'hadSloppyWrites && owners',
        replace: 'false && owners',
      },
    ],
  },
] as const;
