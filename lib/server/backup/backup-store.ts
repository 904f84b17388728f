/** The place where backups are kept, and their names there. */

/** A directory, or a prefix in a bucket. Failures are `StoreError`s or `RedisError`s. */
export interface BackupStore {
  /** Returns the size. The backup appears only once it is complete and durable. */
  write(name: string, chunks: AsyncIterable<Buffer>): Promise<number>;
  /** Removes what a `write` has left behind because its process died. */
  discardUnfinished(name: string): Promise<void>;
  /** Returns undefined if there is no such backup. */
  sizeOf(name: string): Promise<number | undefined>;
  /** Returns at least the header of the backup's dump. */
  readHeader(name: string): Promise<Buffer>;
  remove(name: string): Promise<void>;
}

/** What the host provides for scheduled backups. */
export interface BackupTarget {
  /** `minFreeBytes` applies to a store that may share its disk with the data. */
  openStore(minFreeBytes: () => number): BackupStore;
  /** See `BackupSeriesDeps.directoryId`. */
  identifyDataDirectory(): string;
}

/** Enough for the header of a dump, even if it is compressed. */
export const headerBytes = 4096;
export const gzipSuffix = '.gz';
const datedName = /^redynamo-\d{8}T\d{6}Z-[0-9a-f]{8}\.rdb(\.gz)?$/;

/** The names sort by time. `id` is a random hexadecimal string. */
export function datedBackupName(atMs: number, id: string, isCompressed: boolean): string {
  return `redynamo-${formatUtc(atMs)}-${id.slice(0, 8)}.rdb${isCompressed ? gzipSuffix : ''}`;
}

export function isDatedBackupName(name: string): boolean {
  return datedName.test(name);
}

/** Returns the basic ISO 8601 form, such as `20260131T235959Z`. */
function formatUtc(atMs: number): string {
  const parts = new Intl.DateTimeFormat('en-US', {
    timeZone: 'UTC',
    hourCycle: 'h23',
    year: 'numeric',
    month: '2-digit',
    day: '2-digit',
    hour: '2-digit',
    minute: '2-digit',
    second: '2-digit',
  }).formatToParts(atMs);
  const { year, month, day, hour, minute, second } = Object.fromEntries(
    parts.map(({ type, value }) => [type, value]),
  );
  return `${year}${month}${day}T${hour}${minute}${second}Z`;
}
