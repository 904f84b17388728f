/** Reports the keys that a command uses, for eviction and for OBJECT IDLETIME and FREQ. */
import type { CommandDeps } from '../core/deps.ts';
import type { CommandMetadata } from '../metadata/command-metadata.ts';
import type { Session } from '../session/session.ts';

/** As in Redis, looking at a key's metadata is not a use. A script's commands report themselves. */
const inspections =
  /^(exists|type|p?ttl|p?expiretime|watch|object\|.*|memory\|.*|dyn\.(dump|explain))$/;
const deletions: ReadonlySet<string> = new Set(['del', 'unlink', 'getdel']);

export function recordKeyUsage(
  { memory }: Pick<CommandDeps, 'memory'>,
  { db, noTouch }: Session,
  entry: CommandMetadata,
  args: readonly Buffer[],
): void {
  const { fullName } = entry;
  if (entry.isScript || inspections.test(fullName) || (noTouch && fullName !== 'touch')) return;
  const kind = deletions.has(fullName) ? 'delete' : entry.writes ? 'write' : 'read';
  for (const key of entry.keysOf(args)) memory.record(db, key, kind);
}
