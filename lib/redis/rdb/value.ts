/**
 * The decoded form of an RDB value, independent of its encoding. Strings are latin1, with one
 * character per byte.
 */
export interface RdbString {
  readonly type: 'string';
  readonly bytes: Buffer;
}

export type RdbValue = RdbString | RdbCollection;

export type RdbCollection = RdbElements | ({ readonly type: 'stream' } & RdbStream);

/** A collection that consists only of its elements. */
export type RdbElements =
  | { readonly type: 'list'; readonly items: readonly string[] }
  | { readonly type: 'set'; readonly members: readonly string[] }
  | { readonly type: 'hash'; readonly fields: readonly RdbField[] }
  | { readonly type: 'sortedSet'; readonly members: readonly (readonly [string, number])[] };

/** The expiry time, in Unix milliseconds, is omitted if the field has none. */
export type RdbField = readonly [name: string, value: string, expireAtMs?: number];

/**
 * A stream ID as 16 big-endian bytes (milliseconds, then sequence number), so string order matches
 * ID order.
 */
export type EntryId = string;

export const lowestEntryId: EntryId = '\0'.repeat(16);

export interface RdbStream {
  /** Sorted by ID. `fields` alternates names and values. */
  readonly entries: readonly { readonly id: EntryId; readonly fields: readonly Buffer[] }[];
  readonly lastId: EntryId;
  readonly maxDeletedId: EntryId;
  /** Total number of entries ever added, including deleted ones. */
  readonly entriesAdded: number;
  readonly groups: readonly RdbGroup[];
}

export interface RdbGroup {
  readonly name: string;
  readonly lastId: EntryId;
  /** Undefined if the number of entries read is unknown. */
  readonly entriesRead: number | undefined;
  readonly pending: readonly RdbPending[];
  readonly consumers: readonly { readonly name: string; readonly seenAtMs: number }[];
}

/** Owns the pending entries that XNACK released. Redis shows them under this name too. */
export const releasedConsumer = '';

export interface RdbPending {
  readonly id: EntryId;
  readonly consumer: string;
  readonly deliveredAtMs: number;
  readonly deliveries: number;
}
