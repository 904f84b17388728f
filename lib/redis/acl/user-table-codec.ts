/**
 * Encodes the ring-wide users for the disk and for peers. Equal tables have equal encodings.
 *
 *   table  = u8 version 1 | list of (text name | list of change), sorted by name
 *   change = u8 kind | u48 time | u48 nonce | u8 all channels | list of text
 *   list   = varint count | items
 *   text   = varint length | bytes
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { type UserChange, type UserTable, userChangeKinds } from './user-history.ts';

const version = 1;

export function encodeUserTable(table: UserTable): Buffer {
  const writer = new ByteWriter(256).byte(version).varint(table.size);
  for (const [name, history] of [...table].sort(([a], [b]) => (a < b ? -1 : 1))) {
    writer.lengthPrefixed(Buffer.from(name, 'latin1')).varint(history.length);
    for (const { kind, atMs, nonce, allChannels, rules } of history) {
      writer.byte(userChangeKinds.indexOf(kind)).u48(atMs).u48(nonce);
      writer.byte(Number(allChannels)).varint(rules.length);
      for (const rule of rules) writer.lengthPrefixed(Buffer.from(rule, 'latin1'));
    }
  }
  return writer.finish();
}

/** Throws a `CodecError`. */
export function decodeUserTable(bytes: Buffer): UserTable {
  const reader = new ByteReader('a user table', bytes);
  const found = reader.byte();
  if (found !== version) throw reader.error(`has the unknown version ${found}`);
  const users = readList(reader, () => [readText(reader), readList(reader, readChange)] as const);
  reader.expectEnd();
  return new Map(users);
}

function readChange(reader: ByteReader): UserChange {
  const kind = userChangeKinds[reader.byte()];
  if (kind === undefined) throw reader.error('has an unknown kind of change');
  return {
    kind,
    atMs: reader.u48(),
    nonce: reader.u48(),
    allChannels: reader.byte() !== 0,
    rules: readList(reader, readText),
  };
}

function readList<T>(reader: ByteReader, readItem: (reader: ByteReader) => T): T[] {
  const length = reader.varint();
  reader.ensureAvailable(length);
  return Array.from({ length }, () => readItem(reader));
}

function readText(reader: ByteReader): string {
  return reader.bytes(reader.varint()).toString('latin1');
}
