/** Tests the static analysis that proves that a script accesses only its declared keys. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { sha1 } from '../../../lib/redis/lua/sha1.ts';
import { ScriptAnalyzer } from './script-analyzer.ts';

const confined = [
  'return 1',
  "#!lua flags=no-writes\nreturn redis.pcall('get', KEYS[#KEYS])",
  "local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end",
  `redis.replicate_commands() local key, now = KEYS[1], redis.call('TIME')[1]
   redis.call('ZREMRANGEBYSCORE', key, 0, now - ARGV[1])
   if redis.call('ZCARD', key) >= tonumber(ARGV[2]) then return redis.error_reply('limit') end
   redis.call('ZADD', key, now, now .. math.random()) redis.call('EXPIRE', key, tonumber(ARGV[1]))`,
  "for _, k in ipairs(KEYS) do local same = (k) redis.call('DEL', same) end",
  "for i = 1, #KEYS do redis.call('HSET', KEYS[i], unpack(ARGV)) end",
  "local k = KEYS[1] local function get() return redis.call('GET', k) end return get()",
  "repeat local k = KEYS[1] until redis.call('GET', k)",
  "redis.call('MGET', unpack(KEYS, 2))",
  "redis.call('MSET', KEYS[1], 1, KEYS[2], ARGV[1])",
  "redis.call('ZUNIONSTORE', KEYS[1], 2, KEYS[2], KEYS[3], 'WEIGHTS', 1, 2)",
  "redis.call('XGROUP', 'CREATE', KEYS[1], 'g', 0)",
  "redis.log(redis.LOG_DEBUG, 'text')",
];

const unconfinedCalls = [
  ...['', "'NOSUCH', KEYS[1]", 'ARGV[1], KEYS[1]', 'unpack(KEYS)', "'XGROUP', ARGV[1], KEYS[1]"],
  ...["'GET', 'k'", "'GET', KEYS[1] .. ':x'", "'GET', KEYS[9] or 'k'", "'GET', unpack(ARGV)"],
  ...[
    "'DEL', KEYS[1], unpack(ARGV)",
    "'MSET', KEYS[1], unpack(ARGV)",
    "'BLPOP', 'k', unpack(KEYS)",
  ],
  ...[
    "'ZUNION', 2, KEYS[1], 'k'",
    "'ZUNION', ARGV[1], KEYS[1], 'k'",
    "'ZUNIONSTORE', 'k', 1, KEYS[1]",
  ],
  ...["'PUBLISH', KEYS[1], 1", "'SPUBLISH', KEYS[1], 1", "'SELECT', 1", "'FLUSHALL'", "'SCAN', 0"],
  ...["'KEYS', KEYS[1]", "'SORT', KEYS[1], 'BY', '*'", "'SORT_RO', KEYS[1], 'GET', '*'"],
  ...["'MOVE', KEYS[1], 1", "'COPY', KEYS[1], KEYS[2], 'DB', 1", "'XREAD', 'STREAMS', 'k', 0"],
  "'GEORADIUS', KEYS[1], 0, 0, 1, 'm', 'STORE', 'k'",
];

/** Statements that make a later `redis.call('GET', KEYS[1])` unsafe, or access another key. */
const escapes = [
  "KEYS[1] = 'x'",
  "local t = KEYS t[1] = 'x'",
  "table.insert(KEYS, 1, 'x')",
  "_G.KEYS[1] = 'x'",
  'loadstring("KEYS[1] = 1")()',
  "local _, t = ipairs(KEYS) t[1] = 'x'",
  "local function unpack(t) t[1] = 'x' end unpack(KEYS)",
  'local KEYS = ARGV',
  "local r = redis r.call('GET', 'x')",
  "pcall(redis.call, 'GET', 'x')",
  "redis['ca' .. 'll']('GET', 'x')",
  "for i in ipairs(KEYS) do redis.call('GET', i) end",
  "for _, k in ipairs(KEYS), ARGV, 0 do redis.call('GET', k) end",
  "local k = KEYS[1] for i = 1, 2 do redis.call('GET', k) k = 'x' end",
];

/** Every place in which an expression `@` can be evaluated. */
const positions = [
  ...['local v = @', 'local v = 1, @', 'local v v = @', 'ARGV[@] = 1', 'local v = KEYS[@]'],
  ...['local v = {@}', 'local v = {[@] = 1}', 'local v = -@ + 1', 'local v = 1 and not (@)'],
  ...['tostring(@)', "local v = ('x'):rep(@)", 'unpack(KEYS, @)', "redis.call('SET', KEYS[1], @)"],
  ...['if @ then end', 'if false then elseif @ then end', 'if false then else type(@) end'],
  ...['while @ do break end', 'repeat until @', 'for i = @, 1 do end', 'for i = 1, @ do end'],
  ...['for i = 1, 1, @ do end', 'for _ in ipairs(KEYS, @) do end', 'redis.sha1hex(@)'],
  'local function f() return @ end f()',
];

function mostly(usual: readonly string[], rare: readonly string[]): fc.Arbitrary<string> {
  return fc.oneof({ weight: 6, arbitrary: fc.constantFrom(...usual) }, fc.constantFrom(...rare));
}

const operand = mostly(
  ['KEYS[1]', 'KEYS[#KEYS]', 'a', '(b)', 'unpack(KEYS)'],
  ['ARGV[1]', "a .. 'x'", "'x'", 'unpack(ARGV)', "KEYS[9] or 'x'"],
);
const command = mostly(
  ["'GET'", "'DEL'", "'MSET'", "'RENAME'", "'BLPOP'", "'ZUNION', 2", "'OBJECT', 'FREQ'"],
  ["'PUBLISH'", 'ARGV[2]'],
);
const callStatement = fc
  .tuple(fc.constantFrom(...positions), command, fc.array(operand, { minLength: 1, maxLength: 3 }))
  .map(([position, name, args]) => position.replace('@', `redis.call(${name}, ${args})`));
