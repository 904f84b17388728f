/**
 * Reads and writes RDB files (dump.rdb):
 *
 *   "REDIS" version (4 digits), or "VALKEY" version (3 digits)
 *   | parts | 255 | CRC-64 of all preceding bytes, or zeros
 *
 * Each part starts with an opcode. The main ones are:
 *
 *   245 source                          a function library
 *   254 database                        selects the database for the following keys
 *   252 i64 ms, 253 i32 seconds         expiry time of the next key
 *   a type (dump.ts) | key | value
 *
 * Files are written in the Redis 7.0 format, apart from hashes with expiring fields.
 * See dump.ts for the versions that can be read.
 */

import { CodecError } from '../../base/byte-reader.ts';
import { emptyBytes, maxU48 } from '../../base/bytes.ts';
import { Crc64 } from './crc64.ts';
import {
  dumpFooterBytes,
  EmptyValueError,
  encodeDump,
  encodeLibraryDump,
  finishDump,
  isSupportedRdbVersion,
  keyMetadataCode,
  libraryCode,
  maxSharedType,
  readRdbValue,
  valkeyVersion,
  writtenRdbVersion,
} from './dump.ts';
import { skipKeyMetadata, skipModule, UnsupportedValue } from './extensions.ts';
import { RdbReader } from './rdb-reader.ts';
import { RdbWriter } from './rdb-writer.ts';
import { canSplit, startsWithCount, type ValuePiece, ValueSplitter } from './value-splitter.ts';

const magic = 'REDIS';
const headerPattern = /^(?:REDIS\d|VALKEY)(\d{3})$/;
/** Size of the magic string and the version. */
export const rdbHeaderBytes = magic.length + 4;
const crcBytes = 8;
/** The first RDB version that ends with a checksum. */
const checksumSince = 5;

const codes = {
  /** Lower codes are value types. */
  lowest: 240,
  slotInfo: 244,
  prereleaseLibrary: 246,
  moduleData: 247,
  idleTime: 248,
  frequency: 249,
  aux: 250,
  sizes: 251,
  expiryMs: 252,
  expirySeconds: 253,
  database: 254,
  end: 255,
} as const;

/** Name of the first AUX field in files written by this server. */
const ownAuxField = 'redynamo';

/** Name of the AUX field, after the last key, that says why the file is not a snapshot. */
const caveatAuxField = 'redynamo-caveat';

export interface DumpedKey {
  readonly db: number;
  readonly key: Buffer;
  /** Expiry time in Unix milliseconds, or 0 for no expiry. */
  readonly expireAtMs: number;
  /** The value as a DUMP payload. */
  readonly dump: Buffer;
}

export interface UnsupportedKey extends Omit<DumpedKey, 'dump'> {
  readonly unsupportedType: string;
}

/** One of the consecutive parts of a large collection. */
export type KeyPiece = Omit<DumpedKey, 'dump'> & ValuePiece;

export type DumpPart =
  | DumpedKey
  | KeyPiece
  | UnsupportedKey
  /** A function library, as a FUNCTION DUMP payload. */
  | { readonly library: Buffer }
  /** Describes data that is not a key and is not loaded. */
  | { readonly ignored: string }
  /** Says why the file is consistent only key by key. */
  | { readonly caveat: string };

/** Encodes an RDB file incrementally. */
export class DumpFileWriter {
  readonly #crc = new Crc64();
  #db: number | undefined;

  /** Returns the file header and AUX fields. `savedAtMs` is in Unix milliseconds. */
  header(productVersion: string, savedAtMs: number): Buffer {
    const auxFields = [
      [ownAuxField, productVersion],
      ['redis-ver', '7.0.0'],
      ['redis-bits', '64'],
      ['ctime', String(Math.floor(savedAtMs / 1000))],
    ];
    const writer = new RdbWriter().bytes(
      Buffer.from(magic + String(writtenRdbVersion).padStart(4, '0')),
    );
    for (const [name = '', value = ''] of auxFields) {
      writer.byte(codes.aux).string(Buffer.from(name)).string(Buffer.from(value));
    }
    return this.#addToChecksum(writer.finish());
  }

  /** Encodes all function libraries, given their FUNCTION DUMP payload. */
  libraries(dump: Buffer): Buffer {
    return this.#addToChecksum(dump.subarray(0, dump.length - dumpFooterBytes));
  }

