/** The command layer's contribution to `/metrics`. */
import type { CommandContext } from '../core/command.ts';
import type { CommandCounters } from '../diagnostics/statistics.ts';
import { countKeys, type KeyCounts, localInfoFields } from './info.ts';

export interface CommandMetrics {
  /** INFO fields by name, without the keyspace section. */
  readonly info: ReadonlyMap<string, string | number>;
  readonly errors: readonly (readonly [code: string, count: number])[];
  /** Commands that were called or rejected at least once. */
  readonly commands: readonly { readonly fullName: string; readonly counters: CommandCounters }[];
  /** The keyspace section. It is separate because it queries the other members. */
  countKeys(): Promise<readonly KeyCounts[]>;
}

export async function collectCommandMetrics(call: CommandContext): Promise<CommandMetrics> {
  return {
    info: new Map(await localInfoFields(call)),
    errors: call.statistics.errorsByCode(),
    commands: call.commands.all.filter(({ counters }) => counters.calls + counters.rejected > 0),
    countKeys: () => countKeys(call),
  };
}
