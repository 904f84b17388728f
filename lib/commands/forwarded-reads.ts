/**
 * Client-side caching for scripts and transactions that another node executes. Only that node knows
 * which keys were read, so it lists them in its answer, and the client's node tracks them.
 */
import type { ByteWriter } from '../base/byte-writer.ts';
import { fromMapKey } from '../base/bytes.ts';
import { type Caching, tracksReads } from './client-caches.ts';
import type { Call } from './command.ts';

/**
 * Returns true if the executing node has to report the keys that it reads. Older members cannot, so
 * during an upgrade the declared keys are tracked instead.
 */
export function prepareTracking(
  { session, ownNames, notifier, ports }: Call,
  commands: readonly (readonly Buffer[])[],
  isCounted: boolean,
): boolean {
  if (!tracksReads(session)) return false;
  for (const args of commands) {
    const entry = ownNames.find(args);
    if (entry === undefined) continue;
    // A command that this node counts has had its keys tracked by `CommandEntry.run`.
    if (!entry.isScript && (isCounted || !entry.row.flags.includes('readonly'))) continue;
    if (ports.members.allCan('read-reports')) return true;
    notifier.caches.reads(session, entry.keysOf(args));
  }
  return false;
}

/** The tracking state of the session that executes a forwarded batch. */
export function collectingReads(): Caching {
  const collected = new Set<string>();
  return { mode: 'default', prefixes: [], noLoop: false, redirect: 0, next: undefined, collected };
}

export function writeReadKeys(writer: ByteWriter, keys: ReadonlySet<string>): void {
  writer.varint(keys.size);
  for (const key of keys) writer.text(fromMapKey(key));
}
