/**
 * The wire format of an update that is forwarded to its coordinator. It is canonical: equal updates
 * have equal bytes, and any other encoding is rejected. The last field has no length prefix because
 * the enclosing frame delimits it.
 *
 *   u8 kind, then by kind
 *   set              u8 flags | expireAtMs (7) if present | bytes
 *   append           bytes
 *   set-range        offset (7) | bytes
 *   set-bit          offset (7) | u8 bit
 *   increment        by (8, signed)
 *   increment-float  decimal text
 *   expire           expireAtMs (7) | u8 condition and `onlyString`
 *   persist, delete  nothing, or u8 1 for `onlyString`
 *
 * Integers are big-endian. Codes and flags are append-only.
 */
import { assert } from '../../base/assert.ts';
import { ByteReader, CodecError } from '../../base/byte-reader.ts';
import { timestampBytes, writeTimestamp } from '../../base/bytes.ts';
import type { ExpireCondition, Update, UpdateKind } from './update.ts';

type UpdateOf = { readonly [U in Update as U['kind']]: U };

interface KindCodec<U extends Update> {
  readonly code: number;
  /** Returns the encoded size, excluding the kind byte. */
  bytes(update: U): number;
  write(target: Buffer, offset: number, update: U): number;
  read(reader: ByteReader): U;
}

/**
 * Flags of a `set`: expiry mode (two bits), condition (two bits), and whether it returns the old
 * value.
 */
const setFlags = { expiry: 3, expiresAt: 1, keepsExpiry: 2, nx: 4, xx: 8, readsOld: 16, all: 31 };
const conditionFlags = { nx: 1, xx: 2, gt: 4, lt: 8, onlyString: 16, all: 31 };

/** The only field of the `persist` and `delete` updates. */
interface OnlyString {
  readonly onlyString?: boolean;
}

const onlyStringCodec = {
  bytes: ({ onlyString }: OnlyString) => (onlyString === true ? 1 : 0),
  write: (target: Buffer, offset: number, { onlyString }: OnlyString) =>
    onlyString === true ? target.writeUInt8(1, offset) : offset,
};

const codecs: { readonly [K in UpdateKind]: KindCodec<UpdateOf[K]> } = {
  set: {
    code: 1,
    bytes: ({ bytes, expireAtMs }) =>
      1 + (hasExpiryTime(expireAtMs) ? timestampBytes : 0) + bytes.length,
    write(target, offset, update) {
      let at = target.writeUInt8(encodeSetFlags(update), offset);
      if (hasExpiryTime(update.expireAtMs)) at = writeTimestamp(target, update.expireAtMs, at);
      return writeBytes(target, update.bytes, at);
    },
    read: readSet,
  },

  append: {
    code: 2,
    bytes: ({ bytes }) => bytes.length,
    write: (target, offset, { bytes }) => writeBytes(target, bytes, offset),
    read: (reader) => ({ kind: 'append', bytes: reader.rest() }),
  },

  'set-range': {
    code: 3,
    bytes: ({ bytes }) => timestampBytes + bytes.length,
    write: (target, at, { offset, bytes }) =>
      writeBytes(target, bytes, writeTimestamp(target, offset, at)),
    read: (reader) => ({ kind: 'set-range', offset: reader.timestamp(), bytes: reader.rest() }),
  },

  'set-bit': {
    code: 4,
    bytes: () => timestampBytes + 1,
    write: (target, at, { offset, bit }) =>
      target.writeUInt8(bit, writeTimestamp(target, offset, at)),
    read: (reader) => ({ kind: 'set-bit', offset: reader.timestamp(), bit: readBit(reader) }),
  },

  increment: {
    code: 5,
    bytes: () => 8,
    write: (target, offset, { by }) => target.writeBigInt64BE(by, offset),
    read: (reader) => ({ kind: 'increment', by: reader.int64() }),
  },

  'increment-float': {
    code: 6,
    bytes: ({ by }) => by.length,
    write: (target, offset, { by }) => offset + target.write(by, offset, 'latin1'),
    read: (reader) => ({ kind: 'increment-float', by: reader.rest().toString('latin1') }),
  },

  expire: {
    code: 7,
    bytes: () => timestampBytes + 1,
    write: (target, offset, { expireAtMs, condition, onlyString }) =>
      target.writeUInt8(
        conditionBits(condition) | (onlyString === true ? conditionFlags.onlyString : 0),
        writeTimestamp(target, expireAtMs, offset),
      ),
    read: readExpire,
  },

  persist: {
    ...onlyStringCodec,
    code: 8,
    read: (reader) => ({ kind: 'persist', ...readOnlyString(reader) }),
  },

  delete: {
    ...onlyStringCodec,
    code: 9,
    read: (reader) => ({ kind: 'delete', ...readOnlyString(reader) }),
  },
};

