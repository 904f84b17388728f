/** Compares FUNCTION LOAD and FCALL with redis-server. */
import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { loadLibrary } from '../../../lib/redis/lua/function-library.ts';
import type { FunctionLibrary } from '../../../lib/redis/lua/host.ts';
import { ErrorReply } from '../../../lib/redis/resp/reply.ts';
import { describeIfInstalled } from '../../support/server-process.ts';
import {
  cpuLimitCheck,
  encodeResp,
  normalizeScriptReply,
  RedisEngine,
  stubCommands,
} from './engines.ts';

const shebang = '#!lua name=lib\n';
const register = `${shebang}redis.register_function`;
const callback = 'callback = function() return 1 end';

/**
 * Each library is loaded and, if that succeeds, its function `f` is called with one key and one
 * argument.
 */
const libraries = [
  `${register}('f', function(keys, args) return {keys, args, #keys} end)`,
  `${register}{function_name = 'f', ${callback}, description = 'one', flags = {'no-writes'}}`,
  `${register}('f', function() return redis.call('incr', 'n') + redis.call('incr', 'n') end)`,
  `${register}('f', function(keys) redis.call('set', keys[1], 'x') return redis.call('incr', keys[1]) end)`,
  `${register}('f', function() return KEYS end)`,
  `${register}('f', function() x = 1 end)`,
  `${register}('f', function() return redis.register_function('g', function() end) end)`,
  `${shebang}local function add(name, f) redis.register_function(name, f) end add('f', function() return string.rep('a', 3) end)`,
  `${shebang}local names = {'e', 'f'} redis.register_function(names[2], function() return cjson.encode(names) end)`,
  `${register}{function_name = 'f', ${callback}, flags = {'NO-WRITES'}}`,
  `${register}('e', function() return 0 end) redis.register_function{FUNCTION_NAME = 'f', ${callback}}`,
  `${shebang}local log = redis.log redis.register_function('f', function() return {pcall(log)} end)`,
  `${register}()`,
  `${register}('f')`,
  `${register}(1, 2, 3)`,
  `${register}('f g', function() end)`,
  `${register}('f', 1)`,
  `${register}{function_name = 'f'}`,
  `${register}{${callback}}`,
  `${register}{function_name = 'f', ${callback}, more = 1}`,
  `${register}{function_name = 'f', ${callback}, flags = {'nosuch'}}`,
  `${register}{function_name = 'f', ${callback}, flags = 1}`,
  `${register}{function_name = 'f', callback = 1}`,
  `${register}('f', function() end) redis.register_function('f', function() end)`,
  `${register}{FUNCTION_name = 'F', Callback = function() return 'any case' end}`,
  `${register}{function_name = {}, ${callback}}`,
  `${register}{function_name = 'f', ${callback}, description = {}}`,
  `${register}{function_name = 'f', ${callback}, description = 1}`,
  `${register}{function_name = 'f', [true] = 1}`,
  `#!lua name="lib"\nredis.register_function('f', function() end)`,
  `#!lua "name=lib"\nredis.register_function('f', function() end)`,
  `#!lua name="lib\nredis.register_function('f', function() end)`,
  '#! lua name=lib\nreturn 1',
  '#!lua name=',
  `${shebang}return 1`,
  `${shebang}redis.call('get', 'a')`,
  `${shebang}local x = string.rep('a', 3)`,
  `${shebang}x = 1`,
  `${shebang}x = = 1`,
  'return 1',
  '#!lua\nreturn 1',
  '#!js name=lib\nreturn 1',
  '#!lua name=a-b\nreturn 1',
  '#!lua name=lib more=1\nreturn 1',
  '#!lua name=lib name=lib\nreturn 1',
];

const [key, argument] = ['k', 'a'];

function localReplies(source: string): string {
  let library: FunctionLibrary;
  try {
    library = loadLibrary(Buffer.from(source), cpuLimitCheck(2000));
  } catch (error) {
    if (error instanceof RedisError) return encodeResp(new ErrorReply(error.message), 2);
    throw error;
  }
  const reply = library.run('f', {
    keys: [Buffer.from(key)],
    argv: [Buffer.from(argument)],
    seed: 0,
    call: stubCommands(),
    checkLimits: cpuLimitCheck(2000),
  });
  return encodeResp(Buffer.from(library.name), 2) + encodeResp(reply, 2);
}

describeIfInstalled('redis-server', 'function libraries compared with redis-server', () => {
  let redis: RedisEngine;
  before(async () => {
    redis = await RedisEngine.start();
  });
  after(() => redis?.remove());

  it('returns the same replies and errors when loading and calling libraries', async () => {
    const mismatches: object[] = [];
    for (const source of libraries) {
      await redis.command('FLUSHALL');
      await redis.command('FUNCTION', 'FLUSH');
      const loaded = await redis.command('FUNCTION', 'LOAD', source);
      const called = loaded.startsWith('-')
        ? ''
        : await redis.command('FCALL', 'f', 1, key, argument);
      const [theirs, ours] = [
        normalizeScriptReply(loaded + called),
        normalizeScriptReply(localReplies(source)),
      ];
      if (ours !== theirs) mismatches.push({ source, ours, theirs });
    }
    expect(mismatches).to.deep.equal([]);
  });
});

describe('function library', () => {
  it('exposes the library name and the description and flags of each function', () => {
    const source = `${register}{function_name = 'f', ${callback}, description = 'one', flags = {'no-writes'}}`;
    const library = loadLibrary(Buffer.from(source), cpuLimitCheck(2000));
    const found = library.functions.get('f');
    expect(library.name).to.equal('lib');
    expect(found?.description).to.equal('one');
    expect([...(found?.flags ?? [])]).to.deep.equal(['no-writes']);
  });

  it('resets library state before every call', () => {
    const source = `${shebang}local n = 0 redis.register_function('f', function() n = n + 1 return n end)`;
    const library = loadLibrary(Buffer.from(source), cpuLimitCheck(2000));
    const run = { keys: [], argv: [], seed: 0, call: () => null, checkLimits: () => {} };
    expect([library.run('f', run), library.run('f', run)]).to.deep.equal([1, 1]);
  });
});
