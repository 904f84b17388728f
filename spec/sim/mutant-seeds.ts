/** Remembers the seed that last detected each mutant, because finding one can take ten minutes. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../support/root.ts';
import { mutants } from './mutants.ts';

const file = join(root, 'spec/sim/mutant-seeds.json');
const seeds = new Map<string, number>(Object.entries(JSON.parse(readFileSync(file, 'utf8'))));

export const knownSeeds: ReadonlyMap<string, number> = seeds;

/** Rewrites the file if the seed is new, leaving out mutants that no longer exist. */
export function rememberSeed(mutant: string, seed: number): void {
  if (seeds.get(mutant) === seed) return;
  seeds.set(mutant, seed);
  const byName = Object.fromEntries(mutants.map(({ name }) => [name, seeds.get(name)]));
  writeFileSync(file, `${JSON.stringify(byName, undefined, 2)}\n`);
}
