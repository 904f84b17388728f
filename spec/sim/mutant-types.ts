/** Describes a mutant: a deliberate bug, expressed as edits to the source text. */
import type { PlanKind } from './kinds.ts';

export interface MutantEdit {
  readonly file: string;
  /** The source text to replace, which must occur exactly once in the file. */
  readonly find: string;
  readonly replace: string;
}

export interface Mutant {
  readonly name: string;
  readonly why: string;
  /** The kind of plan that best exposes the bug. Defaults to the standard plans. */
  readonly only?: PlanKind;
  /** Number of runs within which the bug must be detected. Defaults to `mutantRuns`. */
  readonly runs?: number;
  /**
   * A test file that must fail, for a bug that the plans rarely or never reach. If `only` is set too,
   * `--plans` searches those plans instead.
   */
  readonly spec?: string;
  readonly edits: readonly MutantEdit[];
}
