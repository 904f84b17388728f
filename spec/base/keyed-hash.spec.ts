import { expect } from 'chai';
import * as fc from 'fast-check';
import { halfSipHash, halfSipHash64 } from '../../lib/base/keyed-hash.ts';

/** The reference vectors: key 00 01 .. 07, message 00 01 .. (length - 1). */
const vectors = [
  0x5b9f35a9, 0xb85a4727, 0x03a662fa, 0x04e7fe8a, 0x89466e2a, 0x69b6fac5, 0x23fc6358, 0xc563cf8b,
  0x8f84b8d0, 0x79e706f8, 0x3479b094, 0x50300808, 0x2f87f057, 0xff63e677, 0x7cf8ffd6, 0x972bfe74,
  0x84acb5d9, 0x5b6474c4, 0x9b8d5b46, 0x87e3ef7b, 0x45104de3, 0xb3623f61, 0xfe67f370, 0xbdb8ade6,
];

/** The reference vectors for 64-bit output, in the reference implementation's byte order. */
const vectors64 = [
  ...['218d1f59b9b83cc8', 'be552412f8387315', '064f39ef7c50eb57', 'ce0f1a45f7060679'],
  ...['d5e78a175be52ea1', 'cb9d7c3f2f3db580', 'ce3e91358aa2bc25', 'ff202728b07bc684'],
];

/** A direct BigInt implementation of HalfSipHash that shares no code with the one under test. */
function referenceHash(k0: number, k1: number, bytes: Uint8Array): number {
  const word = 2n ** 32n;
  const rotateLeft = (x: bigint, n: bigint) => ((x << n) | (x >> (32n - n))) % word;
  const [a, b] = [BigInt(k0), BigInt(k1)];
  let v = [a, b, 0x6c796765n ^ a, 0x74656462n ^ b] as [bigint, bigint, bigint, bigint];
  const round = () => {
    let [v0, v1, v2, v3] = v;
    v0 = (v0 + v1) % word;
    v1 = rotateLeft(v1, 5n) ^ v0;
    v0 = rotateLeft(v0, 16n);
    v2 = (v2 + v3) % word;
    v3 = rotateLeft(v3, 8n) ^ v2;
    v0 = (v0 + v3) % word;
    v3 = rotateLeft(v3, 7n) ^ v0;
    v2 = (v2 + v1) % word;
    v1 = rotateLeft(v1, 13n) ^ v2;
    v2 = rotateLeft(v2, 16n);
    v = [v0, v1, v2, v3];
  };
  const padded = Buffer.alloc(Math.floor(bytes.length / 4) * 4 + 4);
  padded.set(bytes);
  padded[padded.length - 1] = bytes.length % 256;
  for (let at = 0; at < padded.length; at += 4) {
    const m = BigInt(padded.readUInt32LE(at));
    v[3] ^= m;
    round();
    round();
    v[0] ^= m;
  }
  v[2] ^= 0xffn;
  for (let n = 0; n < 4; n += 1) round();
  return Number(v[1] ^ v[3]);
}

describe('keyed hash', () => {
  it('matches the HalfSipHash-2-4 reference vectors', () => {
    const message = Buffer.from(vectors.map((_, index) => index));
    const found = vectors.map((_, length) =>
      halfSipHash(0x03020100, 0x07060504, message.subarray(0, length)),
    );
    expect(found).to.deep.equal(vectors);
  });

  it('matches the 64-bit reference vectors, hashing only the given length', () => {
    const message = Buffer.from([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
    const found = vectors64.map((_, length) => {
      const hash = { low: 0, high: 0 };
      halfSipHash64({ low: 0x03020100, high: 0x07060504 }, message, length, hash);
      const bytes = Buffer.alloc(8);
      bytes.writeInt32LE(hash.low, 0);
      bytes.writeInt32LE(hash.high, 4);
      return bytes.toString('hex');
    });
    expect(found).to.deep.equal(vectors64);
  });

  it('matches a reference implementation for random keys and messages', async () => {
    const u32 = fc.nat({ max: 2 ** 32 - 1 });
    await fc.assert(
      fc.property(u32, u32, fc.uint8Array({ maxLength: 300 }), (k0, k1, bytes) => {
        expect(halfSipHash(k0, k1, bytes)).to.equal(referenceHash(k0, k1, bytes));
      }),
      { numRuns: 500 },
    );
  });

  it('ignores the bytes before the start offset', async () => {
    await fc.assert(
      fc.property(fc.uint8Array(), fc.uint8Array({ maxLength: 40 }), (before, bytes) => {
        const all = Buffer.concat([before, bytes]);
        expect(halfSipHash(1, 2, all, before.length)).to.equal(halfSipHash(1, 2, bytes));
      }),
    );
  });

  it('gives the same hash for signed and unsigned key halves', () => {
    const bytes = Buffer.from('user:{42}:cart');
    expect(halfSipHash(-1, -2, bytes)).to.equal(halfSipHash(0xffffffff, 0xfffffffe, bytes));
  });
});
