/** Deliberate bugs in hash field expiry and eviction. */
import type { Mutant } from './mutant-types.ts';

const fields = 'spec/sim/field-expiry.spec.ts';
const eviction = 'spec/sim/eviction.spec.ts';

export const expiryMutants: readonly Mutant[] = [
  {
    name: 'hlen-counts-expired',
    why: 'HLEN counts expired fields until they are removed',
    spec: fields,
    edits: [
      {
        file: 'lib/commands/keyspace/hash-view.ts',
        find: 'return this.elements.size - this.expiredCount;',
        replace: 'return this.elements.size;',
      },
    ],
  },
  {
    name: 'chunk-entry-not-renewed',
    why: 'only the first fields of a chunk are removed when they expire',
    spec: fields,
    edits: [
      {
        file: 'lib/storage/replica/field-sweeper.ts',
        find: '[...changes, ...successor]',
        replace: 'changes',
      },
    ],
  },
  {
    name: 'waitaof-skips-sync',
    why: 'WAITAOF counts copies without syncing them',
    spec: fields,
    edits: [{ file: 'lib/commands/server/wait.ts', find: 'deps.disk.sync(),', replace: 'true,' }],
  },
  {
    name: 'reads-not-reported',
    why: "a key's other owners do not learn that it is in use",
    spec: eviction,
    edits: [
      {
        file: 'lib/replication/eviction/usage-exchange.ts',
        find: 'for (const access of accesses) this.onAccess(access);',
        replace: '',
      },
    ],
  },
  {
    name: 'pressure-not-reported',
    why: 'a node accepts writes for owners that are over their limit',
    spec: eviction,
    edits: [
      {
        file: 'lib/replication/eviction/memory-limit.ts',
        find: 'this.#exchange.announce(this.#pressure);',
        replace: '',
      },
    ],
  },
];
