/** The bulk operations that bench/scaling.ts measures. */

export type Request = readonly (string | number)[];

export interface ScalingCase {
  readonly name: string;
  /** The smaller of the two sizes. */
  readonly size: number;
  /**
   * Set if only the smaller size leaves tombstones, because the larger one is a bulk removal. Reaping
   * them is then part of the cost. This takes two minutes, so the case runs only once.
   */
  readonly leavesTombstones?: true;
  /** Set if the operation can run repeatedly on the same data. */
  readonly isRepeatable?: true;
  /** Set if the operation writes nothing, and so defers no work. */
  readonly isRead?: true;
  /** Returns the requests that create the data. Keys must start with `key`. */
  prepare(key: string, size: number): readonly Request[];
  /** Returns the measured requests, which are pipelined. */
  run(key: string, size: number): readonly Request[];
}

const elementsPerRequest = 500;
const editsPerRun = 2000;

function times<T>(count: number, make: (at: number) => T): readonly T[] {
  return Array.from({ length: count }, (_, at) => make(at));
}

function fill(start: Request, size: number, element: (at: number) => Request): readonly Request[] {
  return times(size / elementsPerRequest, (request) => [
    ...start,
    ...times(elementsPerRequest, (at) => element(request * elementsPerRequest + at)).flat(),
  ]);
}

const set = (key: string, size: number) => fill(['SADD', key], size, (at) => [`member:${at}`]);
const sortedSet = (key: string, size: number) =>
  fill(['ZADD', key], size, (at) => [(at * 7919) % size, `member:${at}`]);
const stream = (key: string, size: number) => times(size, (at) => ['XADD', key, '*', 'n', at]);
const bitmap = (key: string, size: number) =>
  times(size / 100_000, (at) => ['SETRANGE', key, at * 100_000, 'x'.repeat(100_000)]);
const jobs = (key: string, size: number) =>
  times(size, (at) => ['HSET', `{${key}}:member:${at}`, 'name', 'send', 'data', at]);

function pendingEntries(key: string, size: number): readonly Request[] {
  const read = ['XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', elementsPerRequest, 'STREAMS', key, '>'];
  return [
    ...stream(key, size),
    ['XGROUP', 'CREATE', key, 'g', 0],
    ...times(size / elementsPerRequest, () => read),
  ];
}

function edits(request: (offset: number) => Request, size: number): readonly Request[] {
  return times(editsPerRun, (at) => request((at * 1_000_003) % size));
}

/** Like a job queue's `drain()`: five of every six keys that it deletes do not exist. */
const drainScript = `
  for _, id in ipairs(redis.call('LRANGE', KEYS[1], 0, -1)) do
    local job = KEYS[1] .. ':' .. id
    redis.call('HMGET', job, 'parent', 'unique')
    redis.call('DEL', job, job .. ':a', job .. ':b', job .. ':c', job .. ':d', job .. ':e')
  end
  return redis.call('DEL', KEYS[1])`;

const promoteScript = `
  for _, id in ipairs(redis.call('ZRANGE', KEYS[1], 0, -1)) do
    redis.call('ZREM', KEYS[1], id)
    redis.call('LPUSH', KEYS[1] .. ':wait', id)
    redis.call('HSET', KEYS[1] .. ':' .. id, 'delay', 0)
  end`;

const load: Request = ['DYN.LOAD', 'RDB', 'REPLACE'];

export const scalingCases: readonly ScalingCase[] = [
  {
    name: 'drain script',
    size: 1000,
    prepare: (key, size) => [
      ...jobs(key, size),
      ...fill(['RPUSH', `{${key}}`], size, (at) => [`member:${at}`]),
    ],
    run: (key) => [['EVAL', drainScript, 1, `{${key}}`]],
  },
  {
    name: 'promote script',
    size: 1000,
    prepare: (key, size) => [...jobs(key, size), ...sortedSet(`{${key}}`, size)],
    run: (key) => [['EVAL', promoteScript, 1, `{${key}}`]],
  },
  {
    name: 'MULTI of HINCRBY',
    size: 1000,
    prepare: () => [],
    run: (key, size) => [
      ['MULTI'],
      ...times(size, (at) => ['HINCRBY', key + at, 'n', 1]),
      ['EXEC'],
    ],
  },
  {
    name: 'MULTI of SET',
    size: 5000,
    prepare: () => [],
    run: (key, size) => [['MULTI'], ...times(size, (at) => ['SET', key + at, at]), ['EXEC']],
  },
  {
    name: 'XGROUP DESTROY',
    leavesTombstones: true,
    size: 5000,
    prepare: pendingEntries,
    run: (key) => [['XGROUP', 'DESTROY', key, 'g']],
  },
  {
    name: 'XGROUP DELCONSUMER',
    leavesTombstones: true,
    size: 5000,
    prepare: pendingEntries,
    run: (key) => [['XGROUP', 'DELCONSUMER', key, 'g', 'c']],
  },
  {
    name: 'XTRIM of half',
    leavesTombstones: true,
    size: 5000,
    prepare: stream,
    run: (key, size) => [['XTRIM', key, 'MAXLEN', size / 2]],
  },
  {
    name: 'SPOP of half',
    leavesTombstones: true,
    size: 10_000,
    prepare: set,
    run: (key, size) => [['SPOP', key, size / 2]],
  },
  {
    name: 'LREM of half',
    leavesTombstones: true,
    size: 10_000,
    prepare: (key, size) => fill(['RPUSH', key], size, (at) => [at % 2]),
    run: (key) => [['LREM', key, 0, 1]],
  },
  {
    name: 'SUNIONSTORE',
    size: 10_000,
    prepare: (key, size) => set(`{${key}}`, size),
    run: (key) => [['SUNIONSTORE', `{${key}}:result`, `{${key}}`]],
  },
  {
    name: 'ZRANGESTORE',
    size: 10_000,
    prepare: (key, size) => sortedSet(`{${key}}`, size),
    run: (key) => [['ZRANGESTORE', `{${key}}:result`, `{${key}}`, 0, -1]],
  },
  {
    name: '2,000 SETBIT',
    size: 1_000_000,
    prepare: bitmap,
    run: (key, size) => edits((offset) => ['SETBIT', key, 8 * offset, 1], size),
  },
  {
    name: '2,000 APPEND',
    size: 1_000_000,
    prepare: bitmap,
    run: (key, size) => edits(() => ['APPEND', key, 'one more line\n'], size),
  },
  {
    name: 'DYN.LOAD of a zset',
    isRepeatable: true,
    size: 30_000,
    prepare: (key, size) => [...sortedSet(key, size), ['SAVE'], load],
    run: () => [load],
  },
  {
    name: 'KEYS after expiry',
    isRepeatable: true,
    isRead: true,
    size: 6000,
    prepare: (key, size) => times(size, (at) => ['SET', key + at, at, 'PX', 100]),
    run: () => [['KEYS', '*']],
  },
];
