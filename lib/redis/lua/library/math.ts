/** Lua's `math` library. */
import { markSingleResult } from '../compiler/constants.ts';
import { failArgument, raiseLuaError } from '../values/errors.ts';
import { machine } from '../values/machine.ts';
import { power } from '../values/operators.ts';
import { type LuaResults, type LuaValue, none } from '../values/value.ts';
import { intArgument, numberArgument } from './arguments.ts';

function unary(compute: (value: number) => number) {
  return (value: LuaValue): number => compute(numberArgument(value, 1));
}

function binary(compute: (a: number, b: number) => number) {
  // The Redis binary checks the second argument first, which determines the error message.
  return (a: LuaValue, b: LuaValue): number => {
    const second = numberArgument(b, 2);
    return compute(numberArgument(a, 1), second);
  };
}

function extreme(isBetter: (value: number, best: number) => boolean) {
  return (...values: LuaValue[]): number => {
    let best = numberArgument(values[0], 1);
    for (let at = 1; at < values.length; at += 1) {
      const value = numberArgument(values[at], at + 1);
      if (isBetter(value, best)) best = value;
    }
    return best;
  };
}

const degree = Math.PI / 180;

/** Parameters of POSIX lrand48, which Redis uses, so the same seed gives the same sequence. */
const multiplier = 0x5deece66dn;
const increment = 0xbn;
const stateMask = 2n ** 48n - 1n;
const maxRand = 2 ** 31 - 1;

function nextRandom(): number {
  const state = machine.random ?? BigInt(machine.seedSource.seed);
  machine.random = (state * multiplier + increment) & stateMask;
  return (Number(machine.random >> 17n) % maxRand) / maxRand;
}

function random(...bounds: LuaValue[]): number {
  const drawn = nextRandom();
  if (bounds.length === 0) return drawn;
  if (bounds.length > 2) raiseLuaError('wrong number of arguments');
  const low = bounds.length === 1 ? 1 : intArgument(bounds[0], 1);
  const high = intArgument(bounds.at(-1), bounds.length);
  if (low > high) failArgument(bounds.length, 'interval is empty');
  return Math.floor(drawn * (high - low + 1)) + low;
}

function randomseed(seed: LuaValue): LuaResults {
  machine.random = (BigInt(intArgument(seed, 1) >>> 0) << 16n) | 0x330en;
  return none;
}

/** Splits a number into a mantissa with magnitude in [0.5, 1) and a binary exponent. */
function frexp(value: LuaValue): LuaResults {
  const given = numberArgument(value, 1);
  if (given === 0 || !Number.isFinite(given)) return [given, 0];
  let exponent = Math.max(-1023, Math.floor(Math.log2(Math.abs(given))) + 1);
  let mantissa = given * 2 ** -exponent;
  while (Math.abs(mantissa) < 0.5) {
    mantissa *= 2;
    exponent -= 1;
  }
  while (Math.abs(mantissa) >= 1) {
    mantissa /= 2;
    exponent += 1;
  }
  return [mantissa, exponent];
}

function modf(value: LuaValue): LuaResults {
  const given = numberArgument(value, 1);
  const whole = Math.trunc(given);
  const fraction = Number.isFinite(given) ? given - whole : 0;
  return [whole, given < 0 && fraction === 0 ? -0 : fraction];
}

const fmod = binary((a, b) => a % b);

export const mathLibrary = {
  ...markSingleResult({
    abs: unary(Math.abs),
    acos: unary(Math.acos),
    asin: unary(Math.asin),
    atan: unary(Math.atan),
    atan2: binary(Math.atan2),
    ceil: unary(Math.ceil),
    cos: unary(Math.cos),
    cosh: unary(Math.cosh),
    deg: unary((value) => value / degree),
    exp: unary(Math.exp),
    floor: unary(Math.floor),
    fmod,
    ldexp: binary((value, exponent) => value * 2 ** intArgument(exponent, 2)),
    log: unary(Math.log),
    log10: unary(Math.log10),
    max: extreme((value, best) => value > best),
    min: extreme((value, best) => value < best),
    mod: fmod,
    pow: binary(power),
    rad: unary((value) => value * degree),
    random,
    sin: unary(Math.sin),
    sinh: unary(Math.sinh),
    sqrt: unary(Math.sqrt),
    tan: unary(Math.tan),
    tanh: unary(Math.tanh),
  }),
  frexp,
  huge: Number.POSITIVE_INFINITY,
  modf,
  pi: Math.PI,
  randomseed,
};
