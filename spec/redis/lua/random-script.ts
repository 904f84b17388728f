/**
 * Generates random Lua programs deterministically from a seed. A program consists of statements and
 * expressions over a few variables of every type, each wrapped in its own `pcall`, and returns
 * every result, error and variable. Programs never loop for long, use much memory or print an
 * address directly.
 */
class Rng {
  #state: number;

  constructor(seed: number) {
    this.#state = seed;
  }

  /** Returns a random integer in [0, count). */
  below(count: number): number {
    this.#state = (this.#state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(this.#state ^ (this.#state >>> 15), 1 | this.#state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) % count;
  }

  pick(choices: readonly string[]): string {
    return choices[this.below(choices.length)] ?? '';
  }
}

const numbers = '0 1 2 3 -1 7 10 0.5 2.5 -3.25 1e15 123456789012 0x10 1/3 2^53 n m #s #t'.split(
  ' ',
);
const strings = [
  '""',
  '"a"',
  '"abc"',
  '"10"',
  '" 7 "',
  '"0x1f"',
  '"a,b;c"',
  's',
  'ARGV[1]',
  'KEYS[1]',
];
const others = [
  'nil',
  'true',
  'false',
  'x',
  't',
  't.a',
  't[1]',
  't[n]',
  'o',
  'o.f',
  '{}',
  '{1, 2}',
  '{a = 1, b = 2, c = 3}',
  '...',
  'f()',
  'f(1)',
  'f(n, s)',
];
const binary = '+ - * / % ^ .. .. == ~= < <= > >= and or'.split(' ');
const patterns = [
  '"%a+"',
  '"(%w)(%w*)"',
  '"^%s*(.-)%s*$"',
  '"[^,;]+"',
  '"()b"',
  '"b?c-"',
  '"%d*%.?%d+"',
  '"."',
  '"(a)(b)"',
  '"[a-c]+$"',
  '"%f[%w]%w+"',
  '"%b()"',
  '"%"',
  '"(a"',
];
const formats = [
  '"%d"',
  '"%5.2f"',
  '"%g"',
  '"%s"',
  '"%x"',
  '"%e"',
  '"%.3g"',
  '"%q"',
  '"%-6s|"',
  '"%06d"',
  '"%+.1e"',
  '"%.0f"',
  '"%10.4s|"',
  '"%c"',
  '"%o"',
  '"%i%%"',
];
/** Library functions that are called with one argument. The two-argument list follows. */
const unaryFunctions = [
  ...[
    'tonumber',
    'type',
    'next',
    'unpack',
    'ipairs',
    'cjson.encode',
    'cjson.decode',
    'cmsgpack.pack',
    'cmsgpack.unpack',
  ],
  ...[
    'string.len',
    'string.upper',
    'string.reverse',
    'string.byte',
    'math.floor',
    'math.ceil',
    'math.abs',
    'math.sqrt',
    'math.max',
  ],
  ...[
    'math.modf',
    'math.frexp',
    'bit.tobit',
    'bit.bnot',
    'bit.tohex',
    'table.concat',
    'table.getn',
    'table.maxn',
    'table.remove',
  ],
];
const binaryFunctions = [
  ...[
    'string.sub',
    'string.find',
    'string.match',
    'string.byte',
    'math.fmod',
    'math.min',
    'math.pow',
    'math.ldexp',
    'bit.band',
    'bit.lshift',
  ],
  ...[
    'bit.rol',
    'select',
    'tonumber',
    'rawget',
    'rawequal',
    'table.concat',
    'unpack',
    'next',
    'f',
    'struct.pack',
    'struct.unpack',
  ],
];

/** Extra one-argument functions for programs with coroutines, so that any expression may yield. */
const coroutineFunctions = ['yield', 'yield', 'yield', 'wrap', 'create', 'status'];

class ProgramGenerator {
  readonly #rng: Rng;
  readonly #unaryFunctions: readonly string[];

  constructor(seed: number, usesCoroutines: boolean) {
    this.#rng = new Rng(seed);
    this.#unaryFunctions = usesCoroutines
      ? [...unaryFunctions, ...coroutineFunctions.map((name) => `coroutine.${name}`)]
      : unaryFunctions;
  }

