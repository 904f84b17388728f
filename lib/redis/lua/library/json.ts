/** Lua's `cjson` library. */
import { single } from '../compiler/constants.ts';
import { failArgument } from '../values/failure.ts';
import { Table, Userdata, type Value } from '../values/value.ts';
import { stringArgument } from './arguments.ts';
import { JsonDecoder } from './json-decode.ts';
import { jsonEncode } from './json-encode.ts';
import { defaultSettings, settingFunctions } from './json-settings.ts';

const nothing = new Userdata(0);
const settings = defaultSettings();
const defaults = defaultSettings();

/** Restores the default settings, so that one script's changes do not leak into the next. */
export function resetJson(): void {
  if (settings.areTouched) Object.assign(settings, defaults);
}

function library(own = settings) {
  return {
    ...single({
      encode: (...args: Value[]) => jsonEncode(own, args),
      decode: (...args: Value[]) => {
        if (args.length !== 1) failArgument(1, 'expected 1 argument');
        return new JsonDecoder(stringArgument(args[0], 1), own, nothing).decode();
      },
    }),
    ...settingFunctions(own),
    null: nothing,
    _NAME: 'cjson',
    _VERSION: '2.1.0',
  };
}

export const json = {
  ...library(),
  new: () => {
    const table = new Table();
    const own = library(defaultSettings());
    for (const [name, value] of Object.entries(own)) table.set(name, value);
    return table;
  },
};
