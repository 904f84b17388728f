/**
 * Applies a mutant to a temporary copy of lib/ and spec/, so the production code needs no switches
 * for deliberate bugs. An edit that no longer matches the source is an error.
 */
import { cp, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { root } from '../support/root.ts';
import type { Mutant } from './mutant-types.ts';
import { mutants } from './mutants.ts';

export interface MutatedSourceTree {
  readonly directory: string;
  remove(): Promise<void>;
}

export async function applyMutant(
  name: string,
  candidates: readonly Mutant[] = mutants,
): Promise<MutatedSourceTree> {
  const mutant = candidates.find((row) => row.name === name);
  if (mutant === undefined) {
    throw new Error(
      `unknown mutant ${name}; available: ${candidates.map((row) => row.name).join(', ')}`,
    );
  }
  const directory = await mkdtemp(join(tmpdir(), 'redynamo-mutant-'));
  const remove = (): Promise<void> => rm(directory, { recursive: true, force: true });
  try {
    for (const part of ['lib', 'spec', 'scripts', 'package.json', 'tsconfig.json']) {
      await cp(join(root, part), join(directory, part), { recursive: true });
    }
    await symlink(join(root, 'node_modules'), join(directory, 'node_modules'));
    for (const edit of mutant.edits) await applyEdit(directory, mutant, edit);
  } catch (error) {
    await remove();
    throw error;
  }
  return { directory, remove };
}

async function applyEdit(
  directory: string,
  { name }: Mutant,
  { file, find, replace }: Mutant['edits'][number],
): Promise<void> {
  const path = join(directory, file);
  const source = await readFile(path, 'utf8');
  if (source.split(find).length !== 2) {
    throw new Error(`mutant ${name}: ${file} must contain this text exactly once: ${find}`);
  }
  await writeFile(
    path,
    source.replace(find, () => replace),
  );
}
