/**
 * The encodings of a hash whose fields can expire.
 *
 *   Redis 22    count | (time or 0, name, value) ...
 *   Redis 23    listpack of (name, value, time or 0) ...
 *   Redis 24    earliest time i64 | count | (time - earliest + 1 or 0, name, value) ...
 *   Redis 25    earliest time i64 | listpack as in 23
 *   Valkey 22   count | (name, value, time i64 or -1) ...
 *
 * Only 24 is written. Redis reads it from 7.4 on.
 */
import { mapKey, maxU48 } from '../../base/bytes.ts';
import { readListpack } from './packed-lists.ts';
import type { RdbReader } from './rdb-reader.ts';
import type { RdbWriter } from './rdb-writer.ts';
import type { RdbField } from './value.ts';

export const expiringHashCode = 24;

export type FieldReader = (reader: RdbReader) => RdbField;

/** True if a value of this type is a table of fields with expiry times. */
export function isExpiringTable(code: number, isValkey: boolean): boolean {
  return code === 22 || (code === expiringHashCode && !isValkey);
}

/** Reads what precedes the count of a table, and returns the reader of its fields. */
export function openExpiringTable(table: RdbReader, code: number, isValkey: boolean): FieldReader {
  if (isValkey)
    return (reader) => {
      const [name, value, atMs] = [reader.text(), reader.text(), reader.instantMs()];
      return toField(name, value, atMs === -1 ? undefined : atMs);
    };
  const offsetMs = code === expiringHashCode ? table.instantMs() - 1 : 0;
  return (reader) => {
    const time = Number(reader.longLength());
    return toField(reader.text(), reader.text(), time === 0 ? undefined : time + offsetMs);
  };
}

export function readExpiringListpack(reader: RdbReader): readonly RdbField[] {
  const words = readListpack(reader.string()).map(mapKey);
  if (words.length % 3 !== 0) throw reader.error('has an incomplete hash field');
  const fields: RdbField[] = [];
  for (let at = 0; at < words.length; at += 3) {
    const [name = '', value = '', time = ''] = words.slice(at, at + 3);
    if (!/^\d+$/.test(time)) throw reader.error('has an invalid expiry time');
    fields.push(toField(name, value, Number(time) || undefined));
  }
  return fields;
}

function toField(name: string, value: string, atMs: number | undefined): RdbField {
  return atMs === undefined ? [name, value] : [name, value, Math.min(Math.max(atMs, 1), maxU48)];
}

/** Returns 0 if no field expires. */
export function earliestExpiryOf(fields: readonly RdbField[]): number {
  let earliestMs = 0;
  for (const [, , atMs] of fields)
    if (atMs !== undefined && (earliestMs === 0 || atMs < earliestMs)) earliestMs = atMs;
  return earliestMs;
}

/** `earliestMs` is that of the whole hash. If it is 0, the hash has the plain encoding. */
export function writeFields(
  writer: RdbWriter,
  fields: readonly RdbField[],
  earliestMs: number,
): void {
  for (const [name, value, atMs] of fields) {
    if (earliestMs !== 0) writer.writeLength(atMs === undefined ? 0 : atMs - earliestMs + 1);
    writer.latin1String(name).latin1String(value);
  }
}
