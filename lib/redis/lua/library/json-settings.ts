/** The cjson settings that scripts can change. */
import { failArgument } from '../values/errors.ts';
import { isTruthy, type LuaResults, type LuaValue } from '../values/value.ts';
import { intArgument, stringArgument } from './arguments.ts';

export interface JsonSettings {
  encodeDepth: number;
  decodeDepth: number;
  /** Number of significant digits in encoded numbers. */
  encodePrecision: number;
  encodeInvalidNumbers: boolean | 'null';
  decodeInvalidNumbers: boolean;
  keepBuffer: boolean;
  /** If true, excessively sparse arrays are encoded as objects instead of raising an error. */
  convertSparse: boolean;
  sparseRatio: number;
  /** Arrays up to this length are never considered excessively sparse. */
  sparseSafe: number;
  /** True if a script has called a configuration function, so the settings need resetting. */
  isModified: boolean;
}

export function defaultJsonSettings(): JsonSettings {
  return {
    encodeDepth: 1000,
    decodeDepth: 1000,
    encodePrecision: 14,
    encodeInvalidNumbers: false,
    decodeInvalidNumbers: true,
    keepBuffer: true,
    convertSparse: false,
    sparseRatio: 2,
    sparseSafe: 10,
    isModified: false,
  };
}

type Named<T> = { [Key in keyof JsonSettings]: JsonSettings[Key] extends T ? Key : never };
type Setting<T> = Named<T>[keyof JsonSettings];

const intMax = 2 ** 31 - 1;

function checkCount(args: readonly LuaValue[], max: number): void {
  if (args.length > max) failArgument(max + 1, 'found too many arguments');
}

function integer(value: LuaValue, argNumber: number, min: number, max: number): number {
  const given = intArgument(value, argNumber);
  if (given >= min && given <= max) return given;
  return failArgument(argNumber, `expected integer between ${min} and ${max}`);
}

function parseSwitch(value: LuaValue, argNumber: number): boolean {
  if (typeof value === 'boolean') return value;
  const option = stringArgument(value, argNumber);
  return (
    option === 'on' || (option !== 'off' && failArgument(argNumber, `invalid option '${option}'`))
  );
}

/**
 * Creates cjson's configuration functions. Each applies its arguments, if any, and returns the
 * current setting.
 */
export function createJsonConfigFunctions(settings: JsonSettings) {
  const touch = (args: readonly LuaValue[], max: number): void => {
    checkCount(args, max);
    settings.isModified = true;
  };
  const integerSetting =
    (name: Setting<number>, max: number) =>
    (...args: LuaValue[]): LuaResults => {
      touch(args, 1);
      if (args[0] !== undefined) settings[name] = integer(args[0], 1, 1, max);
      return settings[name];
    };
  const booleanSetting =
    (name: 'decodeInvalidNumbers' | 'keepBuffer') =>
    (...args: LuaValue[]): LuaResults => {
      touch(args, 1);
      if (args[0] !== undefined) settings[name] = parseSwitch(args[0], 1);
      return settings[name];
    };
  return {
    encode_max_depth: integerSetting('encodeDepth', intMax),
    decode_max_depth: integerSetting('decodeDepth', intMax),
    encode_number_precision: integerSetting('encodePrecision', 14),
    decode_invalid_numbers: booleanSetting('decodeInvalidNumbers'),
    encode_keep_buffer: booleanSetting('keepBuffer'),
    encode_invalid_numbers: (...args: LuaValue[]): LuaResults => {
      touch(args, 1);
      const [value] = args;
      if (value === 'null') settings.encodeInvalidNumbers = value;
      else if (value !== undefined) settings.encodeInvalidNumbers = parseSwitch(value, 1);
      return settings.encodeInvalidNumbers;
    },
    encode_sparse_array: (...args: LuaValue[]): LuaResults => {
      touch(args, 3);
      const [convert, ratio, safe] = args;
      if (convert !== undefined) settings.convertSparse = isTruthy(parseSwitch(convert, 1));
      if (ratio !== undefined) settings.sparseRatio = integer(ratio, 2, 0, intMax);
      if (safe !== undefined) settings.sparseSafe = integer(safe, 3, 0, intMax);
      return [settings.convertSparse, settings.sparseRatio, settings.sparseSafe];
    },
  };
}
