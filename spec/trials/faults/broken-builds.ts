/**
 * Deliberately broken builds: what the suite must not let pass. Each is compiled from a copy of
 * lib/ with a few places changed.
 */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import type { Mutant } from '../../sim/mutants.ts';
import { plantMutant } from '../../sim/plant.ts';

export const brokenBuilds: readonly Mutant[] = [
  {
    name: 'ack-before-replication',
    why: 'a write is acknowledged as soon as one node has it',
    edits: [
      {
        file: 'lib/replication/coordinator/common/put-core.ts',
        find: 'this.#w = w;',
        replace: 'this.#w = Math.min(1, w);',
      },
      {
        file: 'lib/replication/coordinator/writes/bundled-writes.ts',
        find: 'Math.min(this.#needs.w, this.#owners.length)',
        replace: 'Math.min(1, this.#needs.w)',
      },
    ],
  },
  {
    name: 'hints-dropped',
    why: 'a node drops what it kept for another one as soon as that is back',
    edits: [
      {
        file: 'lib/replication/handoff/handoff.ts',
        find: 'await pushSynced(this.#parts, place, record, to);',
        replace: 'await pushSynced(this.#parts, place, record, to.slice(0, 0));',
      },
    ],
  },
  {
    name: 'siblings-by-wall-clock',
    why: 'of concurrent values the latest is kept, and the others go',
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
    why: 'each node forgets a delete after five seconds, whatever node is away',
    edits: [
      {
        file: 'lib/replication/antientropy/reaper.ts',
        find: 'if (!ring.isWhole || ',
        replace: 'if (',
      },
      {
        file: 'lib/replication/antientropy/reaper.ts',
        find: 'await this.#owners.agreed(owners, some);',
        replace: 'some;',
      },
      {
        file: 'lib/replication/antientropy/reaper.ts',
        find: 'system.clock.monotonicMs() - this.#ports.waitMs;',
        replace: 'system.clock.monotonicMs() - 5000;',
      },
      {
        file: 'lib/replication/antientropy/reaper.ts',
        find: 'const answers = await this.#owners.askAll(holders, kind, [], here);',
        replace: 'const answers: readonly Buffer[] = [];',
      },
      {
        file: 'lib/replication/antientropy/reaper.ts',
        find: 'await this.#owners.askAll(batch.owners, syncKinds.forget, still, here);',
        replace:
          'await this.#owners.askAll(batch.owners, syncKinds.forget, still, here).catch(() => []);',
      },
    ],
  },
];

export interface BrokenBuild {
  /** The program, as `dist/main.js`. */
  readonly entry: string;
  remove(): Promise<void>;
}

export async function breakBuild(name: string): Promise<BrokenBuild> {
  const { directory, remove } = await plantMutant(name, brokenBuilds);
  const bundle = join(directory, 'scripts', 'bundle.sh');
  execFileSync('npx', ['--no', '--', 'sh', bundle], { cwd: directory, stdio: 'inherit' });
  return { entry: join(directory, 'dist', 'main.js'), remove };
}