const codecByCode: readonly (KindCodec<Update> | undefined)[] = Object.values(codecs).reduce<
  (KindCodec<Update> | undefined)[]
>((byCode, codec) => {
  byCode[codec.code] = codec as KindCodec<Update>;
  return byCode;
}, []);

/** Returns the exact number of bytes that `writeUpdate` will write. */
export function updateBytes(update: Update): number {
  return 1 + codecFor(update).bytes(update);
}

/** Encodes an update into `target`, copying its values. Returns the offset after the update. */
export function writeUpdate(target: Buffer, offset: number, update: Update): number {
  const codec = codecFor(update);
  const end = codec.write(target, target.writeUInt8(codec.code, offset), update);
  assert(end <= target.length, 'the buffer is too small for the update');
  return end;
}

/**
 * Decodes the update between `start` and `end`. The returned values are views into `source`. Throws
 * a CodecError on malformed input.
 */
export function decodeUpdate(source: Buffer, start = 0, end: number = source.length): Update {
  const reader = new ByteReader('an update', source, start, end);
  const code = reader.byte();
  const codec = codecByCode[code];
  if (codec === undefined)
    throw new CodecError(`update kind ${code} is not supported by this version`);
  const update = codec.read(reader);
  reader.expectEnd();
  return update;
}

/** The cast is needed because TypeScript cannot correlate a union's kind with its table entry. */
function codecFor({ kind }: Update): KindCodec<Update> {
  return codecs[kind] as KindCodec<Update>;
}

function readOnlyString(reader: ByteReader): OnlyString {
  if (reader.isAtEnd) return {};
  if (reader.byte() !== 1) throw reader.notCanonical();
  return { onlyString: true };
}

function readExpire(reader: ByteReader): UpdateOf['expire'] {
  const expireAtMs = reader.timeMs();
  const bits = reader.byte();
  const condition = decodeCondition(reader, bits & ~conditionFlags.onlyString);
  const isOnly = (bits & conditionFlags.onlyString) !== 0;
  return { kind: 'expire', expireAtMs, condition, ...(isOnly && { onlyString: true }) };
}

function hasExpiryTime(expireAtMs: number | 'keep'): expireAtMs is number {
  return expireAtMs !== 'keep' && expireAtMs !== 0;
}

function encodeSetFlags({ expireAtMs, condition, readsOld }: UpdateOf['set']): number {
  let flags = 0;
  if (expireAtMs === 'keep') flags |= setFlags.keepsExpiry;
  else if (expireAtMs !== 0) flags |= setFlags.expiresAt;
  if (condition !== undefined) flags |= setFlags[condition];
  if (readsOld === true) flags |= setFlags.readsOld;
  return flags;
}

function readSet(reader: ByteReader): UpdateOf['set'] {
  const flags = reader.byte();
  const nx = (flags & setFlags.nx) !== 0;
  const xx = (flags & setFlags.xx) !== 0;
  const expiry = flags & setFlags.expiry;
  if (flags > setFlags.all || (nx && xx) || expiry === setFlags.expiry) throw reader.notCanonical();
  const instant = expiry === setFlags.expiresAt ? reader.timeMs() : 0;
  if (expiry === setFlags.expiresAt && instant === 0) throw reader.notCanonical();
  const bytes = reader.rest();
  // Use the same object shape as other plain SETs, so that V8 keeps their call sites monomorphic.
  if (flags === 0) return { kind: 'set', bytes, expireAtMs: 0 };
  return {
    kind: 'set',
    bytes,
    expireAtMs: expiry === setFlags.keepsExpiry ? 'keep' : instant,
    ...(nx && { condition: 'nx' }),
    ...(xx && { condition: 'xx' }),
    ...((flags & setFlags.readsOld) !== 0 && { readsOld: true }),
  };
}

function conditionBits({ nx, xx, gt, lt }: ExpireCondition): number {
  return (
    (nx ? conditionFlags.nx : 0) |
    (xx ? conditionFlags.xx : 0) |
    (gt ? conditionFlags.gt : 0) |
    (lt ? conditionFlags.lt : 0)
  );
}

function decodeCondition(reader: ByteReader, bits: number): ExpireCondition {
  if (bits > conditionFlags.all) throw reader.notCanonical();
  return {
    nx: (bits & conditionFlags.nx) !== 0,
    xx: (bits & conditionFlags.xx) !== 0,
    gt: (bits & conditionFlags.gt) !== 0,
    lt: (bits & conditionFlags.lt) !== 0,
  };
}

function readBit(reader: ByteReader): 0 | 1 {
  const bit = reader.byte();
  if (bit !== 0 && bit !== 1) throw reader.notCanonical();
  return bit;
}

function writeBytes(target: Buffer, bytes: Buffer, offset: number): number {
  target.set(bytes, offset);
  return offset + bytes.length;
}
