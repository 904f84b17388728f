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
 * Files are written in the Redis 7.0 format. See dump.ts for the versions that can be read.
 */
import { CodecError } from '../../base/byte-reader.ts';
import { emptyBytes, maxU48 } from '../../base/bytes.ts';
import { Crc64 } from './crc64.ts';
import {
  dumped,
  dumpedLibraries,
  EmptyValue,
  footerBytes,
  isReadable,
  keyMetadataCode,
  libraryCode,
  readValue,
  sealed,
  sharedTypeMax,
  valkeyVersion,
  version,
} from './dump.ts';
import { skipKeyMetadata, skipModule, UnsupportedValue } from './extensions.ts';
import { RdbReader } from './rdb-reader.ts';
import { RdbWriter } from './rdb-writer.ts';

const magic = 'REDIS';
const headPattern = /^(?:REDIS\d|VALKEY)(\d{3})$/;
/** Size of the magic string and the version. */
export const headBytes = magic.length + 4;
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
  fact: 250,
  sizes: 251,
  expiryMs: 252,
  expirySeconds: 253,
  database: 254,
  end: 255,
} as const;

/** Name of the first AUX field in files written by this server. */
const ownFact = 'redynamo';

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

export type DumpPart =
  | DumpedKey
  | UnsupportedKey
  /** A function library, as a FUNCTION DUMP payload. */
  | { readonly library: Buffer }
  /** Describes data that is not a key and is not loaded. */
  | { readonly ignored: string };

/** Encodes an RDB file incrementally. */
export class DumpFileWriter {
  readonly #crc = new Crc64();
  #db: number | undefined;

  /** Returns the file header and AUX fields. `savedAtMs` is in Unix milliseconds. */
  head(productVersion: string, savedAtMs: number): Buffer {
    const facts = [
      [ownFact, productVersion],
      ['redis-ver', '7.0.0'],
      ['redis-bits', '64'],
      ['ctime', String(Math.floor(savedAtMs / 1000))],
    ];
    const writer = new RdbWriter().bytes(Buffer.from(magic + String(version).padStart(4, '0')));
    for (const [name = '', value = ''] of facts) {
      writer.byte(codes.fact).string(Buffer.from(name)).string(Buffer.from(value));
    }
    return this.#summed(writer.finish());
  }

  /** Encodes all function libraries, given their FUNCTION DUMP payload. */
  libraries(dump: Buffer): Buffer {
    return this.#summed(dump.subarray(0, dump.length - footerBytes));
  }