const binding = fc
  .tuple(fc.constantFrom('local a', 'local b', 'local a, b', 'a', 'b'), operand)
  .map((sides) => sides.join(' = '));
const wrapper = mostly(
  [
    '@',
    'do @ end',
    'for i = 1, 2 do @ end',
    'for _, a in ipairs(KEYS) do @ end',
    'pcall(function() @ end)',
  ],
  [
    'for a, b in pairs(KEYS) do @ end',
    'for _, a in ipairs(ARGV) do @ end',
    "pcall(function(a) @ end, 'x')",
  ],
);

function block(depth: number): fc.Arbitrary<string> {
  const statement =
    depth > 0
      ? block(depth - 1)
      : fc.oneof(
          { weight: 8, arbitrary: callStatement },
          { weight: 3, arbitrary: binding },
          fc.constantFrom(...escapes),
        );
  return fc
    .tuple(wrapper, fc.array(statement, { minLength: 1, maxLength: 2 }))
    .map(([outer, body]) => outer.replace('@', body.join(' ')));
}

describe('declared keys of a script', () => {
  let analyzer: ScriptAnalyzer;
  beforeEach(() => {
    analyzer = new ScriptAnalyzer();
  });

  it('accepts scripts that take all their keys from KEYS', () => {
    expect(confined.filter((source) => !analyzer.accepts(source))).to.deep.equal([]);
  });

  it('rejects commands that may have effects beyond the declared keys', () => {
    expect(unconfinedCalls.filter((args) => analyzer.accepts(`redis.call(${args})`))).to.deep.equal(
      [],
    );
  });

  it('rejects scripts that modify, shadow or alias KEYS or redis', () => {
    const accepted = escapes.filter((text) =>
      analyzer.accepts(`${text} redis.call('GET', KEYS[1])`),
    );
    expect(accepted).to.deep.equal([]);
  });

  it('checks calls in every syntactic position', () => {
    const accepted = positions.filter((text) =>
      analyzer.accepts(text.replace('@', "redis.call('GET', 'x')")),
    );
    expect(accepted).to.deep.equal([]);
  });

  it('accepts a script only while it is cached, without compiling a forwarded one', () => {
    const source = Buffer.from('return 1');
    const verdicts = (): boolean[] => [
      analyzer.check('EVAL', source),
      analyzer.check('EVAL_RO', source),
      analyzer.check('EVALSHA', sha1(source)),
      analyzer.check('EVALSHA_RO', sha1(source).toUpperCase()),
    ];
    expect(verdicts()).to.not.include(true);
    analyzer.scripts.addForwarded(source);
    expect(verdicts()).to.not.include(false);
    expect(analyzer.scripts.count).to.equal(0);
    for (const origin of ['evaluated', 'loaded'] as const) {
      analyzer.scripts.flush();
      expect(verdicts()).to.not.include(true);
      analyzer.scripts.add(source, origin);
      expect(verdicts()).to.not.include(false);
    }
    expect(analyzer.check('FCALL', sha1(source))).to.equal(false);
    expect(analyzer.check('EVAL')).to.equal(false);
  });

  it('resolves renamed commands', () => {
    const renamed = new ScriptAnalyzer(new Map(Object.entries({ get: 'fetch', keys: 'get' })));
    expect(renamed.accepts("redis.call('FETCH', KEYS[1])")).to.equal(true);
    expect(renamed.accepts("redis.call('GET', KEYS[1])")).to.equal(false);
  });

  it('handles invalid, oversized and deeply nested sources without throwing', () => {
    const nested = ['(', '{', 'a..', '- ', 'function()return '].map(
      (text) => `return ${text.repeat(3000)}`,
    );
    for (const source of [
      'return (',
      '#!python\n',
      ' '.repeat(70_000),
      'do '.repeat(20_000),
      ...nested,
    ])
      expect(analyzer.accepts(source)).to.equal(false);
    for (const link of ['+1', '.a', '()', ',1'])
      expect(analyzer.accepts(`return ARGV${link.repeat(30_000)}`), link).to.equal(true);
  });

  it('accepts no generated script that accesses an undeclared key when it runs', async () => {
    const declared = ['k1', 'k2'];
    const keys = declared.map((key) => Buffer.from(key));
    const argv = ['other', 'FLUSHALL'].map((word) => Buffer.from(word));
    let checkedCalls = 0;
    const property = fc.property(block(1), (body) => {
      const source = `local a, b = KEYS[1], KEYS[2] ${body}`;
      if (!analyzer.accepts(source)) return;
      const calls: Buffer[][] = [];
      const script = analyzer.scripts.add(Buffer.from(source), 'evaluated');
      const call = (args: Buffer[]): number => Math.sign(calls.push(args));
      script.run({ keys, argv, seed: 0, call, checkLimits: () => undefined });
      for (const args of calls) {
        const entry = analyzer.commands.find(args);
        expect(entry?.fullName).to.not.be.oneOf(['publish', 'flushall']);
        for (const key of entry?.keysOf(args) ?? []) expect(String(key)).to.be.oneOf(declared);
      }
      checkedCalls += calls.length;
    });
    await fc.assert(property, { numRuns: 5000 });
    expect(checkedCalls).to.be.above(1000);
  });
});
