/**
 * Deliberately broken builds that the fault suite must detect. Each is compiled from a copy of lib/
 * with a few edits.
 */

import { join } from 'node:path';
import { applyMutant } from '../../sim/apply-mutant.ts';
import { counterMutants } from '../../sim/counter-mutants.ts';
import type { Mutant } from '../../sim/mutant-types.ts';
import { bundle } from '../../support/released-build.ts';

export const brokenBuilds: readonly Mutant[] = [
  {
    name: 'ack-before-replication',
    why: 'a write is acknowledged as soon as one node has it',
    edits: [
      {
        file: 'lib/replication/quorum/write-quorum-tracker.ts',
        find: 'this.#w = w;',
        replace: 'this.#w = Math.min(1, w);',
      },
    ],
  },
  {
    name: 'hints-dropped',
    why: 'hints are dropped instead of delivered when their target returns',
    edits: [
      {
        file: 'lib/replication/handoff/hinted-handoff.ts',
        find: 'await pushTransactionDurably(this.#deps, batch, to);',
        replace: 'await pushTransactionDurably(this.#deps, batch, to.slice(0, 0));',
      },
    ],
  },
  {
    name: 'siblings-by-wall-clock',
    why: 'concurrent values are resolved by last-write-wins instead of kept as siblings',
    edits: [
      {
        file: 'lib/model/causal/record.ts',
        find: '  const unchanged =\n    vv === a.vv &&',
        replace:
          '  siblings.sort((x, y) => y.order - x.order).splice(1);\n' +
          '  const unchanged =\n    vv === a.vv &&',
      },
    ],
  },
  {
    name: 'tombstones-by-age',
    why: 'tombstones are purged after five seconds, even while a node is down',
    edits: [
      {
        file: 'lib/replication/antientropy/reaper.ts',
        find: 'if (!ring.isHealthy) return;',
        replace: '',
      },
      {
        file: 'lib/replication/antientropy/reaper.ts',
        find: 'await this.#owners.agreed(owners, subset);',
        replace: 'subset;',
      },
      {
        file: 'lib/replication/antientropy/reaper.ts',
        find: 'system.clock.monotonicMs() - graceMs;',
        replace: 'system.clock.monotonicMs() - 5000;',
      },
      {
        file: 'lib/replication/antientropy/reaper.ts',
        find: 'this.#owners.straySlots(this.#deps.ring.holders, isRecent)',
        replace: 'this.#owners.straySlots([], isRecent)',
      },
      {
        file: 'lib/replication/antientropy/reaper.ts',
        find: 'await this.#owners.purge(batch.owners, purgeable);',
        replace: 'await this.#owners.purge(batch.owners, purgeable).catch(() => {});',
      },
    ],
  },
  ...counterMutants.filter(({ name }) => name === 'lost-increments'),
];

export interface BrokenBuild {
  /** Path of the build's `dist/main.js`. */
  readonly entry: string;
  remove(): Promise<void>;
}

export async function createBrokenBuild(name: string): Promise<BrokenBuild> {
  const { directory, remove } = await applyMutant(name, brokenBuilds);
  bundle(directory);
  return { entry: join(directory, 'dist', 'main.js'), remove };
}