  key({ db, key, expireAtMs, dump }: DumpedKey): Buffer {
    const writer = new RdbWriter();
    if (db !== this.#db) writer.byte(codes.database).lengthOf(db);
    this.#db = db;
    if (expireAtMs !== 0) writer.byte(codes.expiryMs).instantMs(expireAtMs);
    writer.bytes(dump.subarray(0, 1)).string(key);
    writer.bytes(dump.subarray(1, dump.length - footerBytes));
    return this.#summed(writer.finish());
  }

  end(): Buffer {
    return Buffer.concat([this.#summed(Buffer.of(codes.end)), this.#crc.done()]);
  }

  #summed(bytes: Buffer): Buffer {
    this.#crc.add(bytes);
    return bytes;
  }
}

/** True if the bytes start with an RDB header. */
export function isDumpFile(head: Buffer): boolean {
  return headPattern.test(head.toString('latin1', 0, headBytes));
}

/** True if the RDB file that starts with these bytes was written by this server. */
export function isOwnFile(head: Buffer): boolean {
  const fact = Buffer.concat([Buffer.of(codes.fact, ownFact.length), Buffer.from(ownFact)]);
  return head.subarray(headBytes, headBytes + fact.length).equals(fact);
}

/** The creation time in the first bytes of a file, rounded down to a second, if it has one. */
export function createdAtMs(head: Buffer): number | undefined {
  if (!isDumpFile(head)) return undefined;
  const reader = new RdbReader(head, head.length, headBytes);
  try {
    while (reader.byte() === codes.fact) {
      const [name, value] = [reader.text(), reader.text()];
      if (name === 'ctime') return Number(value) * 1000;
    }
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
  }
  return undefined;
}

function versionIn(head: Buffer): number {
  if (!isDumpFile(head)) throw new CodecError('the file is not a Redis or Valkey dump');
  const found = Number(/\d+$/.exec(head.toString('latin1'))?.[0]);
  if (!isReadable(found)) {
    throw new CodecError(`the file has unsupported RDB version ${found}`);
  }
  return found;
}

/** The database and expiry time that apply to the next key. */
type Coming = Pick<DumpedKey, 'db' | 'expireAtMs'>;

const atStart: Coming = { db: 0, expireAtMs: 0 };

interface Step {
  /** Undefined once the end marker has been read. */
  readonly next: Coming | undefined;
  readonly part?: DumpPart | undefined;
}

function readPart(reader: RdbReader, next: Coming, rdbVersion: number): Step {
  const code = reader.byte();
  const skipped = skippers[code];
  if (skipped !== undefined) {
    skipped(reader);
    return { next };
  }
  switch (code) {
    case codes.end:
      return { next: undefined };
    case codes.database:
      return { next: { db: reader.length(), expireAtMs: 0 } };
    case codes.expiryMs:
      return { next: { ...next, expireAtMs: storableExpiry(reader.instantMs()) } };
    case codes.expirySeconds:
      return {
        next: { ...next, expireAtMs: storableExpiry(reader.bytes(4).readInt32LE() * 1000) },
      };
    case libraryCode:
      return { next, part: { library: dumpedLibraries([reader.string()]) } };
    case codes.prereleaseLibrary:
      return { next, part: { library: dumpedLibraries([readPrereleaseLibrary(reader)]) } };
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

/** Opcodes that are skipped: AUX fields, and sizing and eviction hints that only Redis uses. */
const skippers: { readonly [code: number]: (reader: RdbReader) => void } = {
  [codes.fact]: (reader) => void [reader.string(), reader.string()],
  [codes.sizes]: (reader) => void [reader.length(), reader.length()],
  [codes.slotInfo]: (reader) => void [reader.length(), reader.length(), reader.length()],
  [codes.idleTime]: (reader) => void reader.longLength(),
  [codes.frequency]: (reader) => void reader.byte(),
};

/** Returns undefined for an empty collection. */
function readKey(
  reader: RdbReader,
  code: number,
  { db, expireAtMs }: Coming,
  rdbVersion: number,
): DumpPart | undefined {
  const key = reader.string();
  const start = reader.at;
  try {
    const value = readValue(reader, code, rdbVersion);
    // The payload gets this server's version, under which a newer type code would be ambiguous.
    const dump =
      code > sharedTypeMax
        ? dumped(value)
        : sealed(new RdbWriter().byte(code).bytes(reader.since(start)));
    return { db, key, expireAtMs, dump };
  } catch (error) {
    if (error instanceof EmptyValue) return undefined;
    if (error instanceof UnsupportedValue)
      return { db, key, expireAtMs, unsupportedType: error.type };
    if (!(error instanceof CodecError)) throw error;
    throw new CodecError(
      `cannot read the value of ${JSON.stringify(key.toString())}: ${error.message}`,
    );
  }
}

/** A larger part is treated as corruption. */
const partBytesMax = 2 ** 30;

/** Thrown internally when the buffered input ends in the middle of a part. */
class Short extends Error {}

class PartReader extends RdbReader {
  override ensureAvailable(count: number): void {
    if (count > this.remaining) throw new Short();
  }
}

/**
 * A streaming RDB parser that yields each part once it is complete. A malformed file raises a
 * CodecError, possibly after some parts were yielded, so validate the whole file before applying
 * any of them.
 */
export class DumpFileReader {
  readonly #crc = new Crc64();
  #held: Buffer = emptyBytes;
  #at = 0;
  #more: Buffer[] = [];
  #moreBytes = 0;
  /**
   * Number of bytes to buffer before parsing again, so that a large value is not reparsed for every
   * piece.
   */
  #wantedBytes = headBytes;
  #version: number | undefined;
  #next: Coming | undefined = atStart;

  *take(piece: Buffer): Generator<DumpPart> {
    this.#more.push(piece);
    this.#moreBytes += piece.length;
    if (this.#held.length - this.#at + this.#moreBytes >= this.#wantedBytes) yield* this.#parts();
  }

  /** True once the end marker and the checksum have been taken. */
  get isComplete(): boolean {
    const leftBytes = this.#held.length - this.#at + this.#moreBytes;
    return this.#next === undefined && leftBytes >= crcBytes;
  }

  /** Call after the last piece, or once `isComplete`. Returns the bytes that follow the dump. */
  *finish(): Generator<DumpPart, Buffer> {
    yield* this.#parts();
    if (this.#next !== undefined) throw new CodecError('the file is truncated');
    const rest = this.#held.subarray(this.#at);
    if ((this.#version ?? 0) < checksumSince) return rest;
    const sum = rest.subarray(0, crcBytes);
    if (!sum.equals(Buffer.alloc(crcBytes)) && !sum.equals(this.#crc.done())) {
      throw new CodecError('the file is corrupt: checksum mismatch');
    }
    return rest.subarray(crcBytes);
  }

  *#parts(): Generator<DumpPart> {
    this.#held = Buffer.concat([this.#held.subarray(this.#at), ...this.#more]);
    this.#at = 0;
    this.#more = [];
    this.#moreBytes = 0;
    while (this.#next !== undefined) {
      const next = this.#next;
      const step = this.#read((reader) => this.#step(reader, next));
      if (step === undefined) return;
      this.#next = step.next;
      if (step.part !== undefined) yield step.part;
    }
  }

  #step(reader: RdbReader, next: Coming): Step {
    if (this.#version !== undefined) return readPart(reader, next, this.#version);
    this.#version = versionIn(reader.bytes(headBytes));
    return { next };
  }

  /** Returns undefined if more input is needed. */
  #read<T>(read: (reader: RdbReader) => T): T | undefined {
    const reader = new PartReader(this.#held, this.#held.length, this.#at);
    try {
      const part = read(reader);
      this.#crc.add(reader.since(this.#at));
      this.#at = reader.at;
      return part;
    } catch (error) {
      if (!(error instanceof Short)) throw error;
    }
    const leftBytes = this.#held.length - this.#at;
    if (leftBytes > partBytesMax)
      throw new CodecError('the file contains a value larger than 1 GB');
    this.#wantedBytes = 2 * leftBytes;
    return undefined;
  }
}
