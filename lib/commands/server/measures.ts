/** The command layer's contribution to `/metrics`. */
import type { Call } from '../core/command.ts';
import type { CommandCounters } from '../diagnostics/statistics.ts';
import { countKeys, type KeyCounts, localFields } from './info.ts';

export interface Measures {
  /** INFO fields by name, without the keyspace section. */
  readonly info: ReadonlyMap<string, string | number>;
  readonly errors: readonly (readonly [code: string, count: number])[];
  /** Commands that were called or rejected at least once. */
  readonly commands: readonly { readonly fullName: string; readonly counters: CommandCounters }[];
  /** The keyspace section. It is separate because it queries the other members. */
  countKeys(): Promise<readonly KeyCounts[]>;
}

export async function measure(call: Call): Promise<Measures> {
  return {
    info: new Map(await localFields(call)),
    errors: call.statistics.errorsByCode(),
    commands: call.commands.all.filter(({ counters }) => counters.calls + counters.rejected > 0),
    countKeys: () => countKeys(call),
  };
}
