/**
 * What is known of a piece of compiled source: which place in the JavaScript is which place in the
 * Lua. Code carries no line numbers and no names for error messages; V8 knows where in the code an
 * error came up, and this table says what stands there.
 */
export interface Site {
  readonly line: number;
  /** What Lua calls the operands, or the function: `local 'x'`, `field 'y'`; '': it has no name. */
  readonly names: readonly string[];
  /** The code calls a function here; else it is an operation of the language. */
  readonly call?: CallSite;
}

interface CallSite {
  /** How many arguments there are; undefined: as many as the last expression has values. */
  readonly args: number | undefined;
  /** `return f()`: the caller has left the stack of Lua. */
  readonly isTail: boolean;
}

export class Chunk {
  /** Under which V8 knows it: one of its own for each chunk. */
  readonly file: string;
  /** Under which messages show it: `user_script`. */
  readonly name: string;
  /** As uncaught errors show it: `@user_script`. */
  readonly source: string;
  /** Its functions can run in coroutines. */
  readonly pauses: boolean;
  readonly #sites = new Map<number, Site>();

  static #made = 0;

  constructor(source: string, pauses = false) {
    this.pauses = pauses;
    Chunk.#made += 1;
    this.file = `lua:${Chunk.#made}`;
    this.source = source;
    this.name = shortName(source);
  }

  /** Columns count from 1. */
  note(column: number, site: Site): void {
    this.#sites.set(column, site);
  }

  siteAt(column: number): Site | undefined {
    return this.#sites.get(column);
  }
}

const nameBytesMax = 60;

/** `=name` as it is, `@file` with its end, anything else with its beginning. */
function shortName(source: string): string {
  const rest = source.slice(1);
  if (source.startsWith('=')) return rest.slice(0, nameBytesMax - 1);
  if (source.startsWith('@')) {
    const room = nameBytesMax - 8;
    return rest.length > room ? `...${rest.slice(-room)}` : rest;
  }
  const line = /^[^\r\n]*/.exec(source)?.[0].slice(0, nameBytesMax - 17) ?? '';
  return `[string "${line}${line.length < source.length ? '...' : ''}"]`;
}
