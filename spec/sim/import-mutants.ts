/** Mutants for live imports. */

import type { Mutant } from './mutant-types.ts';

const cutover = 'spec/sim/cutover.spec.ts';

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
    'lib/server/live-import/import-store.ts',
    'isActive ? startedAtMs : undefined',
    'undefined',
  ),
  {
    name: 'import-repeats-uncertain',
    why: 'a write of unknown outcome is retried',
    spec: 'spec/sim/imports.spec.ts',
    edits: [
      {
        file: 'lib/server/live-import/ring-writer.ts',
        find: "if (code === 'uncertain' ||",
        replace: "if (code === 'uncertain') return; if (",
      },
    ],
  },
  mutant(
    'import-keeps-resume-point',
    'a crash resumes from the resume point of an earlier shutdown',
    'lib/server/live-import/live-import.ts',
    '{ record, checkpoint: undefined }',
    '{ record }',
  ),
  {
    name: 'import-keeps-stale-keys',
    why: 'a new snapshot is loaded over the old data',
    spec: 'spec/sim/imports.spec.ts',
    edits: [
      {
        file: 'lib/server/live-import/live-import.ts',
        find: 'if (mayErase) await flushDataset(call);',
        replace: '',
      },
    ],
  },
  mutant(
    'import-without-majority',
    'an importer that missed the cutover keeps writing',
    'lib/server/live-import/applier.ts',
    '!(await this.#authority.confirm())',
    'false',
  ),
  {
    name: 'cutover-ignores-peer-sizes',
    why: 'an import ends although another member would evict',
    spec: cutover,
    edits: [
      {
        file: 'lib/server/live-import/import-exchange.ts',
        find: 'if (message.size !== undefined) this.#sizes.set(from, message.size);',
        replace: '',
      },
    ],
  },
  {
    name: 'cutover-trusts-absent-member',
    why: 'a member that is down is judged by its size before it went down',
    spec: cutover,
    edits: [
      {
        file: 'lib/server/live-import/import-exchange.ts',
        find: ' || ring.isDown(member) ? largest',
        replace: ' ? largest',
      },
    ],
  },
  {
    name: 'cutover-trusts-link',
    why: 'an import ends although the source has writes that never arrived',
    spec: cutover,
    edits: [
      {
        file: 'lib/server/live-import/follower.ts',
        find: 'end?.offset ?? this.#received',
        replace: 'this.#received',
      },
    ],
  },
  {
    name: 'cutover-without-importer',
    why: 'an import ends unnoticed while the importing node is down',
    spec: cutover,
    edits: [
      {
        file: 'lib/server/live-import/live-import.ts',
        find: ': [importerDown])',
        replace: ': [])',
      },
    ],
  },
  {
    name: 'load-ignores-peer-evictions',
    why: 'a load succeeds although another member evicts its keys',
    spec: cutover,
    edits: [
      {
        file: 'lib/commands/load/eviction-watch.ts',
        find: 'imports?.memberSizes() ?? ',
        replace: '',
      },
    ],
  },
  {
    name: 'import-asks-one-master',
    why: 'a migration between two other shards of the source goes unnoticed',
    spec: 'spec/server/live-import/source-shards.spec.ts',
    edits: [
      {
        file: 'lib/server/live-import/source-cluster.ts',
        find: '!views.every(isSteady)',
        replace: 'views.length < 0',
      },
    ],
  },
];
