/**
 * The canonical encoding of a counter within a record (causal/record-codec.ts).
 *
 *   counter = u8 flags, or 0 and nothing else for a sibling without a counter
 *             | baseOrder, expiryOrder, blindResetAt, foldedUpTo (7 each, omitted if 0)
 *             | varint n | n times share
 *   share   = actor (6) | since (7) | u8 tally forms | latest | floor | outage mark
 *   tally   = time (7) | amount, or nothing unless its form is `explicit`
 *   amount  = varint 0 | double (8)
 *           | varint 1 (positive) or 2 (negative) | varint length | magnitude of a bigint
 *           | varint 3 + the zigzag encoding of a 32-bit integer
 *
 * A counter with one share takes about 25 bytes.
 */

import type { ByteReader } from '../../base/byte-reader.ts';
import {
  timestampBytes,
  varintBytes,
  writeTimestamp,
  writeU48,
  writeVarint,
} from '../../base/bytes.ts';
import { type Amount, type CounterType, counterType, maxNumberBytes } from './amounts.ts';
import { type Counter, type Share, type Tally, zeroTally } from './counter.ts';

/** The low two bits of the flags hold the type plus one. */
const typeMask = 3;
const flag = {
  hasBase: 4,
  baseOrder: 8,
  expiryOrder: 16,
  blindResetAt: 32,
  foldedUpTo: 64,
} as const;
const maxFlags = 127;
/** The floor's form is in bits 0 and 1, and the outage mark's in bits 2 and 3. */
const tallyForm = { none: 0, zero: 1, latest: 2, explicit: 3 } as const;
const amountTag = { double: 0, positive: 1, negative: 2, small: 3 } as const;
const shareHeaderBytes = 6 + timestampBytes + 1;
const doubleBytes = 8;

export function counterBytes(counter: Counter | undefined): number {
  if (counter === undefined) return 1;
  let total = 1 + varintBytes(counter.shares.length);
  for (let times = flagsOf(counter) >> 3; times > 0; times >>= 1)
    total += (times & 1) * timestampBytes;
  for (const { latest, floor, outageMark } of counter.shares) {
    total += shareHeaderBytes + tallyBytes(latest);
    if (isExplicit(floor, latest)) total += tallyBytes(floor);
    if (isExplicit(outageMark, latest)) total += tallyBytes(outageMark);
  }
  return total;
}

/** Returns the offset after the counter. */
export function writeCounter(target: Buffer, offset: number, counter: Counter | undefined): number {
  target[offset] = counter === undefined ? 0 : flagsOf(counter);
  let at = offset + 1;
  if (counter === undefined) return at;
  if (counter.baseOrder !== 0) at = writeTimestamp(target, counter.baseOrder, at);
  if (counter.expiryOrder !== 0) at = writeTimestamp(target, counter.expiryOrder, at);
  if (counter.blindResetAt !== 0) at = writeTimestamp(target, counter.blindResetAt, at);
  if (counter.foldedUpTo !== 0) at = writeTimestamp(target, counter.foldedUpTo, at);
  at = writeVarint(target, counter.shares.length, at);
  for (const { actor, since, latest, floor, outageMark } of counter.shares) {
    at = writeTimestamp(target, since, writeU48(target, actor, at));
    target[at] = formOf(floor, latest) | (formOf(outageMark, latest) << 2);
    at = writeTally(target, at + 1, latest);
    if (isExplicit(floor, latest)) at = writeTally(target, at, floor);
    if (isExplicit(outageMark, latest)) at = writeTally(target, at, outageMark);
  }
  return at;
}

/** Throws a CodecError on malformed input. */
export function readCounter(reader: ByteReader): Counter | undefined {
  const flags = reader.byte();
  if (flags === 0) return undefined;
  if (flags > maxFlags || (flags & typeMask) === 0) throw reader.error('has unknown counter flags');
  const type = ((flags & typeMask) - 1) as CounterType;
  return {
    type,
    baseOrder: (flags & flag.baseOrder) === 0 ? 0 : readTime(reader),
    hasBase: (flags & flag.hasBase) !== 0,
    expiryOrder: (flags & flag.expiryOrder) === 0 ? 0 : readTime(reader),
    blindResetAt: (flags & flag.blindResetAt) === 0 ? 0 : readTime(reader),
    foldedUpTo: (flags & flag.foldedUpTo) === 0 ? 0 : readTime(reader),
    shares: readShares(reader, type),
  };
}

