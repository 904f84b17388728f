/**
 * Text that is being put together does not know yet at which column it will stand. So a mark goes
 * with it, and is taken out again when the whole is there.
 */
import type { Chunk, Site } from '../values/chunk.ts';

/** Compiled code is ASCII, so nothing in it looks like this. */
const mark = /¦(\d+)¦/g;

export class Placement {
  readonly #marked: (Site | number)[] = [];

  /** What follows it in the code is this place of the source. */
  site(site: Site): string {
    this.#marked.push(site);
    return `¦${this.#marked.length - 1}¦`;
  }

  /** A number that is known later. */
  number(): { readonly text: string; set(value: number): void } {
    const at = this.#marked.length;
    this.#marked.push(0);
    return {
      text: `¦${at}¦`,
      set: (value) => {
        this.#marked[at] = value;
      },
    };
  }

  /** The code without marks; the chunk learns where its sites are. */
  place(text: string, chunk: Chunk): string {
    const parts: string[] = [];
    let column = 1;
    let from = 0;
    for (const found of text.matchAll(mark)) {
      const before = text.slice(from, found.index);
      parts.push(before);
      column += before.length;
      from = found.index + found[0].length;
      const marked = this.#marked[Number(found[1])];
      if (typeof marked === 'number') {
        parts.push(`${marked}`);
        column += `${marked}`.length;
      } else if (marked !== undefined) chunk.note(column, marked);
    }
    return parts.join('') + text.slice(from);
  }
}
