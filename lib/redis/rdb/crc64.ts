/**
 * The CRC-64 of Redis (the polynomial of Jones, bits reversed, without a final turn), in two halves
 * of 32 bits, because a BigInt for each byte would be a hundred times slower.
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

/** The checksum of bytes that come piece by piece. */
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

  /** The 8 bytes that end a dump. */
  done(): Buffer {
    const crc = Buffer.alloc(8);
    crc.writeUInt32LE(this.#low >>> 0, 0);
    crc.writeUInt32LE(this.#high >>> 0, 4);
    return crc;
  }
}

/** The checksum of bytes[0 .. end), as the 8 bytes that end a dump. */
export function crc64Of(bytes: Buffer, end?: number): Buffer {
  return new Crc64().add(bytes, end).done();
}
