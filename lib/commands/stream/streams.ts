/** The command table entries of all stream commands. */

import type { Command } from '../core/command.ts';
import { streamClaimCommands } from './claim-commands.ts';
import { streamDeletionCommands } from './deletion.ts';
import { streamEntryCommands } from './entry-commands.ts';
import { consumerGroupCommands } from './group-commands.ts';
import { streamReadCommands } from './read-commands.ts';
import { xinfoCommands } from './xinfo.ts';

export const streamCommands: readonly Command[] = [
  ...streamEntryCommands,
  ...streamDeletionCommands,
  ...streamReadCommands,
  ...consumerGroupCommands,
  ...streamClaimCommands,
  ...xinfoCommands,
];
