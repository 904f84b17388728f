/** Mutants for the shortcuts that make a ring cheaper. */

import type { Mutant } from './mutant-types.ts';

export const costMutants: readonly Mutant[] = [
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
];
