/** Builds the read-only global environment for scripts. */

import { markSingleResult } from './compiler/constants.ts';
import { base } from './library/base.ts';
import { bitLibrary } from './library/bit.ts';
import { coroutineLibrary } from './library/coroutine.ts';
import { cjsonLibrary } from './library/json.ts';
import { createLoadFunctions } from './library/loading.ts';
import { mathLibrary } from './library/math.ts';
import { cmsgpackLibrary } from './library/message-pack.ts';
import { text } from './library/string.ts';
import { structLibrary } from './library/struct.ts';
import { table } from './library/table.ts';
import { redisLibrary, serverConstants } from './redis-library.ts';
import { withVersionConstants } from './session.ts';
import { stringMetatable } from './values/call.ts';
import { raiseLuaError } from './values/errors.ts';
import { isStringLike, toLuaString } from './values/numbers.ts';
import type { LuaValue } from './values/value.ts';
import { Table } from './values/value.ts';

type Entries = { readonly [name: string]: LuaValue };

export function createReadOnlyTable(entries: Entries): Table {
  const result = new Table();
  for (const [name, value] of Object.entries(entries)) result.set(name, value);
  result.isReadOnly = true;
  return result;
}

const missingKeyHandler = markSingleResult({
  __index: (_: LuaValue, name: LuaValue) =>
    isStringLike(name)
      ? raiseLuaError(
          `Script attempted to access nonexistent global variable '${toLuaString(name)}'`,
        )
      : raiseLuaError('Second argument to luaProtectedTableError must be a string or number'),
});

/**
 * Creates a read-only table that raises an error when a missing key is read, like the globals
 * table.
 */
export function createStrictTable(entries: Entries): Table {
  const result = createReadOnlyTable(entries);
  result.metatable = createReadOnlyTable(missingKeyHandler);
  return result;
}

const strings = createReadOnlyTable(text);
stringMetatable.set('__index', strings);
stringMetatable.isReadOnly = true;

const libraries: Entries = {
  ...base,
  bit: createReadOnlyTable(bitLibrary),
  cjson: createReadOnlyTable(cjsonLibrary),
  coroutine: createReadOnlyTable(coroutineLibrary),
  cmsgpack: createReadOnlyTable(cmsgpackLibrary),
  math: createReadOnlyTable(mathLibrary),
  ...createApiGlobals(redisLibrary, createReadOnlyTable),
  string: strings,
  struct: createReadOnlyTable(structLibrary),
  table: createReadOnlyTable(table),
};

/** Returns the library under Redis' name and under Valkey's. */
export function createApiGlobals(
  library: Entries,
  createTable: (entries: Entries) => Table,
): Entries {
  return {
    redis: withVersionConstants(createTable(library)),
    server: withVersionConstants(createTable({ ...library, ...serverConstants })),
  };
}

/** Creates a globals table with the standard libraries, the entries in `extra`, and `_G`. */
export function createLuaGlobals(extra: Entries): Table {
  const globals: Table = createStrictTable({
    ...libraries,
    ...createLoadFunctions(() => globals),
    ...extra,
  });
  globals.set('_G', globals);
  return globals;
}
