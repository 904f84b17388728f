/** The cjson settings that scripts can change. */
import { failArgument } from '../values/failure.ts';
import { isTrue, type Results, type Value } from '../values/value.ts';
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
  areTouched: boolean;
}

export function defaultSettings(): JsonSettings {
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
    areTouched: false,
  };
}

type Named<T> = { [Key in keyof JsonSettings]: JsonSettings[Key] extends T ? Key : never };
type Setting<T> = Named<T>[keyof JsonSettings];

const intMax = 2 ** 31 - 1;

function checkCount(args: readonly Value[], most: number): void {
  if (args.length > most) failArgument(most + 1, 'found too many arguments');
}

function integer(value: Value, number: number, least: number, most: number): number {
  const given = intArgument(value, number);
  if (given >= least && given <= most) return given;
  return failArgument(number, `expected integer between ${least} and ${most}`);
}

function isOn(value: Value, number: number): boolean {
  if (typeof value === 'boolean') return value;
  const option = stringArgument(value, number);
  return (
    option === 'on' || (option !== 'off' && failArgument(number, `invalid option '${option}'`))
  );
}

/**
 * Creates cjson's configuration functions. Each applies its arguments, if any, and returns the
 * current setting.
 */
export function settingFunctions(settings: JsonSettings) {
  const touch = (args: readonly Value[], most: number): void => {
    checkCount(args, most);
    settings.areTouched = true;
  };
  const count =
    (name: Setting<number>, most: number) =>
    (...args: Value[]): Results => {
      touch(args, 1);
      if (args[0] !== undefined) settings[name] = integer(args[0], 1, 1, most);
      return settings[name];
    };
  const choice =
    (name: 'decodeInvalidNumbers' | 'keepBuffer') =>
    (...args: Value[]): Results => {
      touch(args, 1);
      if (args[0] !== undefined) settings[name] = isOn(args[0], 1);
      return settings[name];
    };
  return {
    encode_max_depth: count('encodeDepth', intMax),
    decode_max_depth: count('decodeDepth', intMax),
    encode_number_precision: count('encodePrecision', 14),
    decode_invalid_numbers: choice('decodeInvalidNumbers'),
    encode_keep_buffer: choice('keepBuffer'),
    encode_invalid_numbers: (...args: Value[]): Results => {
      touch(args, 1);
      const [value] = args;
      if (value === 'null') settings.encodeInvalidNumbers = value;
      else if (value !== undefined) settings.encodeInvalidNumbers = isOn(value, 1);
      return settings.encodeInvalidNumbers;
    },
    encode_sparse_array: (...args: Value[]): Results => {
      touch(args, 3);
      const [convert, ratio, safe] = args;
      if (convert !== undefined) settings.convertSparse = isTrue(isOn(convert, 1));
      if (ratio !== undefined) settings.sparseRatio = integer(ratio, 2, 0, intMax);
      if (safe !== undefined) settings.sparseSafe = integer(safe, 3, 0, intMax);
      return [settings.convertSparse, settings.sparseRatio, settings.sparseSafe];
    },
  };
}
