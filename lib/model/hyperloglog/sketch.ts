/**
 * A HyperLogLog stored as a string in Redis' format:
 *
 *   "HYLL" | u8 encoding (0 dense, 1 sparse) | 3 unused bytes | u64 cached count | registers
 *
 * The cached count is stale if its highest bit is set. Registers are run-length encoded
 * (`sparse.ts`) until that exceeds the size limit. The dense encoding uses 6 bits per register,
 * least significant bits first.
 */
import { byteAt } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { hashToRegister } from './element-hash.ts';
import { estimateCardinality } from './estimate.ts';
import {
  emptySparseRegisters,
  maxSparseRank,
  mergeRuns,
  raiseSparseRegister,
  registerCount,
} from './sparse.ts';

const magic = Buffer.from('HYLL');
const headerBytes = 16;
const countAt = 8;
/** Set in the last byte of the cached count to mark it as stale. */
const staleBit = 0x80;
const encodings = { dense: 0, sparse: 1 } as const;
const rankBits = 6;
const denseBytes = headerBytes + (registerCount * rankBits) / 8;

const notAHyperLogLog = 'WRONGTYPE Key is not a valid HyperLogLog string value.';
const corrupt = 'INVALIDOBJ Corrupted HLL object detected';

export class HllSketch {
  #bytes: Buffer;
  readonly #maxSparseBytes: number;

  /** Takes ownership of `bytes`. Throws WRONGTYPE if they are not a HyperLogLog. */
  constructor(bytes: Buffer | undefined, maxSparseBytes: number) {
    if (bytes !== undefined && !isSketch(bytes)) throw new RedisError(notAHyperLogLog);
    this.#bytes =
      bytes ?? Buffer.concat([magic, Buffer.of(1), Buffer.alloc(11), emptySparseRegisters]);
    this.#maxSparseBytes = maxSparseBytes;
  }

  get bytes(): Buffer {
    return this.#bytes;
  }

  get isDense(): boolean {
    return this.#bytes[magic.length] === encodings.dense;
  }

  /** Decodes the registers to one byte each. Throws if the sketch is corrupt. */
  get registers(): Uint8Array {
    const registers = new Uint8Array(registerCount);
    this.mergeInto(registers);
    return registers;
  }

  /**
   * Raises each entry of `registers` to at least this sketch's value. Throws if the sketch is
   * corrupt.
   */
  mergeInto(registers: Uint8Array): void {
    if (this.isDense) mergeDense(this.#bytes, registers);
    else if (!mergeRuns(this.#bytes.subarray(headerBytes), registers))
      throw new RedisError(corrupt);
  }

  /** The estimated cardinality, taken from the cached count if that is valid. */
  get count(): bigint {
    const count = this.#bytes.readBigUInt64LE(countAt);
    return count < 2n ** 63n ? count : estimateCardinality(this.registers);
  }

  /** Returns true if a register changed. */
  add(element: Buffer): boolean {
    const { register, rank } = hashToRegister(element);
    return this.raise(register, rank);
  }

  raise(register: number, rank: number): boolean {
    if (this.isDense) return raiseDense(this.#bytes, register, rank);
    const runs = this.#bytes.subarray(headerBytes);
    const maxBytes = this.#maxSparseBytes - headerBytes;
    const next =
      rank > maxSparseRank ? 'long' : raiseSparseRegister(runs, register, rank, maxBytes);
    if (next === undefined) throw new RedisError(corrupt);
    if (next === runs) return false;
    if (next === 'long') {
      this.makeDense();
      return raiseDense(this.#bytes, register, rank);
    }
    this.#bytes = Buffer.concat([this.#bytes.subarray(0, headerBytes), next]);
    return true;
  }

  makeDense(): void {
    if (this.isDense) return;
    const { registers } = this;
    const dense = Buffer.alloc(denseBytes);
    this.#bytes.copy(dense, 0, 0, headerBytes);
    dense[magic.length] = encodings.dense;
    for (let at = 0; at < registerCount; at += 1) raiseDense(dense, at, byteAt(registers, at));
    this.#bytes = dense;
  }

  invalidateCachedCount(): void {
    const last = countAt + 7;
    this.#bytes[last] = (this.#bytes[last] ?? 0) | staleBit;
  }
}

export function isSketch(bytes: Buffer): boolean {
  if (bytes.length < headerBytes || !bytes.subarray(0, magic.length).equals(magic)) return false;
  const encoding = bytes[magic.length];
  return (
    encoding === encodings.sparse || (encoding === encodings.dense && bytes.length === denseBytes)
  );
}

function mergeDense(bytes: Buffer, registers: Uint8Array): void {
  for (let at = 0; at < registerCount; at += 1) {
    registers[at] = Math.max(byteAt(registers, at), denseRank(bytes, at));
  }
}

function denseRank(bytes: Buffer, register: number): number {
  const bit = register * rankBits;
  const at = headerBytes + (bit >> 3);
  return ((((bytes[at + 1] ?? 0) << 8) | (bytes[at] ?? 0)) >> (bit & 7)) & 63;
}

function raiseDense(bytes: Buffer, register: number, rank: number): boolean {
  if (denseRank(bytes, register) >= rank) return false;
  const bit = register * rankBits;
  const at = headerBytes + (bit >> 3);
  const shift = bit & 7;
  const pair = ((bytes[at + 1] ?? 0) << 8) | (bytes[at] ?? 0);
  const next = (pair & ~(63 << shift)) | (rank << shift);
  bytes[at] = next & 255;
  if (shift > 2) bytes[at + 1] = next >> 8;
  return true;
}
