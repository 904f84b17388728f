/** Deliberate bugs in hash field expiry and eviction. */
import type { Mutant } from './mutant-types.ts';

const fields = 'spec/sim/field-expiry.spec.ts';
const eviction = 'spec/sim/eviction.spec.ts';
const memoryLimit = 'spec/sim/memory-limit.spec.ts';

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
    edits: [
      {
        file: 'lib/commands/server/wait.ts',
        find: 'deps.disk.sync(),\n    isAlone',
        replace: 'true,\n    isAlone',
      },
    ],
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
  {
    name: 'libraries-evicted',
    why: 'the records of function libraries are candidates for eviction',
    spec: memoryLimit,
    edits: [
      {
        file: 'lib/replication/eviction/key-sampler.ts',
        find: 'if (db >= databases()) return undefined;',
        replace: '',
      },
    ],
  },
  {
    name: 'expired-elements-count',
    why: 'expired collections displace live keys while a member is down',
    spec: memoryLimit,
    edits: [
      {
        file: 'lib/storage/records/expired-elements.ts',
        find: 'isLiveState(state) ? shadowed : undefined',
        replace: 'undefined',
      },
    ],
  },
  {
    name: 'revived-elements-not-counted',
    why: 'a collection whose expiry was extended stays out of the data size',
    spec: memoryLimit,
    edits: [
      {
        file: 'lib/storage/replica/dead-element-cleaner.ts',
        find: 'if (wasExpired) this.#replica.elements.markCleared(meta);',
        replace: '',
      },
    ],
  },
  {
    name: 'working-copies-count',
    why: "a fallback evicts its own keys to make room for other nodes' keys",
    spec: memoryLimit,
    edits: [
      { file: 'lib/replication/eviction/evictor.ts', find: ' - this.#unowned.total', replace: '' },
    ],
  },
  {
    name: 'no-deadline-for-room',
    why: 'a write waits for as long as an owner is behind',
    spec: memoryLimit,
    edits: [
      {
        file: 'lib/replication/eviction/memory-limit.ts',
        find: 'clock.monotonicMs() >= deadlineMs',
        replace: 'deadlineMs < 0',
      },
    ],
  },
  {
    name: 'behind-forever',
    why: 'a node that cannot make room delays every write before it is refused',
    spec: memoryLimit,
    edits: [
      {
        file: 'lib/replication/eviction/memory-limit.ts',
        find: "< maxWaitMs() ? 'behind' : 'full'",
        replace: "< maxWaitMs() ? 'behind' : 'behind'",
      },
    ],
  },
];
