/** Mutants for link renewal and ring-wide users. */

import type { Mutant } from './mutant-types.ts';

export const securityMutants: readonly Mutant[] = [
  {
    name: 'LR1',
    why: 'a renewed link sends before the old one has drained',
    only: 'renewals',
    edits: [
      {
        file: 'lib/cluster/transport/peer-link.ts',
        find: 'if (this.#predecessor !== undefined) return;',
        replace: '',
      },
    ],
  },
  {
    name: 'LR2',
    why: 'a link that cannot be renewed stays open',
    only: 'renewals',
    edits: [
      {
        file: 'lib/cluster/transport/peer-link.ts',
        find: 'if (this.isStale) this.#staleMs += elapsedMs;',
        replace: '',
      },
    ],
  },
  {
    name: 'RU1',
    why: 'the latest history of a user wins instead of being merged',
    only: 'users',
    edits: [
      {
        file: 'lib/server/ring-users/user-replica.ts',
        find: 'mergeHistories(ours, theirs)',
        replace: '(ours.at(-1)?.atMs ?? 0) >= (theirs.at(-1)?.atMs ?? 0) ? ours : theirs',
      },
    ],
  },
  {
    name: 'RU2',
    why: 'users are acknowledged without being synced',
    only: 'users',
    edits: [{ file: 'lib/server/ring-users/user-row.ts', find: ', store.sync()]', replace: ']' }],
  },
  {
    name: 'RU3',
    why: 'a minority may change users',
    only: 'users',
    edits: [
      {
        file: 'lib/server/ring-users/ring-users.ts',
        find: '2 * counted.length > retained.length',
        replace: 'true',
      },
    ],
  },
];
