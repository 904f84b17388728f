/** What DYN.LOAD needs from the host to find and replay an append-only file. */
import type { DirectoryEntry } from '../../storage/engine/level/disk-files.ts';
import type { Command } from '../core/command.ts';
import type { Dispatch } from '../core/dispatch.ts';

/** The subdirectory of `dir` that holds the scratch node of a replay. */
export const scratchDirectory = 'dyn-load.tmp';

/** An empty, temporary node that no client or peer can reach. */
export interface ScratchNode {
  readonly dispatch: Dispatch;
  /** The file that its SAVE writes, relative to `dir`. */
  readonly dumpPath: string;
  /** Frees its memory and keeps its files. */
  stop(): Promise<void>;
}

export interface AofSupport {
  /** Lists a directory given relative to `dir`. Fails with a StoreError. */
  list(directory: string): Promise<readonly DirectoryEntry[]>;
  /** Runs `use` with a scratch node that has these commands, then deletes the node. */
  withScratchNode<T>(
    commands: readonly Command[],
    use: (node: ScratchNode) => Promise<T>,
  ): Promise<T>;
}
