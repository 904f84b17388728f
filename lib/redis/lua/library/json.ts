/** Lua's `cjson` library. */
import { markSingleResult } from '../compiler/constants.ts';
import { failArgument } from '../values/errors.ts';
import { type LuaValue, Table, Userdata } from '../values/value.ts';
import { stringArgument } from './arguments.ts';
import { JsonDecoder } from './json-decode.ts';
import { jsonEncode } from './json-encode.ts';
import { createJsonConfigFunctions, defaultJsonSettings } from './json-settings.ts';

const jsonNull = new Userdata(0);
const settings = defaultJsonSettings();
const defaults = defaultJsonSettings();

/** Restores the default settings, so that one script's changes do not leak into the next. */
export function resetJsonSettings(): void {
  if (settings.isModified) Object.assign(settings, defaults);
}

function library(own = settings) {
  return {
    ...markSingleResult({
      encode: (...args: LuaValue[]) => jsonEncode(own, args),
      decode: (...args: LuaValue[]) => {
        if (args.length !== 1) failArgument(1, 'expected 1 argument');
        return new JsonDecoder(stringArgument(args[0], 1), own, jsonNull).decode();
      },
    }),
    ...createJsonConfigFunctions(own),
    null: jsonNull,
    _NAME: 'cjson',
    _VERSION: '2.1.0',
  };
}

export const cjsonLibrary = {
  ...library(),
  new: () => {
    const table = new Table();
    const own = library(defaultJsonSettings());
    for (const [name, value] of Object.entries(own)) table.set(name, value);
    return table;
  },
};
