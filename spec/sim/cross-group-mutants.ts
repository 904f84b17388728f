/** Mutants for cross-group transactions. */

import type { Mutant } from './mutant-types.ts';

export const crossGroupMutants: readonly Mutant[] = [
  {
    name: 'cross-group-shows-part',
    why: 'plain reads see one group of a transaction before another has it',
    only: 'unfenced-cross-group',
    edits: [
      {
        file: 'lib/replication/locks/hidden-keys.ts',
        find: 'if (this.#commits.has(name)) return;',
        replace: 'if (name) return;',
      },
    ],
  },
  {
    name: 'cross-group-compares-again',
    why: 'a participant compares its keys with a quorum again after every time slice',
    spec: 'spec/sim/cross-group.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/modes/participant-mode.ts',
        find: '!records.isSpeculative && records.areLocal(request)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'cross-group-keeps-results',
    why: 'remote results are reused under a later lease',
    only: 'cross-group',
    edits: [
      {
        file: 'lib/replication/transactions/remote-logs.ts',
        find: 'if (lease !== this.#lease) this.#lease = undefined;',
        replace: '',
      },
    ],
  },
  {
    name: 'cross-group-extends-unlocked',
    why: 'a key that a script discovers is used although its lease was refused',
    only: 'unfenced-cross-group',
    edits: [
      {
        file: 'lib/replication/locks/leases.ts',
        find: 'if (!leadership.grantsLeases || !this.#locks.areFree(ownSlots)) return false;',
        replace: 'if (!this.#locks.areFree(ownSlots)) return true;',
      },
    ],
  },
];
