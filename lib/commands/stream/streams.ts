/** The command table entries of all stream commands. */
import type { Command } from '../core/command.ts';
import { streamClaimCommands } from './claiming.ts';
import { streamEntryCommands } from './entries.ts';
import { consumerGroupCommands } from './group-commands.ts';
import { xinfoCommands } from './info.ts';
import { streamReadCommands } from './reading.ts';

export const streamCommands: readonly Command[] = [
  ...streamEntryCommands,
  ...streamReadCommands,
  ...consumerGroupCommands,
  ...streamClaimCommands,
  ...xinfoCommands,
];