  /** Returns a random variable or literal. */
  #leaf(): string {
    const rng = this.#rng;
    return rng.pick([numbers, strings, others][rng.below(3)] ?? []);
  }

  expression(depth: number): string {
    if (depth <= 0) return this.#leaf();
    const rng = this.#rng;
    const inner = (): string => this.expression(depth - 1);
    switch (rng.below(11)) {
      case 0:
        return `${rng.pick(['-', 'not ', '#'])}(${inner()})`;
      case 1:
        return `${rng.pick(this.#unaryFunctions)}(${inner()})`;
      case 2:
        return `${rng.pick(binaryFunctions)}(${inner()}, ${inner()})`;
      case 3:
        return `string.format(${rng.pick(formats)}, ${inner()})`;
      case 4:
        return this.#search(inner);
      case 5:
        return `(function(...) ${rng.pick(['return ...', 'local a, b = ... return b, a', `return ${inner()}`])} end)(${inner()}, ${inner()})`;
      case 6:
        return `{${inner()}, ${rng.pick(['k', 'a', '[2]', '[1.5]', '["x y"]'])} = ${inner()}, ${inner()}}`;
      default:
        return `(${inner()}) ${rng.pick(binary)} (${inner()})`;
    }
  }

  #search(inner: () => string): string {
    const rng = this.#rng;
    const name = rng.pick(['string.find', 'string.match', 'string.gsub', 'string.gsub']);
    const last = name.endsWith('gsub')
      ? rng.pick([', "<%0>"', ', "%1"', ', string.upper', ', {a = "A", b = false}', ', "", 2'])
      : rng.pick(['', ', 2', ', -2']);
    return `${name}(${rng.pick([...strings, inner()])}, ${rng.pick(patterns)}${last})`;
  }

  statement(depth: number): string {
    const rng = this.#rng;
    const value = (): string => this.expression(rng.below(3));
    const body = depth > 0 ? this.statement(depth - 1) : `x = ${value()}`;
    switch (rng.below(13)) {
      case 0:
        return `${rng.pick(['x', 's', 'n', 'm'])} = ${value()}`;
      case 1:
        return `x, m = ${value()}, ${value()}`;
      case 2:
        return `if ${value()} then ${body} elseif ${value()} then n = n + 1 else m = ${value()} end`;
      case 3:
        return `for i = ${rng.pick(['1', '3', '0.1', '"2"', '"x"'])}, ${rng.pick(['3', '#t', '1'])}${rng.pick(['', ', -1', ', 0.7'])} do ${body} end`;
      case 4:
        return `for k, v in ${rng.pick(['pairs(t)', 'ipairs(t)', 'next, t', 'pairs(o)', 's:gmatch("%w")'])} do m = k x = v ${body} if #t > 20 then break end end`;
      case 5:
        return `t[${rng.pick(['1', '2', '5', '#t', '#t + 1', 'n', '"a"', '"b"', '#s', 'true', '-1', '2.5', '"key"'])}] = ${value()}`;
      case 6:
        return `local q = 0 repeat local z = q q = q + 1 until z > 4 or ${value()}`;
      case 7:
        return `table.insert(t, ${rng.pick(['', '1, ', '2, ', '#t, '])}(${value()}))`;
      case 8:
        return `table.remove(t${rng.pick(['', ', 1', ', n'])})`;
      case 9:
        return `table.sort(t${rng.pick(['', ', function(a, b) return a > b end', ', function(a, b) return show(a, 2) < show(b, 2) end'])})`;
      case 10:
        return `local ok, e = pcall(function() ${body} error(${rng.pick(['s', 'n', '"x", 0', '"x", 2'])}) end) x = e`;
      case 11:
        return `t${rng.pick(['.a', '.b', '.c', '[1]', '[3]', '[#t]'])} = nil`;
      default:
        return `local function g(a, ...) ${body} return ${value()}, a end x = g(${value()})`;
    }
  }
}

/** `show` prints the tables `t` and `o` in iteration order, so that order is compared too. */
const prologue = `local shown = {}
local function show(v, depth)
  if type(v) ~= 'table' then return type(v) == 'function' and 'function' or type(v) .. ':' .. tostring(v) end
  if depth > 3 then return '...' end
  local r = {'#' .. #v}
  for k, w in pairs(v) do r[#r + 1] = show(k, depth + 1) .. '=' .. show(w, depth + 1) end
  return '{' .. table.concat(r, ' ') .. '}'
end
local function note(...)
  for i = 1, select('#', ...) do shown[#shown + 1] = show((select(i, ...)), 0) end
end
local n, m, s, x = 2, 1.5, 'hello', nil
local t = {5, 'x', 7, a = 3}
local function f(...) return ..., 9 end
local o = setmetatable({v = 1}, {__index = function(_, k) return k end, __add = function() return 'sum' end,
  __concat = function() return 'joined' end, __lt = function() return true end, __call = function(_, a) return a end})
`;

const plainTry = `local function try(run) note(pcall(run, 1, '2')) end
`;
/** Runs each part as a coroutine and resumes it a few times. */
const coroutineTry = `local function try(run)
  local co = coroutine.create(run)
  for i = 1, 5 do
    note(coroutine.resume(co, i, '2'))
    if coroutine.status(co) == 'dead' then break end
  end
end
`;

/** Every fourth seed produces a program that uses coroutines. */
export function randomScript(seed: number): string {
  const usesCoroutines = seed % 4 === 0;
  const writer = new ProgramGenerator(seed, usesCoroutines);
  const parts = Array.from({ length: 12 }, (_, at) =>
    at % 2 === 0 ? writer.statement(at % 3) : `return ${writer.expression(1 + (at % 3))}`,
  );
  const tries = parts.map((part) => `try(function(...) ${part} end)`);
  return `${prologue}${usesCoroutines ? coroutineTry : plainTry}${tries.join('\n')}\ntry(function() return n, m, s, x, t end)\nreturn shown`;
}
