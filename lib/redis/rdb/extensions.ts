/**
 * Parts of the RDB format that hold features this server lacks: module data and arrays.
 * They are parsed just far enough to name them and to find the next key.
 *
 *   module data   (opcode, value) ... | 0
 *   array         count | has cursor | [cursor] | (index, tag, value) ...
 */
import { CodecError } from '../../base/byte-reader.ts';
import type { RdbReader } from './rdb-reader.ts';

/** A well-formed value that cannot be stored. The reader is positioned after it. */
export class UnsupportedValue extends CodecError {
  readonly type: string;

  constructor(type: string) {
    super(`the type is not supported: ${type}`);
    this.type = type;
  }
}

const nameAlphabet = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_';

/** A module type id is nine characters of six bits each, then a ten-bit version. */
export function readModuleName(reader: RdbReader): string {
  const id = reader.longLength();
  const shifts = Array.from({ length: 9 }, (_, at) => BigInt(58 - 6 * at));
  return shifts.map((shift) => nameAlphabet[Number((id >> shift) & 63n)]).join('');
}

/** Skips a module value or auxiliary record, and returns the name of its type. */
export function skipModule(reader: RdbReader): string {
  const name = readModuleName(reader);
  skipModuleData(reader);
  return name;
}

function skipModuleData(reader: RdbReader): void {
  for (let opcode = reader.length(); opcode !== 0; opcode = reader.length()) {
    if (opcode <= 2) reader.longLength();
    else if (opcode === 3) reader.bytes(4);
    else if (opcode === 4) reader.double();
    else if (opcode === 5) reader.string();
    else throw reader.error(`has module data with the unknown opcode ${opcode}`);
  }
}

/** Skips the metadata that modules attach to ordinary keys since Redis 8.6. */
export function skipKeyMetadata(reader: RdbReader): void {
  for (let classes = reader.count(); classes > 0; classes -= 1) {
    reader.bytes(4);
    skipModuleData(reader);
  }
}

export function rejectModuleValue(reader: RdbReader): never {
  throw new UnsupportedValue(`module type ${skipModule(reader)}`);
}

export function rejectArray(reader: RdbReader): never {
  const count = reader.count();
  if (reader.length() !== 0) reader.longLength();
  for (let at = 0; at < count; at += 1) {
    reader.longLength();
    const tag = reader.length();
    if (tag > 3) throw reader.error(`has an array element with the unknown tag ${tag}`);
    const isNumber = tag === 1 || tag === 2;
    if (isNumber) reader.bytes(8);
    else reader.string();
  }
  throw new UnsupportedValue('array');
}
