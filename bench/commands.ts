/** The workloads of `npm run bench -- --commands` and `--core`. */
import { createHash } from 'node:crypto';
import { keyNumber as n, type Request, randomNumber } from './request-writer.ts';
import type { Workload } from './workloads.ts';

const value = 'x'.repeat(20);
const keysCount = 10_000;
/**
 * More items than a node can pop in one second. Redis drains the queue sooner, which ends its run
 * early.
 */
const queueLength = 150_000;

/** The script that rate-limiter-flexible runs for each request. */
const limiter = `redis.call('SET', KEYS[1], 0, 'EX', ARGV[2], 'NX')
local consumed = redis.call('INCRBY', KEYS[1], ARGV[1])
local ttl = redis.call('PTTL', KEYS[1])
if ttl == -1 then
  redis.call('EXPIRE', KEYS[1], ARGV[2])
  ttl = 1000 * ARGV[2]
end
return {consumed, ttl}`;
const thirtyCalls = `for call = 1, 29 do redis.call('INCR', KEYS[1]) end
return redis.call('INCR', KEYS[1])`;

/** Defines a workload. The key `it` is deleted before each measurement. */
function workload(
  name: string,
  write: readonly Request[],
  overrides?: Partial<Workload>,
): Workload {
  return {
    name,
    reads: 0,
    keys: 'uniform',
    keysCount,
    write,
    setup: [['DEL', 'it']],
    ...overrides,
  };
}

/** Defines a workload that overwrites existing elements. */
function updateWorkload(name: string, request: Request): Workload {
  return workload(name, [request], { preload: { write: [request], count: keysCount } });
}

function insertWorkload(name: string, request: Request): Workload {
  return workload(name, [request], { keys: 'latest' });
}

function readWorkload(name: string, request: Request, fill: Request, count: number): Workload {
  return workload(name, [request], { preload: { write: [fill], count }, isReadOnly: true });
}

function popWorkload(request: Request, fill: Request): Workload {
  const preload = { write: [fill], count: queueLength, isConsumed: true };
  return workload(request[0] ?? '', [request], { preload });
}

function scriptWorkload(name: string, source: string, key: string, ...args: Request): Workload {
  const setup = [['SCRIPT', 'LOAD', source]];
  return workload(name, [evalSha(source, key, ...args)], { setup });
}

function evalSha(source: string, key: string, ...args: Request): Request {
  return ['EVALSHA', createHash('sha1').update(source).digest('hex'), '1', key, ...args];
}

const hset = ['HSET', 'it', `field:${n}`, value];
const sadd = ['SADD', 'it', `member:${n}`];
const zadd = ['ZADD', 'it', `1${n}`, `member:${n}`];
const rpush = ['RPUSH', 'it', value];
const job = ['HSET', `job:${n}`, 'name', value, 'data', value, 'opts', value];
const sets = ['a', 'b', 'c'].map((name) => ['SET', `${name}:${n}`, value]);

export const commandWorkloads: readonly Workload[] = [
  workload('SET', sets.slice(0, 1)),
  workload('INCR', [['INCR', `count:${n}`]]),
  updateWorkload('HSET', hset),
  insertWorkload('HSET new', hset),
  updateWorkload('SADD', sadd),
  insertWorkload('SADD new', sadd),
  readWorkload('HGETALL of 10', ['HGETALL', 'it'], hset, 10),
  readWorkload('HGETALL of 50', ['HGETALL', 'it'], hset, 50),
  insertWorkload('LPUSH', ['LPUSH', 'it', value]),
  insertWorkload('RPUSH', rpush),
  popWorkload(['LPOP', 'it'], rpush),
  readWorkload('LRANGE of 100', ['LRANGE', 'it', '0', '99'], rpush, 100),
  updateWorkload('ZADD INCR', ['ZADD', 'it', 'INCR', '7919', `member:${n}`]),
  popWorkload(['ZPOPMIN', 'it'], zadd),
  scriptWorkload('rate limiter', limiter, `limit:${n}`, '1', '600'),
  scriptWorkload('30 INCR in Lua', thirtyCalls, `count:${n}`),
  workload('MULTI of 3 SET', [['MULTI'], ...sets, ['EXEC']]),
  workload('HSET and DEL', [job, ['DEL', `job:${n}`]], { keys: 'latest' }),
];

/** The most common commands, each spread over `count` existing keys. Every write changes its key. */
export function coreWorkloads(count: number): readonly Workload[] {
  const define = (name: string, request: Request, fill = request): Workload =>
    workload(name, [request], {
      keysCount: count,
      setup: [],
      preload: { write: [fill], count, isReusable: true },
      isReadOnly: fill !== request,
    });
  const newValue = randomNumber.padStart(value.length, 'x');
  const set = ['SET', `string:${n}`, randomNumber.padStart(100, 'x')];
  const keys = ['a', 'b', 'c'].map((name) => `${name}:${n}`);
  const mset = ['MSET', ...keys.flatMap((key) => [key, newValue])];
  const limit = evalSha(limiter, `limit:${n}`, '1', '3600');
  return [
    define('SET', set),
    define('GET', ['GET', `string:${n}`], set),
    define('MSET', mset),
    define('MGET', ['MGET', ...keys], mset),
    define('INCR', ['INCR', `count:${n}`]),
    { ...define('limiter', limit), setup: [['SCRIPT', 'LOAD', limiter]] },
    define('HSET', ['HSET', `hash:${n}`, 'field', newValue]),
    define('ZADD', ['ZADD', `zset:${n}`, `1${randomNumber}`, 'member']),
    // Last, because it is the only workload whose data keeps growing.
    define('LPUSH', ['LPUSH', `list:${n}`, value]),
  ];
}
