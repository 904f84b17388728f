import { backupCommand } from './backup.ts';
import { importCommands } from './import.ts';
import { regionCommands } from './region.ts';
import { ringCommands } from './ring.ts';
import { statusCommands } from './status.ts';
import type { ToolCommand } from './tool.ts';
import { verifyCommand } from './verify.ts';

/** In the order of `--help`. launch/invocation.ts must list the names too. */
export const toolCommands: readonly ToolCommand[] = [
  statusCommands,
  ringCommands,
  regionCommands,
  importCommands,
  verifyCommand,
  backupCommand,
];
