/** Implements `loadstring` and `load`, which compile Lua source at run time. */
import { compile } from '../compiler/compile.ts';
import { SyntaxFault } from '../syntax/lexer.ts';
import { invoke } from '../values/call.ts';
import { exhausted, machine, noMemory, spend, stringBytesMax } from '../values/machine.ts';
import { isText, textOf } from '../values/numbers.ts';
import type { Table } from '../values/value.ts';
import { first, LuaError, type LuaFunction, type Results, type Value } from '../values/value.ts';
import { functionArgument, stringArgument } from './arguments.ts';

/** Fuel charged for compiling: a fixed cost plus a cost per byte. */
const stepsPerSource = 20_000;
const stepsPerByte = 30;

/** `globals` returns the environment for the loaded code. */
export function loadingFunctions(globals: () => Table) {
  function load(source: string, name: string): Results {
    try {
      const pauses = machine.chunks.some((known) => known.pauses);
      const { chunk, main } = compile(source, name, globals(), { pauses });
      machine.chunks.push(chunk);
      return main(globals().field('KEYS'), globals().field('ARGV'));
    } catch (error) {
      if (error instanceof SyntaxFault) return [undefined, error.message];
      throw error;
    } finally {
      spend(stepsPerSource + stepsPerByte * source.length);
    }
  }
  return {
    loadstring: (source: Value, name: Value) => {
      const text = stringArgument(source, 1);
      return load(text, name === undefined ? text : stringArgument(name, 2));
    },
    load: (reader: Value, name: Value) => {
      const read = functionArgument(reader, 1);
      const label = name === undefined ? '=(load)' : stringArgument(name, 2);
      const source = allOf(read);
      return typeof source === 'string' ? load(source, label) : source;
    },
  };
}

/** Concatenates the pieces from a reader function until it returns nil or an empty string. */
function allOf(read: LuaFunction): Results {
  let source = '';
  for (;;) {
    const piece = first(invoke(read));
    if (piece === undefined || piece === '') return source;
    if (!isText(piece)) return [undefined, 'reader function must return a string'];
    source += textOf(piece);
    if (source.length > stringBytesMax) throw new LuaError(exhausted(noMemory));
  }
}
