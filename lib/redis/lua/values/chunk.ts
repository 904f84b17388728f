/**
 * Debug information for a compiled Lua chunk. Generated code contains no Lua line numbers or
 * variable names. Instead, V8 reports the column at which an error occurred, and this table maps it
 * back to the source.
 */
export interface SourceSite {
  readonly line: number;
  /** Descriptions of the operands or callee, such as `local 'x'` or `field 'y'`; '' if unnamed. */
  readonly names: readonly string[];
  /** Present for a function call and absent for an operator. */
  readonly call?: CallSite;
}

interface CallSite {
  /** The argument count, or undefined if the last argument expands to multiple values. */
  readonly args: number | undefined;
  /** True for `return f()`, where the caller is no longer on the Lua stack. */
  readonly isTail: boolean;
}

export class LuaChunk {
  /** The unique file name that identifies this chunk in V8 stack traces. */
  readonly file: string;
  /** The name used in error messages, such as `user_script`. */
  readonly name: string;
  /** The name reported for uncaught errors, such as `@user_script`. */
  readonly source: string;
  /** True if the chunk's functions can run in coroutines. */
  readonly canYield: boolean;
  readonly #sites = new Map<number, SourceSite>();

  static #count = 0;

  constructor(source: string, canYield = false) {
    this.canYield = canYield;
    LuaChunk.#count += 1;
    this.file = `lua:${LuaChunk.#count}`;
    this.source = source;
    this.name = shortName(source);
  }

  /** Records the source location for a 1-based column of generated code. */
  addSite(column: number, site: SourceSite): void {
    this.#sites.set(column, site);
  }

  siteAt(column: number): SourceSite | undefined {
    return this.#sites.get(column);
  }
}

const maxNameBytes = 60;

/**
 * Abbreviates a chunk name as Lua does: `=name` is used literally, `@file` keeps its end, and
 * source text keeps its beginning.
 */
function shortName(source: string): string {
  const rest = source.slice(1);
  if (source.startsWith('=')) return rest.slice(0, maxNameBytes - 1);
  if (source.startsWith('@')) {
    const maxLength = maxNameBytes - 8;
    return rest.length > maxLength ? `...${rest.slice(-maxLength)}` : rest;
  }
  const line = /^[^\r\n]*/.exec(source)?.[0].slice(0, maxNameBytes - 17) ?? '';
  return `[string "${line}${line.length < source.length ? '...' : ''}"]`;
}
