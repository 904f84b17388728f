/**
 * Checks that every script terminates, either with its own error or because the host aborts it at a
 * limit check. An operation that fails to consume fuel would hang these tests.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import type { ScriptReply } from '../../../lib/redis/lua/host.ts';
import { runLocalScript } from './engines.ts';

class Halt extends Error {}

/** Number of limit checks that a script may pass before it is aborted. */
const checks = 10;

function haltAfter(max: number): () => void {
  let count = 0;
  return () => {
    count += 1;
    if (count > max) throw new Halt('enough');
  };
}

/** Returns the script's reply, or `halted` if the host had to abort it. */
function outcomeOf(source: string): ScriptReply | 'halted' {
  try {
    return runLocalScript(source, { checkLimits: haltAfter(checks) });
  } catch (error) {
    if (error instanceof Halt) return 'halted';
    throw error;
  }
}

function errorOf(source: string): string {
  const reply = outcomeOf(source);
  if (reply === null || typeof reply !== 'object' || !('kind' in reply)) return `${reply}`;
  return reply.kind === 'error' ? reply.text : reply.kind;
}

const list = 'local t = {} for i = 1, 1e4 do t[i] = i end ';
const long = "local s = ('x'):rep(1e6) ";

const endless = [
  'while true do end',
  'repeat until false',
  'for i = 1, 1e18 do end',
  'for i = 1, 1, 0 do end',
  'for k in function() return 1 end do end',
  'local function f() end while true do pcall(f) end',
  'while true do pcall(error) end',
  'while true do pcall(function() while true do end end) end',
  'while true do xpcall(function() while true do end end, function() while true do end end) end',
  "while true do pcall(string.gsub, 'a', '.', function() while true do end end) end",
  'while true do pcall(table.sort, {3, 2, 1}, function() while true do end end) end',
  "load(function() return ' ' end)",
  "while true do loadstring('return 1')() end",
  "return ('a'):rep(30):find(('a?'):rep(30) .. ('a'):rep(30))",
  "return ('a'):rep(1e5):find('.-.-.-.-b')",
  "return ('a'):rep(1e6):find('a*b')",
  'table.insert({}, 123456789012, 1)',
  `${list} while true do table.insert(t, 1, 0) table.remove(t, 1) end`,
  `${list} while true do table.sort(t) end`,
  `${list} while true do table.concat(t) end`,
  `${list} while true do unpack(t, 1, 7000) end`,
  `${list} while true do next(t, 5) end`,
  `${list} while true do cjson.encode(t) end`,
  `${list} while true do cmsgpack.pack(t) end`,
  "local s = '[' .. ('1,'):rep(1e4) .. '1]' while true do cjson.decode(s) end",
  'local s = cmsgpack.pack({1, 2, {3}}):rep(1e3) while true do cmsgpack.unpack(s) end',
  "while true do pcall(cjson.decode, ('['):rep(900)) end",
  "while true do pcall(struct.unpack, ('i'):rep(1e5), ('x'):rep(4e5)) end",
  "local s = ('%s'):rep(1e5) while true do pcall(string.format, s, 1) end",
  "while true do string.format('%99.99f', 1e300) end",
  'while true do tostring(0.1) end',
  `${long} while true do s:upper() end`,
  `${long} while true do s:reverse() end`,
  `${long} while true do s:find('y', 1, true) end`,
  `${long} while true do redis.sha1hex(s) end`,
  `${long} while true do redis.call('echo', s) end`,
  `${long} while true do tonumber(s) end`,
  `${long} while true do local t = s .. 'y' t:byte(1) end`,
  `${long} local r = s:sub(1, -2) .. 'x' while true do local same = s == r end`,
  `${long} local r = s:sub(1, -2) .. 'x' while true do local less = s < r end`,
  `${long} local t = {[s] = 1} while true do local x = t[s:sub(1, -2) .. 'y'] end`,
  "local p, t = ('x'):rep(17000), {} for i = 1, 1e5 do t[p .. (1e6 + i)] = 1 end",
  "local t = {} for i = 1, 3000 do t['k' .. i] = i end while next(t) do t[next(t)] = nil end",
  'local t = {} for i = 1, 1e5 do t[i] = i * 7919 % 100003 end table.sort(t)',
  `cjson.decode('"' .. ('\\\\n'):rep(5e5) .. '"')`,
  `cjson.encode(('"'):rep(1e6))`,
  "return (('a\\200'):rep(3e5)):upper()",
  "return ('%q'):format(('\\n'):rep(1e6))",
  "return redis.error_reply(('\\n'):rep(1e6))",
  "return ('a'):rep(1e5):find('(a*)%1b')",
  "return ('a'):rep(1e4):find('[' .. ('b'):rep(1e4) .. 'a]*c')",
  "return ('a'):rep(4e6):find(('a'):rep(1e5) .. 'b' .. ('a'):rep(1e5), 1, true)",
  "return ('a'):rep(1e4):gsub('(x?)', ('%1'):rep(1e4))",
  'coroutine.wrap(function() while true do end end)()',
  'while true do coroutine.create(function() end) end',
  'while true do coroutine.resume(coroutine.create(function() while true do end end)) end',
  'local f = coroutine.wrap(function() while true do coroutine.yield() end end) while true do f() end',
];

