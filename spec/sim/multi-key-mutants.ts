/** Mutants for the atomicity of MSET, MGET and DEL. */

import type { Mutant } from './mutant-types.ts';

export const multiKeyMutants: readonly Mutant[] = [
  {
    name: 'MK1',
    why: 'MSET and DEL run key by key within a group',
    only: 'multi-key',
    edits: [
      {
        file: 'lib/commands/transactions/multi-key.ts',
        find: 'maxRingWriteBytes = 16 * 1024 * 1024',
        replace: 'maxRingWriteBytes = 0',
      },
    ],
  },
  {
    name: 'MK2',
    why: 'MGET accepts values that changed between its two quorum reads',
    only: 'unfenced-multi-key',
    edits: [
      {
        file: 'lib/replication/reads/atomic-reads.ts',
        find: 'versions.get(id)?.equals(encodeCausalState(record))',
        replace: 'true',
      },
    ],
  },
  {
    name: 'MK3',
    why: 'a large MGET on a single node reads its slices without a snapshot',
    only: 'multi-key',
    edits: [
      {
        file: 'lib/commands/string/mget.ts',
        find: 'if (access) return',
        replace: 'if (false) return',
      },
    ],
  },
];
