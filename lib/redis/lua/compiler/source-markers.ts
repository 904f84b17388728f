/**
 * Maps generated code back to Lua source positions. A fragment's final column is unknown while the
 * code is being assembled, so fragments carry markers that are resolved and removed at the end.
 */
import type { LuaChunk, SourceSite } from '../values/chunk.ts';

/** Generated code is pure ASCII, so it cannot contain this pattern by accident. */
const markerPattern = /¦(\d+)¦/g;

export class SourceMarkers {
  readonly #marked: (SourceSite | number)[] = [];

  /** Returns a marker that attributes the following code to `site`. */
  site(site: SourceSite): string {
    this.#marked.push(site);
    return `¦${this.#marked.length - 1}¦`;
  }

  /** Returns a placeholder for a number that will be set later. */
  numberPlaceholder(): { readonly text: string; set(value: number): void } {
    const at = this.#marked.length;
    this.#marked.push(0);
    return {
      text: `¦${at}¦`,
      set: (value) => {
        this.#marked[at] = value;
      },
    };
  }

  /** Returns the code with all markers resolved, and records the column of each site in `chunk`. */
  resolve(text: string, chunk: LuaChunk): string {
    const parts: string[] = [];
    let column = 1;
    let from = 0;
    for (const found of text.matchAll(markerPattern)) {
      const before = text.slice(from, found.index);
      parts.push(before);
      column += before.length;
      from = found.index + found[0].length;
      const marked = this.#marked[Number(found[1])];
      if (typeof marked === 'number') {
        parts.push(`${marked}`);
        column += `${marked}`.length;
      } else if (marked !== undefined) chunk.addSite(column, marked);
    }
    return parts.join('') + text.slice(from);
  }
}