  key({ dump, ...key }: DumpedKey): Buffer {
    return this.beginKey(key, dump.subarray(0, dump.length - dumpFooterBytes));
  }

  /** `value` is a DUMP payload without its footer, or the start of one. */
  beginKey({ db, key, expireAtMs }: Omit<DumpedKey, 'dump'>, value: Buffer): Buffer {
    const writer = new RdbWriter();
    if (db !== this.#db) writer.byte(codes.database).writeLength(db);
    this.#db = db;
    if (expireAtMs !== 0) writer.byte(codes.expiryMs).timeMs(expireAtMs);
    writer.bytes(value.subarray(0, 1)).string(key).bytes(value.subarray(1));
    return this.#addToChecksum(writer.finish());
  }

  continueKey(bytes: Buffer): Buffer {
    return this.#addToChecksum(bytes);
  }

  /** Records why the keys were not all read at one instant. Redis ignores it. */
  caveat(text: string): Buffer {
    const writer = new RdbWriter().byte(codes.aux).string(Buffer.from(caveatAuxField));
    return this.#addToChecksum(writer.string(Buffer.from(text)).finish());
  }

  end(): Buffer {
    return Buffer.concat([this.#addToChecksum(Buffer.of(codes.end)), this.#crc.done()]);
  }

  #addToChecksum(bytes: Buffer): Buffer {
    this.#crc.add(bytes);
    return bytes;
  }
}

/** True if the bytes start with an RDB header. */
export function isDumpFile(header: Buffer): boolean {
  return headerPattern.test(header.toString('latin1', 0, rdbHeaderBytes));
}

/** True if the RDB file that starts with these bytes was written by this server. */
export function isOwnDumpFile(header: Buffer): boolean {
  const aux = Buffer.concat([Buffer.of(codes.aux, ownAuxField.length), Buffer.from(ownAuxField)]);
  return header.subarray(rdbHeaderBytes, rdbHeaderBytes + aux.length).equals(aux);
}

/** The creation time in the first bytes of a file, rounded down to a second, if it has one. */
export function createdAtMs(header: Buffer): number | undefined {
  const seconds = readAuxField(header, 'ctime');
  return seconds === undefined ? undefined : Number(seconds) * 1000;
}

/** Finds an auxiliary field in the first bytes of a file. */
export function readAuxField(header: Buffer, field: string): string | undefined {
  if (!isDumpFile(header)) return undefined;
  const reader = new RdbReader(header, header.length, rdbHeaderBytes);
  try {
    while (reader.byte() === codes.aux) {
      const [name, value] = [reader.text(), reader.text()];
      if (name === field) return value;
    }
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
  }
  return undefined;
}

function parseVersion(header: Buffer): number {
  if (!isDumpFile(header)) throw new CodecError('the file is not a Redis or Valkey dump');
  const found = Number(/\d+$/.exec(header.toString('latin1'))?.[0]);
  if (!isSupportedRdbVersion(found)) {
    throw new CodecError(`the file has unsupported RDB version ${found}`);
  }
  return found;
}

/** The database and expiry time that apply to the next key. */
type KeyContext = Pick<DumpedKey, 'db' | 'expireAtMs'>;

const initialContext: KeyContext = { db: 0, expireAtMs: 0 };

interface Step {
  /** Undefined once the end marker has been read. */
  readonly next: KeyContext | undefined;
  readonly part?: DumpPart | undefined;
}

function readPart(reader: RdbReader, next: KeyContext, rdbVersion: number): Step {
  const code = reader.byte();
  const skip = skippers[code];
  if (skip !== undefined) {
    skip(reader);
    return { next };
  }
  switch (code) {
    case codes.end:
      return { next: undefined };
    case codes.aux: {
      const [name, value] = [reader.text(), reader.string()];
      return name === caveatAuxField ? { next, part: { caveat: value.toString() } } : { next };
    }
    case codes.database:
      return { next: { db: reader.length(), expireAtMs: 0 } };
    case codes.expiryMs:
      return { next: { ...next, expireAtMs: storableExpiry(reader.instantMs()) } };
    case codes.expirySeconds:
      return {
        next: { ...next, expireAtMs: storableExpiry(reader.bytes(4).readInt32LE() * 1000) },
      };
    case libraryCode:
      return { next, part: { library: encodeLibraryDump([reader.string()]) } };
    case codes.prereleaseLibrary:
      return { next, part: { library: encodeLibraryDump([readPrereleaseLibrary(reader)]) } };
    case codes.moduleData:
      return { next, part: { ignored: `auxiliary data of the module type ${skipModule(reader)}` } };
    case keyMetadataCode:
      if (rdbVersion === valkeyVersion) {
        skipSlotImport(reader);
        return { next };
      }
      skipKeyMetadata(reader);
      return { next, part: { ignored: 'module metadata attached to keys' } };
    default:
      if (code >= codes.lowest) throw reader.error(`has an unknown opcode ${code}`);
      return { next: { ...next, expireAtMs: 0 }, part: readKey(reader, code, next, rdbVersion) };
  }
}

/** In a file only -1 means "never"; zero and other negative times are in the past. */
function storableExpiry(atMs: number): number {
  return atMs === -1 ? 0 : Math.min(Math.max(atMs, 1), maxU48);
}

/** Release candidates of Redis 7.0 stored the name and engine outside the source. */
function readPrereleaseLibrary(reader: RdbReader): Buffer {
  const [name, engine] = [reader.text(), reader.text()];
  const hasDescription = reader.length() !== 0;
  if (hasDescription) reader.string();
  return Buffer.concat([Buffer.from(`#!${engine} name=${name}\n`, 'latin1'), reader.string()]);
}

/** The name and slot ranges of a Valkey slot migration. */
function skipSlotImport(reader: RdbReader): void {
  reader.string();
  for (let bounds = 2 * reader.count(); bounds > 0; bounds -= 1) reader.length();
}

/** Opcodes that are skipped: sizing and eviction hints that only Redis uses. */
const skippers: { readonly [code: number]: (reader: RdbReader) => void } = {
  [codes.sizes]: (reader) => void [reader.length(), reader.length()],
  [codes.slotInfo]: (reader) => void [reader.length(), reader.length(), reader.length()],
  [codes.idleTime]: (reader) => void reader.longLength(),
  [codes.frequency]: (reader) => void reader.byte(),
};

/** Returns undefined for an empty collection. */
function readKey(
  reader: RdbReader,
  code: number,
  { db, expireAtMs }: KeyContext,
  rdbVersion: number,
): DumpPart | undefined {
  const key = reader.string();
  const start = reader.at;
  try {
    const value = readRdbValue(reader, code, rdbVersion);
    // The payload gets this server's version, under which a newer type code would be ambiguous.
    const dump =
      code > maxSharedType
        ? encodeDump(value)
        : finishDump(new RdbWriter().byte(code).bytes(reader.since(start)));
    return { db, key, expireAtMs, dump };
  } catch (error) {
    if (error instanceof EmptyValueError) return undefined;
    if (error instanceof UnsupportedValue)
      return { db, key, expireAtMs, unsupportedType: error.type };
    if (!(error instanceof CodecError)) throw error;
    throw valueError(key, error);
  }
}

function valueError(key: Buffer, { message }: CodecError): CodecError {
  return new CodecError(`cannot read the value of ${JSON.stringify(key.toString())}: ${message}`);
}

/** A collection that is known to be larger than this is split, if the caller allows it. */
export const defaultSplitBytes: number = 4 * 1024 * 1024;
const maxUnsplitItems = 20_000;
/** A larger part is treated as corruption. */
const maxPartBytes = 2 ** 30;

/** Thrown internally when the buffered input ends in the middle of a part. */
class NeedMoreInput extends Error {}

class PartReader extends RdbReader {
  override ensureAvailable(count: number): void {
    if (count > this.remaining) throw new NeedMoreInput();
  }
}

/**
 * A streaming RDB parser that yields each part once it is complete. A malformed file raises a
 * CodecError, possibly after some parts were yielded, so validate the whole file before applying
 * any of them.
 */
export class DumpFileReader {
  readonly #crc = new Crc64();
  #buffer: Buffer = emptyBytes;
  #at = 0;
  #pending: Buffer[] = [];
  #pendingBytes = 0;
  /**
   * Number of bytes to buffer before parsing again, so that a large value is not reparsed for every
   * piece.
   */
  #wantedBytes = rdbHeaderBytes;
  #version: number | undefined;
  #next: KeyContext | undefined = initialContext;
  readonly #splitBytes: number;
  /** Set if the next part has turned out to exceed `#splitBytes`. */
  #isLarge = false;
  #splitting: { readonly key: Buffer; readonly splitter: ValueSplitter } | undefined;

  /** By default, no value is split into pieces. */
  constructor(splitBytes: number = Number.POSITIVE_INFINITY) {
    this.#splitBytes = splitBytes;
  }

  *take(piece: Buffer): Generator<DumpPart> {
    this.#pending.push(piece);
    this.#pendingBytes += piece.length;
    if (this.#buffer.length - this.#at + this.#pendingBytes >= this.#wantedBytes)
      yield* this.#parts();
  }

  /** True once the end marker and the checksum have been taken. */
  get isComplete(): boolean {
    const leftBytes = this.#buffer.length - this.#at + this.#pendingBytes;
    return this.#next === undefined && leftBytes >= crcBytes;
  }

  /** Call after the last piece, or once `isComplete`. Returns the bytes that follow the dump. */
  *finish(): Generator<DumpPart, Buffer> {
    yield* this.#parts();
    if (this.#next !== undefined) throw new CodecError('the file is truncated');
    const rest = this.#buffer.subarray(this.#at);
    if ((this.#version ?? 0) < checksumSince) return rest;
    const sum = rest.subarray(0, crcBytes);
    if (!sum.equals(Buffer.alloc(crcBytes)) && !sum.equals(this.#crc.done())) {
      throw new CodecError('the file is corrupt: checksum mismatch');
    }
    return rest.subarray(crcBytes);
  }

  *#parts(): Generator<DumpPart> {
    this.#buffer = Buffer.concat([this.#buffer.subarray(this.#at), ...this.#pending]);
    this.#at = 0;
    this.#pending = [];
    this.#pendingBytes = 0;
    while (this.#next !== undefined) {
      const next = this.#next;
      const step = this.#read((reader) => this.#step(reader, next));
      if (step === undefined) return;
      this.#next = step.next;
      if (step.part !== undefined) yield step.part;
    }
  }

  #step(reader: RdbReader, next: KeyContext): Step {
    if (this.#splitting !== undefined) return this.#readPiece(reader, next);
    const code = this.#buffer[reader.at] ?? 0;
    const isValkey = this.#version === valkeyVersion;
    if (canSplit(code, isValkey) && (this.#isLarge || this.#hasManyItems(code))) {
      reader.byte();
      this.#splitting = {
        key: Buffer.from(reader.string()),
        splitter: new ValueSplitter(reader, code, isValkey),
      };
      return { next };
    }
    if (this.#version !== undefined) return readPart(reader, next, this.#version);
    this.#version = parseVersion(reader.bytes(rdbHeaderBytes));
    return { next };
  }

  /** Such a value would take too long to decode at once, whatever its size. */
  #hasManyItems(code: number): boolean {
    if (this.#splitBytes === Number.POSITIVE_INFINITY || this.#version === undefined) return false;
    const reader = new PartReader(this.#buffer, this.#buffer.length, this.#at + 1);
    reader.string();
    return startsWithCount(code) && reader.length() > maxUnsplitItems;
  }

  #readPiece(reader: RdbReader, next: KeyContext): Step {
    const { key, splitter } = this.#splitting as { key: Buffer; splitter: ValueSplitter };
    try {
      const part = { ...next, key, ...splitter.next(reader) };
      if (!part.isLast) return { next, part };
      this.#splitting = undefined;
      return { next: { ...next, expireAtMs: 0 }, part };
    } catch (error) {
      throw error instanceof CodecError ? valueError(key, error) : error;
    }
  }

  /** Returns undefined if more input is needed. */
  #read<T>(read: (reader: RdbReader) => T): T | undefined {
    const reader = new PartReader(this.#buffer, this.#buffer.length, this.#at);
    try {
      const part = read(reader);
      this.#crc.add(reader.since(this.#at));
      this.#at = reader.at;
      this.#isLarge = false;
      return part;
    } catch (error) {
      if (!(error instanceof NeedMoreInput)) throw error;
    }
    const leftBytes = this.#buffer.length - this.#at;
    if (leftBytes > maxPartBytes)
      throw new CodecError('the file contains a value larger than 1 GB');
    this.#wantedBytes = 2 * leftBytes;
    this.#isLarge = leftBytes > this.#splitBytes;
    return undefined;
  }
}
