/** The command table entries of all stream commands. */
import type { Command } from '../core/command.ts';
import { claimingCommands } from './claiming.ts';
import { entryCommands } from './entries.ts';
import { groupCommands } from './group-commands.ts';
import { infoCommands } from './info.ts';
import { readingCommands } from './reading.ts';

export const streamCommands: readonly Command[] = [
  ...entryCommands,
  ...readingCommands,
  ...groupCommands,
  ...claimingCommands,
  ...infoCommands,
];
