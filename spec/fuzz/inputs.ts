/** Generates fuzz inputs by applying a few mutations to valid samples. */
import { ownedCopy } from '../../lib/base/bytes.ts';
import type { SeededRandom } from '../sim/seeded-random.ts';
import type { FuzzTarget } from './target.ts';

/** Replaces `removed` bytes at offset `at` with `inserted`. */
interface Change {
  readonly at: number;
  readonly removed: number;
  readonly inserted: Buffer;
}

type Mutation = (bytes: Buffer, random: SeededRandom, corpus: readonly Buffer[]) => Change;

const maxChanges = 4;
const maxNoiseBytes = 64;
const maxCopies = 40;

const texts = ['-1', '00', '2147483647', '2147483648', '1e9', '9223372036854775808'];
/** Boundary values for lengths and counts, as varints, fixed-width integers and decimal text. */
const extremes: readonly Buffer[] = [
  ...['00', '01', '7f', '80', 'ff', '8001', 'ff7f', '808001', 'ffffff7f', '8080808001'],
  ...['ffffffff07', 'ffffffff0f', 'ffffffff7f', 'ffffffffff7f', '8000', 'ffff', '7fffffff'],
  ...['00000000', 'ffffffff', '1fffffffffffff', '20000000000000', 'ffffffffffffffff'],
]
  .map((hex) => Buffer.from(hex, 'hex'))
  .concat(texts.map((text) => Buffer.from(text)));

const mutations: readonly Mutation[] = [
  function flipBit(bytes, random) {
    const at = random.below(bytes.length);
    return { at, removed: 1, inserted: Buffer.of((bytes[at] ?? 0) ^ (1 << random.below(8))) };
  },
  function setByte(bytes, random) {
    return { at: random.below(bytes.length), removed: 1, inserted: random.bytes(1) };
  },
  function truncate(bytes, random) {
    return { at: random.below(bytes.length + 1), removed: bytes.length, inserted: Buffer.alloc(0) };
  },
  function deleteRange(bytes, random) {
    const at = random.below(bytes.length);
    return { at, removed: random.between(1, bytes.length - at), inserted: Buffer.alloc(0) };
  },
  function repeat(bytes, random) {
    const at = random.below(bytes.length);
    const block = bytes.subarray(at, at + random.between(1, Math.min(64, bytes.length - at)));
    const copies = random.between(1, maxCopies);
    return { at, removed: 0, inserted: Buffer.alloc(block.length * copies, block) };
  },
  function splice(bytes, random, corpus) {
    const other = random.pick(corpus);
    return {
      at: random.below(bytes.length + 1),
      removed: random.chance(0.5) ? bytes.length : 0,
      inserted: other.subarray(random.below(other.length + 1)),
    };
  },
  function setExtreme(bytes, random) {
    const removed = random.below(9);
    return { at: random.below(bytes.length + 1), removed, inserted: random.pick(extremes) };
  },
  function addNoise(bytes, random) {
    const inserted = random.bytes(random.below(maxNoiseBytes));
    return { at: random.below(bytes.length + 1), removed: 0, inserted };
  },
];

/** Returns a mutated sample from the corpus. The result depends only on the state of `random`. */
export function generateFuzzInput({ corpus }: FuzzTarget, random: SeededRandom): Buffer {
  let bytes = random.pick(corpus);
  for (let left = random.between(1, maxChanges); left > 0; left -= 1) {
    if (bytes.length === 0) return random.bytes(random.below(maxNoiseBytes));
    bytes = applyByteChange(bytes, random.pick(mutations)(bytes, random, corpus));
  }
  return bytes;
}

export function applyByteChange(bytes: Buffer, { at, removed, inserted }: Change): Buffer {
  return Buffer.concat([bytes.subarray(0, at), inserted, bytes.subarray(at + removed)]);
}

/**
 * Splits the input into separately allocated chunks of random size, as a socket would deliver it.
 */
export function splitIntoChunks(bytes: Buffer, random: SeededRandom): readonly Buffer[] {
  const longest = random.pick([1, 8, 64, 4096]);
  const pieces: Buffer[] = [];
  for (let at = 0; at < bytes.length; at += pieces.at(-1)?.length ?? 0) {
    pieces.push(ownedCopy(bytes.subarray(at, at + random.between(1, longest))));
  }
  return pieces;
}
