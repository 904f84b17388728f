/**
 * The `last-save` file: when this node last wrote a dump, and which dumps it may replace.
 * `last-backup` has the same format, for scheduled backups.
 *
 *   {"version": 1, "savedAtMs": wall clock, "dumps": [[file name, dump id], ...]}
 *
 * Only `last-backup` has the optional fields, which version 0.3.0 ignores.
 *
 * Losing the file is safe: existing dumps are then kept instead of replaced.
 */
export interface SaveRecord {
  readonly savedAtMs: number;
  /** The latest dump written under each name, oldest first. */
  readonly dumps: readonly (readonly [name: string, id: string])[];
  /** Identifies the data directory in which the record was written. */
  readonly directoryId?: string;
  /** The name of a backup that was begun, but is not known to have been completed. */
  readonly unfinished?: string;
}

/** A dump that is being written. */
export interface DumpDraft {
  /** The random ID in its header. */
  readonly id: string;
  /** Why the dump is consistent only key by key. Set before its last chunk. */
  caveat?: string | undefined;
}

export const saveRecordName = 'last-save';
export const dumpIdBytes = 8;

const version = 1;
/** Bounds the file when every backup gets a new name. */
const maxDumps = 1000;

export function withDump(
  record: SaveRecord | undefined,
  name: string,
  id: string,
  savedAtMs: number,
): SaveRecord {
  const others = record?.dumps.filter(([other]) => other !== name) ?? [];
  return { savedAtMs, dumps: [...others.slice(1 - maxDumps), [name, id]] };
}

export function encodeSaveRecord(record: SaveRecord): Buffer {
  return Buffer.from(`${JSON.stringify({ version, ...record })}\n`);
}

/** Returns undefined if the file is damaged or has an unknown version. */
export function decodeSaveRecord(bytes: Buffer): SaveRecord | undefined {
  try {
    const {
      version: found,
      savedAtMs,
      dumps,
      directoryId,
      unfinished,
    } = JSON.parse(bytes.toString());
    const isValid = found === version && Number.isSafeInteger(savedAtMs) && dumps.every(isDump);
    if (!isValid) return undefined;
    return {
      ...{ savedAtMs, dumps },
      ...(typeof directoryId === 'string' && { directoryId }),
      ...(typeof unfinished === 'string' && { unfinished }),
    };
  } catch {
    return undefined;
  }
}

function isDump(entry: unknown): boolean {
  if (!Array.isArray(entry)) return false;
  const [name, id] = entry;
  return typeof name === 'string' && typeof id === 'string' && id.length === 2 * dumpIdBytes;
}
