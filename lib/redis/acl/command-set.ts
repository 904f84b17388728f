/** An immutable set of commands, stored as a bitmap because there may be thousands of users. */
export class CommandSet {
  /** Maps each command name to its bit index. Shared by all sets. */
  readonly places: ReadonlyMap<string, number>;
  readonly words: Uint32Array;

  constructor(places: ReadonlyMap<string, number>, words: Uint32Array) {
    this.places = places;
    this.words = words;
  }

  static of(places: ReadonlyMap<string, number>, names: Iterable<string>): CommandSet {
    const words = new Uint32Array(Math.ceil(places.size / 32));
    for (const name of names) {
      const place = places.get(name) ?? 0;
      words[place >>> 5] = (words[place >>> 5] ?? 0) | (1 << (place & 31));
    }
    return new CommandSet(places, words);
  }

  has(name: string): boolean {
    const place = this.places.get(name);
    return place !== undefined && (((this.words[place >>> 5] ?? 0) >>> (place & 31)) & 1) === 1;
  }

  with(others: CommandSet): CommandSet {
    return this.#combined(others, (mine, theirs) => mine | theirs);
  }

  without(others: CommandSet): CommandSet {
    return this.#combined(others, (mine, theirs) => mine & ~theirs);
  }

  countIn(others: CommandSet): number {
    let count = 0;
    for (let at = 0; at < this.words.length; at += 1) {
      count += bitsOf((this.words[at] ?? 0) & (others.words[at] ?? 0));
    }
    return count;
  }

  get size(): number {
    return this.countIn(this);
  }

  #combined(others: CommandSet, combine: (mine: number, theirs: number) => number): CommandSet {
    const words = this.words.map((word, at) => combine(word, others.words[at] ?? 0));
    return new CommandSet(this.places, words);
  }
}

/** Counts the set bits by summing pairs, then nibbles, then bytes. */
function bitsOf(word: number): number {
  const pairs = word - ((word >>> 1) & 0x55555555);
  const fours = (pairs & 0x33333333) + ((pairs >>> 2) & 0x33333333);
  return Math.imul((fours + (fours >>> 4)) & 0x0f0f0f0f, 0x01010101) >>> 24;
}
