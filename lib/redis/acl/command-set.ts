/** An immutable set of commands, stored as a bitmap because there may be thousands of users. */
export class CommandSet {
  /** Maps each command name to its bit index. Shared by all sets. */
  readonly bitIndexes: ReadonlyMap<string, number>;
  readonly words: Uint32Array;

  constructor(bitIndexes: ReadonlyMap<string, number>, words: Uint32Array) {
    this.bitIndexes = bitIndexes;
    this.words = words;
  }

  static of(bitIndexes: ReadonlyMap<string, number>, names: Iterable<string>): CommandSet {
    const words = new Uint32Array(Math.ceil(bitIndexes.size / 32));
    for (const name of names) {
      const bit = bitIndexes.get(name) ?? 0;
      words[bit >>> 5] = (words[bit >>> 5] ?? 0) | (1 << (bit & 31));
    }
    return new CommandSet(bitIndexes, words);
  }

  has(name: string): boolean {
    const bit = this.bitIndexes.get(name);
    return bit !== undefined && (((this.words[bit >>> 5] ?? 0) >>> (bit & 31)) & 1) === 1;
  }

  with(others: CommandSet): CommandSet {
    return this.#combine(others, (mine, theirs) => mine | theirs);
  }

  without(others: CommandSet): CommandSet {
    return this.#combine(others, (mine, theirs) => mine & ~theirs);
  }

  intersectionSize(others: CommandSet): number {
    let count = 0;
    for (let at = 0; at < this.words.length; at += 1) {
      count += popCount((this.words[at] ?? 0) & (others.words[at] ?? 0));
    }
    return count;
  }

  get size(): number {
    return this.intersectionSize(this);
  }

  #combine(others: CommandSet, combine: (mine: number, theirs: number) => number): CommandSet {
    const words = this.words.map((word, at) => combine(word, others.words[at] ?? 0));
    return new CommandSet(this.bitIndexes, words);
  }
}

/** Counts the set bits by summing pairs, then nibbles, then bytes. */
function popCount(word: number): number {
  const pairs = word - ((word >>> 1) & 0x55555555);
  const fours = (pairs & 0x33333333) + ((pairs >>> 2) & 0x33333333);
  return Math.imul((fours + (fours >>> 4)) & 0x0f0f0f0f, 0x01010101) >>> 24;
}
