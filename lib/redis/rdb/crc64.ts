/**
 * The CRC-64 used by Redis (Jones polynomial, reflected, no final XOR). It is computed in two
 * 32-bit halves, because a BigInt operation per byte would be a hundred times slower.
 */
const polynomialHigh = 0x95ac9329;
const polynomialLow = 0xac4bc9b5;

const highs = new Uint32Array(256);
const lows = new Uint32Array(256);
for (let byte = 0; byte < 256; byte += 1) {
  let high = 0;
  let low = byte;
  for (let bit = 0; bit < 8; bit += 1) {
    const isOdd = (low & 1) === 1;
    low = (low >>> 1) | (high << 31);
    high >>>= 1;
    if (isOdd) {
      low ^= polynomialLow;
      high ^= polynomialHigh;
    }
  }
  highs[byte] = high;
  lows[byte] = low;
}

/** Computes a CRC-64 incrementally. */
export class Crc64 {
  #high = 0;
  #low = 0;

  add(bytes: Buffer, end: number = bytes.length): this {
    let high = this.#high;
    let low = this.#low;
    for (let at = 0; at < end; at += 1) {
      const index = (low ^ (bytes[at] as number)) & 0xff;
      low = ((low >>> 8) | (high << 24)) ^ (lows[index] as number);
      high = (high >>> 8) ^ (highs[index] as number);
    }
    this.#high = high;
    this.#low = low;
    return this;
  }

  /** Returns the checksum as the 8 little-endian bytes that end an RDB file or DUMP payload. */
  done(): Buffer {
    const crc = Buffer.alloc(8);
    crc.writeUInt32LE(this.#low >>> 0, 0);
    crc.writeUInt32LE(this.#high >>> 0, 4);
    return crc;
  }
}

/** Returns the checksum of bytes[0 .. end) as 8 little-endian bytes. */
export function crc64Of(bytes: Buffer, end?: number): Buffer {
  return new Crc64().add(bytes, end).done();
}
