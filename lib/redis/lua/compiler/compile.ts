/** Compiles Lua source to a JavaScript function, which V8 optimizes like any other code. */
import { Script } from 'node:vm';
import { LuaSyntaxError } from '../syntax/lexer.ts';
import { parseLua } from '../syntax/parser.ts';
import { LuaChunk } from '../values/chunk.ts';
import type { LuaFunction, LuaValue, Table } from '../values/value.ts';
import { ConstantPool } from './constants.ts';
import { operations } from './operations.ts';
import { SourceMarkers } from './source-markers.ts';
import { StatementEmitter } from './statements.ts';

export interface CompiledLua {
  readonly chunk: LuaChunk;
  /** Returns the script's top-level code as a function. */
  main(keys: LuaValue, argv: LuaValue): LuaFunction;
}

export interface CompileOptions {
  /** The globals visible to top-level code, if they differ from those visible to functions. */
  readonly outerGlobals?: Table;
  /**
   * Compiles functions so that they can yield, which is slower. This is automatic if the source
   * mentions `coroutine`.
   */
  readonly canYield?: boolean;
}

const operationNames = Object.keys(operations).join();

/**
 * `name` is a Lua chunk name such as `@user_script`. Globals are bound at compile time. Throws a
 * `LuaSyntaxError` if the source is invalid.
 */
export function compileLua(
  source: string,
  name: string,
  globals: Table,
  { outerGlobals = globals, canYield = false }: CompileOptions = {},
): CompiledLua {
  const chunk = new LuaChunk(name, canYield || source.includes('coroutine'));
  try {
    const constants = new ConstantPool(outerGlobals);
    const markers = new SourceMarkers();
    const main = parseLua(source, chunk.name);
    const context = { constants, markers, globals, canYield: chunk.canYield };
    const body = new StatementEmitter(main, context).functionText(main);
    const text =
      `'use strict';(function({${operationNames}},[${constants.names}]){` +
      `return function(K,A){return${body}}})`;
    const script = new Script(markers.resolve(text, chunk), { filename: chunk.file });
    const outer: CompiledLua['main'] = script.runInThisContext()(operations, constants.values);
    // Make V8 parse the inner functions now rather than on a deep stack during a run.
    outer(undefined, undefined);
    return { chunk, main: outer };
  } catch (error) {
    // A RangeError means that the code is nested too deeply for V8 to parse.
    if (!(error instanceof RangeError)) throw error;
    throw new LuaSyntaxError(`${chunk.name}: chunk has too many syntax levels`);
  }
}
