/**
 * CRC-32 in JavaScript, with the zlib (IEEE 802.3) polynomial for our rows and the Castagnoli
 * polynomial for LevelDB's files. Node's `crc32` has a fixed overhead of 0.2 us per call, so this
 * is faster for short rows.
 *
 * It uses slicing-by-8: table entry 256 * n + b is the contribution of byte b, n bytes later. The
 * tables are constants passed as arguments, because reading them from a field or a closure makes
 * short rows a third slower.
 */
const stepBytes = 8;

/** Builds the lookup table for a bit-reversed polynomial. */
function buildTable(polynomial: number): Uint32Array {
  const table = new Uint32Array(256 * stepBytes);
  for (let byte = 0; byte < 256; byte += 1) {
    let crc = byte;
    for (let bit = 0; bit < 8; bit += 1) crc = crc & 1 ? (crc >>> 1) ^ polynomial : crc >>> 1;
    table[byte] = crc;
  }
  for (let at = 256; at < table.length; at += 1) {
    const previous = table[at - 256] as number;
    table[at] = (previous >>> 8) ^ (table[previous & 0xff] as number);
  }
  return table;
}

const ieee = buildTable(0xedb88320);
const castagnoliPolynomial = 0x82f63b78;
const castagnoli = buildTable(castagnoliPolynomial);

/** Returns the unsigned CRC-32 of bytes[start .. end), continuing from `seed`. */
export function computeCrc32(bytes: Buffer, start: number, end: number, seed: number): number {
  return ~updateCrc(bytes, start, end, ~seed, ieee) >>> 0;
}

/** CRC-32C, with Castagnoli's polynomial. */
export function computeCrc32c(bytes: Buffer, start: number, end: number, seed: number): number {
  return ~updateCrc(bytes, start, end, ~seed, castagnoli) >>> 0;
}

/**
 * Returns the position of the one bit of bytes[0 .. end) whose flip gives them this CRC-32C, if there
 * is one. A flip changes a CRC by a value that depends only on its distance from the end. Up to 256 MB,
 * no other one or two flips change it by the same value.
 */
export function findFlippedBit(bytes: Buffer, end: number, crc: number): number | undefined {
  const difference = computeCrc32c(bytes, 0, end, 0) ^ crc;
  let change = 1;
  for (let bit = 8 * end - 1; bit >= 0; bit -= 1) {
    change = change & 1 ? (change >>> 1) ^ castagnoliPolynomial : change >>> 1;
    if (change === difference) return bit;
  }
  return undefined;
}

function updateCrc(
  bytes: Buffer,
  start: number,
  end: number,
  register: number,
  table: Uint32Array,
): number {
  let crc = register;
  let at = start;
  for (; at + stepBytes <= end; at += stepBytes) {
    crc ^=
      (bytes[at] as number) |
      ((bytes[at + 1] as number) << 8) |
      ((bytes[at + 2] as number) << 16) |
      ((bytes[at + 3] as number) << 24);
    crc =
      (table[0x700 + (crc & 0xff)] as number) ^
      (table[0x600 + ((crc >>> 8) & 0xff)] as number) ^
      (table[0x500 + ((crc >>> 16) & 0xff)] as number) ^
      (table[0x400 + (crc >>> 24)] as number) ^
      (table[0x300 + (bytes[at + 4] as number)] as number) ^
      (table[0x200 + (bytes[at + 5] as number)] as number) ^
      (table[0x100 + (bytes[at + 6] as number)] as number) ^
      (table[bytes[at + 7] as number] as number);
  }
  for (; at < end; at += 1) {
    crc = (crc >>> 8) ^ (table[(crc ^ (bytes[at] as number)) & 0xff] as number);
  }
  return crc;
}