/**
 * Each expression processes a megabyte, so a hundred evaluations must reach the maximum number of checks.
 */
const onLongStrings = [
  'redis.log(0, s)',
  'redis.error_reply(s)',
  'tonumber(s, 36)',
  'rawequal(s, r)',
  "('x'):find(s)",
  "('x'):match(s)",
  "('x'):gsub('y', s)",
  "pcall(struct.unpack, 's', s)",
];

const memoryHogs = [
  "local s = 'x' for i = 1, 40 do s = s .. s end",
  "return string.rep('x', 1e9)",
  "return ('x'):rep(1e6):gsub('x', ('y'):rep(1000))",
  "local t = {} for i = 1, 7000 do t[i] = ('x'):rep(1e5) end return table.concat(t)",
  'local t = {1} for i = 1, 40 do t = {t, t} end return cjson.encode(t)',
  'local t = {} while true do t[#t + 1] = {} end',
  'local t = {} while true do local f = coroutine.wrap(function() coroutine.yield() end) f() t[#t + 1] = f end',
  'local t = {1} for i = 1, 40 do t = {t, t} end return t',
  "local s = ('x'):rep(6e7) local t = {} for i = 1, 100 do t[i] = s end return t",
  "local s = ('x'):rep(6e7) local t = {} for i = 1, 100 do t[i] = s end redis.call(unpack(t))",
];

const many = `${long} local t = {} for i = 1, 600 do t[i] = s end `;

/** Each script would build a string longer than V8's maximum. */
const beyondV8 = [
  `${many} cmsgpack.pack(t)`,
  `${many} cmsgpack.pack(unpack(t))`,
  `${many} redis.log(1, unpack(t))`,
  `${many} for i = 1, 600 do t[i] = {[s] = 1} end cjson.encode(t)`,
  `${long} s:gsub('.+', ('%0'):rep(600))`,
];

