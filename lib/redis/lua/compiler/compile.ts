/** Lua source to a JavaScript function. V8 optimises it as any other. */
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
  /** What is outside all functions, as a function. */
  main(keys: Value, argv: Value): LuaFunction;
}

export interface CompileOptions {
  /** For what is outside all functions. */
  readonly outerGlobals?: Table;
  /** Its functions can pause, as they do where the source names coroutines; it costs time. */
  readonly pauses?: boolean;
}

const operationNames = Object.keys(operations).join();

/**
 * `name` as Lua takes it: `@user_script`. Throws a `SyntaxFault`. Globals that are there now are
 * the ones that the code will use.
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
    // V8 reads the inner functions now, not when a script is deep in a run.
    outer(undefined, undefined);
    return { chunk, main: outer };
  } catch (error) {
    // What is nested more deeply than V8 can read.
    if (!(error instanceof RangeError)) throw error;
    throw new SyntaxFault(`${chunk.name}: chunk has too many syntax levels`);
  }
}
