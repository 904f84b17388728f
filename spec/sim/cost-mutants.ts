/** Mutants for the shortcuts that make a ring cheaper. */

import type { Mutant } from './mutant-types.ts';

export const costMutants: readonly Mutant[] = [
  {
    name: 'segments-without-anchor',
    why: 'edits that outlive their string are shown as a string',
    spec: 'spec/sim/segments.spec.ts',
    edits: [
      {
        file: 'lib/model/strings/segments.ts',
        find: 'const anchor = source.get(name);',
        replace: "const anchor = source.get(name) ?? '\\x01\\x0c';",
      },
    ],
  },
  {
    name: 'one-generation-of-segments',
    why: 'strings that were split concurrently share their segments',
    spec: 'spec/sim/segments.spec.ts',
    edits: [
      {
        file: 'lib/model/strings/segments.ts',
        find: '.timestamp(dot.timestamp).u48(dot.actor)',
        replace: '.timestamp(1).u48(1)',
      },
    ],
  },
  {
    name: 'read-of-segments-overtaken',
    why: 'a pipelined write overtakes the second step of a read',
    spec: 'spec/sim/segments.spec.ts',
    edits: [
      {
        file: 'lib/replication/frontend/node-coordinator.ts',
        find: 'if (!isSingleNode()) return ring.read(db, key, options);',
        replace: 'if (ring) return this.read(db, key, options);',
      },
    ],
  },
  {
    name: 'undeclared-key-unchecked',
    why: 'an incomplete coordinator opens an undeclared key at once',
    spec: 'spec/sim/undeclared-keys.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/load/ordered-load.ts',
        find: '!holdings.isComplete(slot) || this.batch',
        replace: 'this.batch',
      },
    ],
  },
  {
    name: 'undeclared-slot-unlocked',
    why: 'a script uses a key in another slot without locking and claiming it',
    spec: 'spec/sim/undeclared-keys.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/load/ordered-load.ts',
        find: '!this.#extender.claimAtOnce(state, slot)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'failed-fetch-trusted',
    why: 'a coordinator is complete although it could not fetch the slot',
    spec: 'spec/sim/fetched-slots.spec.ts',
    edits: [
      {
        file: 'lib/replication/ordered/slot-holdings.ts',
        find: 'if (hasAll) this',
        replace: 'this',
      },
    ],
  },
  {
    name: 'fetch-skips-records',
    why: 'a fetch copies none of the records that only the voter has',
    spec: 'spec/sim/fetched-slots.spec.ts',
    edits: [
      {
        file: 'lib/replication/antientropy/exchange.ts',
        find: 'return theirs?.isCorrupt === false;',
        replace: 'return ours !== undefined;',
      },
    ],
  },
  {
    name: 'packed-tombstone-purged',
    why: 'the tombstone of a packed element is purged, so its value returns',
    spec: 'spec/sim/packs.spec.ts',
    edits: [
      {
        file: 'lib/storage/replica/record-maintenance.ts',
        find: 'if (packs.length === 0) return false;',
        replace: 'return false;',
      },
    ],
  },
  {
    name: 'concurrent-pack-dropped',
    why: 'metadata that replaces two creations drops their packs',
    spec: 'spec/sim/packs.spec.ts',
    edits: [
      {
        file: 'lib/storage/records/base-snapshots.ts',
        find: 'activeSnapshots(record), activePacks(record));',
        replace: 'activeSnapshots(record), activePacks(record).slice(0, 1));',
      },
    ],
  },
  {
    name: 'lazy-under-memory-limit',
    why: 'a copy is delayed although its owner may evict keys for want of it',
    spec: 'spec/sim/spare-copies.spec.ts',
    edits: [
      {
        file: 'lib/replication/quorum/spare-copies.ts',
        find: 'if (settings().hasMemoryLimit) return undefined;',
        replace: '',
      },
    ],
  },
  {
    name: 'lazy-message-stranded',
    why: 'a lazy message waits until another one is sent',
    spec: 'spec/sim/spare-copies.spec.ts',
    edits: [
      {
        file: 'lib/cluster/transport/peer-link.ts',
        find: 'if (isLazy) this.#context.scheduleLazyFlush(this);',
        replace: '',
      },
    ],
  },
];
