/** Mutants for snapshots of the ring. */

import type { Mutant } from './mutant-types.ts';

function mutant(name: string, why: string, file: string, find: string, replace: string): Mutant {
  const edits = [{ file: `lib/replication/${file}`, find, replace }];
  return { name, why, spec: 'spec/sim/snapshots.spec.ts', edits };
}

export const snapshotMutants: readonly Mutant[] = [
  mutant(
    'snapshot-without-pause',
    'writes continue while the members take their views',
    'snapshots/snapshot-service.ts',
    'gate.close();',
    '',
  ),
  mutant(
    'snapshot-ignores-unpaused-member',
    'a member that the saving node cannot reach keeps writing',
    'snapshots/ring-snapshot.ts',
    '!paused.has(id)',
    '!paused.has(id) && false',
  ),
  mutant(
    'snapshot-from-too-few-owners',
    'a dump continues although the views of most owners are gone',
    'snapshots/ring-snapshot.ts',
    '.length >= needed;\n    if (![',
    '.length >= 0 * needed;\n    if (![',
  ),
];
