/**
 * The value of a key as Redis' dumps hold it, whatever encoding they use. Texts have one character
 * for each byte (latin1).
 */
export interface RdbString {
  readonly type: 'string';
  readonly bytes: Buffer;
}

export type RdbValue = RdbString | RdbCollection;

export type RdbCollection =
  | { readonly type: 'list'; readonly items: readonly string[] }
  | { readonly type: 'set'; readonly members: readonly string[] }
  | { readonly type: 'hash'; readonly fields: readonly (readonly [string, string])[] }
  | { readonly type: 'sortedSet'; readonly members: readonly (readonly [string, number])[] }
  | ({ readonly type: 'stream' } & RdbStream);

/** The 16 bytes of milliseconds and sequence number, big-endian: `<` has the order of ids. */
export type EntryId = string;

export const lowestEntryId: EntryId = '\0'.repeat(16);

export interface RdbStream {
  /** In the order of their ids; `fields`: names and values in turn. */
  readonly entries: readonly { readonly id: EntryId; readonly fields: readonly Buffer[] }[];
  readonly lastId: EntryId;
  readonly maxDeletedId: EntryId;
  /** How many entries were ever added, those that are gone included. */
  readonly entriesAdded: number;
  readonly groups: readonly RdbGroup[];
}

export interface RdbGroup {
  readonly name: string;
  readonly lastId: EntryId;
  /** undefined: it cannot be told. */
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
