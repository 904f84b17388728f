/** Builds the read-only global environment for scripts. */
import { single } from './compiler/constants.ts';
import { base } from './library/base.ts';
import { bit } from './library/bit.ts';
import { coroutine } from './library/coroutine.ts';
import { json } from './library/json.ts';
import { loadingFunctions } from './library/loading.ts';
import { math } from './library/math.ts';
import { messagePack } from './library/message-pack.ts';
import { struct } from './library/struct.ts';
import { table } from './library/table.ts';
import { text } from './library/text.ts';
import { redisLibrary } from './redis-library.ts';
import { stringMetatable } from './values/call.ts';
import { fail } from './values/failure.ts';
import { isText, textOf } from './values/numbers.ts';
import type { Value } from './values/value.ts';
import { Table } from './values/value.ts';

type Entries = { readonly [name: string]: Value };

export function sealed(entries: Entries): Table {
  const made = new Table();
  for (const [name, value] of Object.entries(entries)) made.set(name, value);
  made.sealed = true;
  return made;
}

const missing = single({
  __index: (_: Value, name: Value) =>
    isText(name)
      ? fail(`Script attempted to access nonexistent global variable '${textOf(name)}'`)
      : fail('Second argument to luaProtectedTableError must be a string or number'),
});

/**
 * Creates a read-only table that raises an error when a missing key is read, like the globals
 * table.
 */
export function strict(entries: Entries): Table {
  const made = sealed(entries);
  made.metatable = sealed(missing);
  return made;
}

const strings = sealed(text);
stringMetatable.set('__index', strings);
stringMetatable.sealed = true;

const libraries: Entries = {
  ...base,
  bit: sealed(bit),
  cjson: sealed(json),
  coroutine: sealed(coroutine),
  cmsgpack: sealed(messagePack),
  math: sealed(math),
  redis: sealed(redisLibrary),
  string: strings,
  struct: sealed(struct),
  table: sealed(table),
};

/** Creates a globals table with the standard libraries, the entries in `extra`, and `_G`. */
export function globalsWith(more: Entries): Table {
  const globals: Table = strict({
    ...libraries,
    ...loadingFunctions(() => globals),
    ...more,
  });
  globals.set('_G', globals);
  return globals;
}
