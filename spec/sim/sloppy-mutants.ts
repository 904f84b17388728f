/** Mutants for the rules "sloppy writes", "provisional metadata" and "ordered handoff". */

export const sloppyMutants = [
  {
    name: 'SW1',
    why: 'partial hints count toward R',
    only: 'sloppy',
    edits: [
      {
        file: 'lib/storage/replica/hint-store.ts',
        find: "hints.every(({ kind }) => kind === 'partial')",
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
        file: 'lib/replication/pipeline/sloppy-execution.ts',
        find: 'if (marked) view',
        replace: 'if (false) view',
      },
    ],
  },
  {
    name: 'SW5',
    why: 'an expiry also supersedes the elements written after it',
    only: 'sloppy',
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
        find: 'this.fallbackWrites += 1;',
        replace: '',
      },
    ],
  },
] as const;
