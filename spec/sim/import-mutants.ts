/** Mutants for live imports. */

import type { Mutant } from './mutant-types.ts';

function mutant(name: string, why: string, file: string, find: string, replace: string): Mutant {
  return {
    name,
    why,
    only: 'imports',
    edits: [{ file, find, replace }],
  };
}

export const importMutants: readonly Mutant[] = [
  mutant(
    'import-expires-keys',
    'a key expires before the command that extends it arrives',
    'lib/commands/import/import-store.ts',
    'isActive ? startedAtMs : undefined',
    'undefined',
  ),
  mutant(
    'import-repeats-uncertain',
    'a write of unknown outcome is retried',
    'lib/commands/import/ring-writer.ts',
    "if (code === 'uncertain' ||",
    "if (code === 'uncertain') return; if (",
  ),
  mutant(
    'import-keeps-checkpoint',
    'a crash resumes from the checkpoint of an earlier shutdown',
    'lib/commands/import/live-import.ts',
    '{ record, checkpoint: undefined }',
    '{ record }',
  ),
  mutant(
    'import-keeps-stale-keys',
    'a new snapshot is loaded over the old data',
    'lib/commands/import/live-import.ts',
    'if (mayErase) await flushDataset(call);',
    '',
  ),
  mutant(
    'import-without-majority',
    'an importer that missed the cutover keeps writing',
    'lib/commands/import/applier.ts',
    '!(await this.#authority.confirm())',
    'false',
  ),
];