function flagsOf(counter: Counter): number {
  return (
    (counter.type + 1) |
    (counter.hasBase ? flag.hasBase : 0) |
    (counter.baseOrder === 0 ? 0 : flag.baseOrder) |
    (counter.expiryOrder === 0 ? 0 : flag.expiryOrder) |
    (counter.blindResetAt === 0 ? 0 : flag.blindResetAt) |
    (counter.foldedUpTo === 0 ? 0 : flag.foldedUpTo)
  );
}

function formOf(tally: Tally | undefined, latest: Tally): number {
  if (tally === undefined) return tallyForm.none;
  if (tally.at === 0) return tallyForm.zero;
  return tally.at < latest.at ? tallyForm.explicit : tallyForm.latest;
}

function isExplicit(tally: Tally | undefined, latest: Tally): tally is Tally {
  return formOf(tally, latest) === tallyForm.explicit;
}

function tagOf(amount: Amount): number {
  if (typeof amount === 'bigint') return amount < 0n ? amountTag.negative : amountTag.positive;
  if ((amount | 0) !== amount) return amountTag.double;
  return amountTag.small + (amount < 0 ? -2 * amount - 1 : 2 * amount);
}

function magnitudeHex(amount: bigint): string {
  const hex = (amount < 0n ? -amount : amount).toString(16);
  return hex.length % 2 === 0 ? hex : `0${hex}`;
}

function tallyBytes({ total }: Tally): number {
  const tag = tagOf(total);
  const fixed = timestampBytes + varintBytes(tag);
  if (typeof total === 'number') return tag === amountTag.double ? fixed + doubleBytes : fixed;
  const length = magnitudeHex(total).length / 2;
  return fixed + varintBytes(length) + length;
}

function writeTally(target: Buffer, offset: number, tally: Tally): number {
  const { total } = tally;
  const tag = tagOf(total);
  const at = writeVarint(target, tag, writeTimestamp(target, tally.at, offset));
  if (typeof total === 'number')
    return tag === amountTag.double ? target.writeDoubleBE(total, at) : at;
  const hex = magnitudeHex(total);
  const start = writeVarint(target, hex.length / 2, at);
  return start + target.write(hex, start, 'hex');
}

function readShares(reader: ByteReader, type: CounterType): readonly Share[] {
  const count = reader.varint();
  reader.ensureAvailable(count * shareHeaderBytes);
  const shares = new Array<Share>(count);
  let previous = -1;
  for (let index = 0; index < count; index += 1) {
    const actor = reader.u48();
    const since = readTime(reader);
    const forms = reader.byte();
    const latest = readTally(reader, type);
    const floor = readTallyIn(forms & 3, reader, type, latest);
    const outageMark = readTallyIn(forms >> 2, reader, type, latest);
    if (actor <= previous || floor === undefined) throw reader.notCanonical();
    previous = actor;
    shares[index] = { actor, since, latest, floor, outageMark };
  }
  return shares;
}

function readTallyIn(
  form: number,
  reader: ByteReader,
  type: CounterType,
  latest: Tally,
): Tally | undefined {
  if (form === tallyForm.none) return undefined;
  if (form === tallyForm.zero) return zeroTally;
  if (form === tallyForm.latest) return latest;
  const tally = readTally(reader, type);
  if (form !== tallyForm.explicit || tally.at >= latest.at) throw reader.notCanonical();
  return tally;
}

function readTally(reader: ByteReader, type: CounterType): Tally {
  const at = readTime(reader);
  const tag = reader.varint();
  const total = readAmount(reader, tag);
  const isValid =
    type === counterType.score
      ? Number.isFinite(total)
      : typeof total === 'bigint' || Number.isSafeInteger(total);
  if (!isValid || tagOf(total) !== tag) throw reader.error('has an invalid counter amount');
  return { at, total };
}

function readAmount(reader: ByteReader, tag: number): Amount {
  const zigzag = tag - amountTag.small;
  if (zigzag >= 0) return zigzag % 2 === 0 ? zigzag / 2 : -(zigzag + 1) / 2;
  if (tag === amountTag.double) return reader.bytes(doubleBytes).readDoubleBE();
  const bytes = reader.bytes(reader.varint());
  if ((bytes[0] ?? 0) === 0 || bytes.length > maxNumberBytes) throw reader.notCanonical();
  const magnitude = BigInt(`0x${bytes.toString('hex')}`);
  return tag === amountTag.negative ? -magnitude : magnitude;
}

function readTime(reader: ByteReader): number {
  const time = reader.timestamp();
  if (time === 0) throw reader.notCanonical();
  return time;
}