/** Each script calls `redis.call` at the maximum stack depth that it can reach. */
const deep = [
  'local function f() local ok = pcall(f) if not ok then redis.call("deep") end end f()',
  `local function f(n) ${'local x = n '.repeat(180)} if not pcall(f, n) then redis.call("deep") end end f(1)`,
  `local f local function g(n) if not pcall(f, n) then redis.call("deep") end end
   f = function(n) return g(${Array.from({ length: 200 }, () => 'n').join()}) end f(1)`,
  `local t = {} for i = 1, 7000 do t[i] = t end
   local function f(a) if not pcall(f, unpack(a)) then redis.call("deep") end end f(t)`,
  'local function f(...) if not pcall(f, 1, ...) then redis.call("deep") end end f()',
  'local t = setmetatable({}, {__call = function(t, ...) return (t(...)) end}) pcall(t, 1) redis.call("deep")',
  'local function f() for k in f do end end pcall(f) redis.call("deep")',
  'local function f() if not pcall(string.gsub, "a", "a", f) then redis.call("deep") end end f()',
  'local function f() if not pcall(table.sort, {2, 1}, f) then redis.call("deep") end end f()',
  'local m = {} m.__add = function(a, b) return a + b end local t = setmetatable({}, m) pcall(m.__add, t, t) redis.call("deep")',
  'local t t = setmetatable({}, {__index = function(_, k) return t[k .. 1] end}) pcall(function() return t.x end) redis.call("deep")',
  'cjson.decode_max_depth(1e6) pcall(cjson.decode, ("["):rep(1e5)) redis.call("deep")',
  'pcall(cmsgpack.unpack, ("\\145"):rep(1e5)) redis.call("deep")',
  'local function f() redis.call("deep") f() end coroutine.wrap(function() pcall(f) end)()',
  'local function f() redis.call("deep") f() end coroutine.resume(coroutine.create(f))',
  'local function f(n) redis.call("deep") return coroutine.wrap(f)(n) end pcall(f, 1)',
  `local function f(n) if n == 0 then return coroutine.yield() or redis.call("deep") end return (f(n - 1)) end
   for n = 200, 2000, 200 do local c = coroutine.create(f) coroutine.resume(c, n) coroutine.resume(c) end`,
  'pcall(string.find, ("x"):rep(1e5), ("x?"):rep(1e5)) redis.call("deep")',
];

function recursion(depth: number): number {
  return depth === 0 ? 0 : 1 + recursion(depth - 1);
}

