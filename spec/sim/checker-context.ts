/** The context and operation history that the checkers share. */

import type { CheckerDeps, TrackedOperation } from './checker-deps.ts';
import type { LayoutChangeChecker } from './layout-change-checker.ts';
import type { OperationState } from './requests.ts';

export interface CheckerContext extends CheckerDeps {
  readonly transitions: LayoutChangeChecker;
}

/** The checkers' view of the client operations. */
export interface OperationHistory {
  stateOf(operation: number): OperationState | undefined;
  /** Returns all operations that may have changed the key, in start order. */
  changesOf(key: string): readonly TrackedOperation[];
  isFlushed(writes: readonly { readonly order: number }[]): boolean;
  /** Keys that were written before the run and are never modified. */
  readonly coldKeys: readonly string[];
  /** True if any node has lost data that it had acknowledged. */
  readonly anyDataLoss: boolean;
  readonly anyFlush: boolean;
}
