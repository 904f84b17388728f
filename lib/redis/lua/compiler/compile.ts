/** Compiles Lua source to a JavaScript function, which V8 optimizes like any other code. */
import { Script } from 'node:vm';
import { SyntaxFault } from '../syntax/lexer.ts';
import { parse } from '../syntax/parser.ts';
import { Chunk } from '../values/chunk.ts';
import type { LuaFunction, Table, Value } from '../values/value.ts';
import { Constants } from './constants.ts';
import { operations } from './operations.ts';
import { Placement } from './placement.ts';
import { Emitter } from './statements.ts';

export interface Compiled {
  readonly chunk: Chunk;
  /** Returns the script's top-level code as a function. */
  main(keys: Value, argv: Value): LuaFunction;
}

export interface CompileOptions {
  /** The globals visible to top-level code, if they differ from those visible to functions. */
  readonly outerGlobals?: Table;
  /**
   * Compiles functions so that they can yield, which is slower. This is automatic if the source
   * mentions `coroutine`.
   */
  readonly pauses?: boolean;
}

const operationNames = Object.keys(operations).join();

/**
 * `name` is a Lua chunk name such as `@user_script`. Globals are bound at compile time. Throws a
 * `SyntaxFault` if the source is invalid.
 */
export function compile(
  source: string,
  name: string,
  globals: Table,
  { outerGlobals = globals, pauses = false }: CompileOptions = {},
): Compiled {
  const chunk = new Chunk(name, pauses || source.includes('coroutine'));
  try {
    const constants = new Constants(outerGlobals);
    const placement = new Placement();
    const main = parse(source, chunk.name);
    const surroundings = { constants, placement, globals, pauses: chunk.pauses };
    const body = new Emitter(main, surroundings).functionText(main);
    const text =
      `'use strict';(function({${operationNames}},[${constants.names}]){` +
      `return function(K,A){return${body}}})`;
    const script = new Script(placement.place(text, chunk), { filename: chunk.file });
    const outer: Compiled['main'] = script.runInThisContext()(operations, constants.values);
    // Make V8 parse the inner functions now rather than on a deep stack during a run.
    outer(undefined, undefined);
    return { chunk, main: outer };
  } catch (error) {
    // A RangeError means that the code is nested too deeply for V8 to parse.
    if (!(error instanceof RangeError)) throw error;
    throw new SyntaxFault(`${chunk.name}: chunk has too many syntax levels`);
  }
}
