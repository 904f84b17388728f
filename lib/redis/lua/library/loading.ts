/** Implements `loadstring` and `load`, which compile Lua source at run time. */
import { compileLua } from '../compiler/compile.ts';
import { LuaSyntaxError } from '../syntax/lexer.ts';
import { invoke } from '../values/call.ts';
import {
  machine,
  markExhausted,
  maxLuaStringBytes,
  outOfMemoryMessage,
  spendFuel,
} from '../values/machine.ts';
import { isStringLike, toLuaString } from '../values/numbers.ts';
import type { Table } from '../values/value.ts';
import {
  first,
  LuaError,
  type LuaFunction,
  type LuaResults,
  type LuaValue,
} from '../values/value.ts';
import { functionArgument, stringArgument } from './arguments.ts';

/** Fuel charged for compiling: a fixed cost plus a cost per byte. */
const stepsPerSource = 20_000;
const stepsPerByte = 30;

/** `globals` returns the environment for the loaded code. */
export function createLoadFunctions(globals: () => Table) {
  function load(source: string, name: string): LuaResults {
    try {
      const canYield = machine.chunks.some((known) => known.canYield);
      const { chunk, main } = compileLua(source, name, globals(), { canYield });
      machine.chunks.push(chunk);
      return main(globals().field('KEYS'), globals().field('ARGV'));
    } catch (error) {
      if (error instanceof LuaSyntaxError) return [undefined, error.message];
      throw error;
    } finally {
      spendFuel(stepsPerSource + stepsPerByte * source.length);
    }
  }
  return {
    loadstring: (source: LuaValue, name: LuaValue) => {
      const text = stringArgument(source, 1);
      return load(text, name === undefined ? text : stringArgument(name, 2));
    },
    load: (reader: LuaValue, name: LuaValue) => {
      const read = functionArgument(reader, 1);
      const label = name === undefined ? '=(load)' : stringArgument(name, 2);
      const source = readSource(read);
      return typeof source === 'string' ? load(source, label) : source;
    },
  };
}

/** Concatenates the pieces from a reader function until it returns nil or an empty string. */
function readSource(read: LuaFunction): LuaResults {
  let source = '';
  for (;;) {
    const piece = first(invoke(read));
    if (piece === undefined || piece === '') return source;
    if (!isStringLike(piece)) return [undefined, 'reader function must return a string'];
    source += toLuaString(piece);
    if (source.length > maxLuaStringBytes) throw new LuaError(markExhausted(outOfMemoryMessage));
  }
}
