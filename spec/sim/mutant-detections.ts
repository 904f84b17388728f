/** Remembers the seed or the test that last detected each mutant, because finding it can take minutes. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../support/root.ts';
import { mutants } from './mutants.ts';

/** A seed, or text from the title of a test. */
type Detection = number | string;

const file = join(root, 'spec/sim/mutant-detections.json');
const detections = new Map<string, Detection>(
  Object.entries(JSON.parse(readFileSync(file, 'utf8'))),
);

export const knownDetections: ReadonlyMap<string, Detection> = detections;

/** Rewrites the file if the detection is new, leaving out mutants that no longer exist. */
export function rememberDetection(mutant: string, detection: Detection): void {
  if (detections.get(mutant) === detection) return;
  detections.set(mutant, detection);
  const byName = Object.fromEntries(mutants.map(({ name }) => [name, detections.get(name)]));
  writeFileSync(file, `${JSON.stringify(byName, undefined, 2)}\n`);
}