describe('script resource limits', () => {
  for (const source of endless) {
    it(`aborts a runaway script: ${source.slice(0, 80)}`, () =>
      expect(outcomeOf(source)).to.equal('halted'));
  }

  for (const use of onLongStrings) {
    it(`charges fuel for the bytes processed by ${use}`, () => {
      const source = `${long} local r = s:sub(2) .. 'x' for i = 1, 100 do local _ = ${use} end`;
      expect(outcomeOf(source)).to.equal('halted');
    });
  }

  it('finds the first occurrence of a long substring within the fuel limit', async () => {
    const pieces = (max: number) =>
      fc.array(fc.constantFrom('a', 'ab', 'a'.repeat(130)), { minLength: 1, maxLength: max });
    const property = fc.property(pieces(12), pieces(3), fc.nat(200), (texts, parts, start) => {
      const [text, needle] = [texts.join(''), 'a'.repeat(251) + parts.join('')];
      const found = runLocalScript(`return ('${text}'):find('${needle}', ${start + 1}, true) or 0`);
      expect(found).to.equal(text.indexOf(needle, start) + 1);
    });
    await fc.assert(property, { numRuns: 300 });
    const source = "return (('a'):rep(1e5) .. 'b'):find(('a'):rep(3000) .. 'b', 1, true)";
    expect(outcomeOf(source)).to.equal(97_001);
  });

  it('counts status replies toward the reply size limit', () => {
    const source = `${long} local t = {} for i = 1, 300 do t[i] = {ok = s} end return t`;
    expect(runLocalScript(source)).to.have.property('text').that.includes('the reply is too large');
  });

  it('rejects a long, almost numeric string without quadratic backtracking', () => {
    const source =
      "local s = ('1'):rep(1e6) return tonumber(s .. 'x') or tonumber('0x' .. s .. 'x')";
    expect(runLocalScript(source)).to.equal(null);
  });

  it('refuses to compile a source that exceeds the size or token limit', () => {
    expect(() => runLocalScript(';'.repeat(2 ** 23 + 1))).to.throw(/more than 8388608 bytes/);
    expect(() => runLocalScript(`return {${'1,'.repeat(5e5)}}`)).to.throw(
      /more than 1000000 tokens/,
    );
  });

  for (const source of memoryHogs) {
    it(`limits the memory used by ${source.slice(0, 60)}`, () => {
      expect(errorOf(source)).to.match(/not enough memory|too large|halted/);
    });
  }

  for (const source of beyondV8) {
    it(`reports an out-of-memory error for ${source.slice(-40)}`, () => {
      expect(runLocalScript(source)).to.have.property('text').that.includes('not enough memory');
    });
  }

  it('returns an error when a script raises a table whose __index fails', () => {
    for (const table of ['_G', "setmetatable({}, {__index = function() error('no') end})"]) {
      expect(errorOf(`error(${table})`), table).to.match(/^ERR unknown error/);
    }
  });

  it('assigns tostring addresses independently of earlier runs', () => {
    runLocalScript('return tostring(math)');
    expect(runLocalScript('return tostring({}) == tostring(math) and 1 or 0')).to.equal(0);
  });

  it('leaves enough stack for a command called at maximum script depth', () => {
    for (const source of deep) {
      let calls = 0;
      const call = (): number => {
        calls += 1;
        return recursion(2000);
      };
      try {
        runLocalScript(source, { call, checkLimits: haltAfter(50) });
      } catch (error) {
        expect(error, source).to.be.instanceOf(Halt);
      }
      expect(calls, source).to.be.greaterThan(0);
    }
  });

  it('rejects source code that is nested too deeply', () => {
    const sources = [
      `return ${'('.repeat(1e4)}1${')'.repeat(1e4)}`,
      `return ${'{'.repeat(1e4)}${'}'.repeat(1e4)}`,
      `local x = 1 return ${'x + '.repeat(1e5)}1`,
      `local x = {} return x${'.x'.repeat(1e5)}`,
      `${'do '.repeat(1e4)}${'end '.repeat(1e4)}`,
    ];
    for (const source of sources) {
      expect(() => runLocalScript(source), source.slice(0, 40)).to.throw(/too many syntax levels/);
    }
  });

  it('returns an error when a script returns a cyclic table', () => {
    const source = 'local a = {} local b = {a} a[1] = b return a';
    expect(errorOf(source)).to.equal('ERR reached lua stack limit');
  });

  it('prevents scripts from catching host exceptions', () => {
    const sources = [
      'pcall(redis.call, "x")',
      'coroutine.resume(coroutine.create(function() redis.call("x") end))',
      'redis.pcall("x")',
      'xpcall(function() redis.call("x") end, function() end)',
      'pcall(string.gsub, "a", "a", function() redis.call("x") end)',
      'pcall(table.sort, {3, 2, 1}, function() redis.call("x") end)',
      'local t = setmetatable({}, {__index = function() redis.call("x") end}) pcall(function() return t.x end)',
    ];
    const hostError = new Error('a key is not loaded');
    const call = (): never => {
      throw hostError;
    };
    for (const source of sources) {
      expect(() => runLocalScript(`${source} return 1`, { call }), source).to.throw(hostError);
    }
  });

  it('runs deterministically and leaks no state between runs', () => {
    const source =
      'cjson.encode_max_depth(5) KEYS.x = (KEYS.x or 0) + 1 redis.setresp(3) return {KEYS.x, ' +
      'math.random(1e6), tostring({}), tostring(print_), cjson.encode_max_depth()}';
    const plain = source.replace('tostring(print_)', 'tostring(type)');
    const first = runLocalScript(plain, { seed: 7 });
    expect(runLocalScript(plain, { seed: 7 })).to.deep.equal(first);
    expect(runLocalScript(plain, { seed: 8 })).to.not.deep.equal(first);
    expect(runLocalScript('return {cjson.encode_max_depth(), true}')).to.deep.equal([1000, 1]);
  });
});
