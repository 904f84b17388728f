/**
 * Inspects data directories in a child process, because opening a corrupt one may abort the
 * process.
 */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { root } from '../../support/root.ts';
import type { InspectionOutcome } from './inspect-store.ts';

export interface InspectionResult {
  /** The signal that killed the child, or null if it exited by itself. */
  readonly signal: string | null;
  /** One result for each directory that the child finished inspecting. */
  readonly outcomes: readonly InspectionOutcome[];
}

export function inspectInChild(
  directories: readonly string[],
  salvages = false,
): Promise<InspectionResult> {
  const script = join(root, 'spec', 'storage', 'engine', 'inspect-store.ts');
  const parameters = [script, String(salvages), ...directories];
  return new Promise((resolve) => {
    const child = execFile(process.execPath, parameters, (_error, stdout) => {
      const lines = stdout.split('\n').filter((line) => line !== '');
      resolve({ signal: child.signalCode, outcomes: lines.map((line) => JSON.parse(line)) });
    });
  });
}
