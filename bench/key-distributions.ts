/**
 * The key distributions of YCSB (Cooper et al., SoCC 2010). Keys are identified by number.
 * Randomness is injected as a function that returns values in [0, 1).
 */
type RandomSource = () => number;

export interface KeySpace {
  /** Number of keys to choose from. */
  readonly keysCount: number;
  /** Number of existing records. The newest has the highest number. */
  readonly recordsCount: number;
}

export interface KeyChooser {
  toRead(): number;
  toWrite(): number;
}

export type KeyDistribution = keyof typeof keyDistributions;

export const keyDistributions = {
  uniform: ({ keysCount }: KeySpace, random: RandomSource): KeyChooser =>
    sameForReadsAndWrites(() => Math.floor(random() * keysCount)),

  /** A few hot keys, scattered over the key space, receive most commands. */
  zipfian({ keysCount }: KeySpace, random: RandomSource): KeyChooser {
    const rank = zipfianRanks(keysCount, random);
    return sameForReadsAndWrites(() => scramble(rank()) % keysCount);
  },

  /** Writes insert new records, and reads favour the most recent ones. */
  latest({ keysCount, recordsCount }: KeySpace, random: RandomSource): KeyChooser {
    const rank = zipfianRanks(keysCount, random);
    let nextNew = recordsCount;
    return {
      toRead: () => Math.max(0, nextNew - 1 - rank()),
      toWrite: () => {
        nextNew += 1;
        return nextNew - 1;
      },
    };
  },
};

function sameForReadsAndWrites(pick: () => number): KeyChooser {
  return { toRead: pick, toWrite: pick };
}

const theta = 0.99;

/**
 * Generates ranks in [0, count) with P(rank) = (rank + 1)^-theta / zeta. The method is from Gray et
 * al., "Quickly generating billion-record synthetic databases", SIGMOD 1994. It is exact for the
 * first two ranks and approximate for the rest.
 */
export function zipfianRanks(count: number, random: RandomSource): () => number {
  let zeta = 0;
  for (let rank = 1; rank <= count; rank += 1) zeta += rank ** -theta;
  const firstTwo = 1 + 2 ** -theta;
  const eta = (1 - (2 / count) ** (1 - theta)) / (1 - firstTwo / zeta);
  return () => {
    const sample = random();
    if (sample * zeta < 1) return 0;
    if (sample * zeta < firstTwo) return 1;
    return Math.floor(count * (eta * sample - eta + 1) ** (1 / (1 - theta)));
  };
}

/** The MurmurHash3 finalizer: every input bit affects every output bit. */
function scramble(number: number): number {
  const once = Math.imul(number ^ (number >>> 16), 0x85ebca6b);
  const twice = Math.imul(once ^ (once >>> 13), 0xc2b2ae35);
  return (twice ^ (twice >>> 16)) >>> 0;
}
