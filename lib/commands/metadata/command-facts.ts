/**
 * Command attributes that are not part of the command table: key access flags, ACL categories, tips
 * for cluster clients and time complexity. Only exceptions are listed here. The defaults are in
 * `categories.ts`, `key-access.ts` and `server/command-info.ts`.
 */

/** The flags of a key specification, named as in the Redis documentation. */
export type Access = readonly string[];

/**
 * Key specification flags by full command name. A command has two entries if it uses its keys in
 * different ways, such as source and destination.
 */
export const keyAccess: ReadonlyMap<string, readonly Access[]> = new Map([
  ...named('getdel', [['RW', 'access', 'delete']]),
  ...named('setnx msetnx', [['OW', 'insert']]),
  ...named('setex psetex mset restore restore-asking', [['OW', 'update']]),
  ...named('bitop', [
    ['OW', 'update'],
    ['RO', 'access'],
  ]),
  ...named('bitfield', [['RW', 'access', 'update', 'variable_flags']]),
  ...named('pfmerge', [
    ['RW', 'access', 'insert'],
    ['RO', 'access'],
  ]),
  ...named('pfcount', [['RW', 'access']]),
  ...named('append pfadd', [['RW', 'insert']]),
  ...named('lpush rpush lpushx rpushx linsert', [['RW', 'insert']]),
  ...named('lpop rpop lmpop blpop brpop blmpop', [['RW', 'access', 'delete']]),
  ...named('lrem ltrim', [['RW', 'delete']]),
  ...named('lmove rpoplpush blmove brpoplpush', [
    ['RW', 'access', 'delete'],
    ['RW', 'insert'],
  ]),
  ...named('lset', [['RW', 'update']]),
  ...named('llen', [['RO']]),
  ...named('set', [['RW', 'access', 'update', 'variable_flags']]),
  ...named('setrange expire pexpire expireat pexpireat persist dyn.put', [['RW', 'update']]),
  ...named('del unlink dyn.del', [['RM', 'delete']]),
  ...named('strlen exists touch type watch memory|usage dyn.explain', [['RO']]),
  ...named('object|encoding object|refcount object|idletime object|freq', [['RO']]),
  ...named('xlen', [['RO']]),
  ...named('xadd xsetid xack xclaim xgroup|setid', [['RW', 'update']]),
  ...named('xdel xtrim xautoclaim xgroup|destroy xgroup|delconsumer', [['RW', 'delete']]),
  ...named('xgroup|create xgroup|createconsumer', [['RW', 'insert']]),
  ...named('ssubscribe sunsubscribe spublish', [['not_key']]),
  ...named('hset hmset', [['RW', 'update']]),
  ...named('sadd hsetnx', [['RW', 'insert']]),
  ...named('srem hdel', [['RW', 'delete']]),
  ...named('spop', [['RW', 'access', 'delete']]),
  ...named('hlen hexists hstrlen scard sismember', [['RO']]),
  ...named('smove', [
    ['RW', 'access', 'delete'],
    ['RW', 'insert'],
  ]),
  ...named('sinterstore', [
    ['RW', 'update'],
    ['RO', 'access'],
  ]),
  ...named('sunionstore sdiffstore', [
    ['OW', 'update'],
    ['RO', 'access'],
  ]),
  ...named('zadd', [['RW', 'update']]),
  ...named('zrem zremrangebyrank zremrangebyscore zremrangebylex', [['RW', 'delete']]),
  ...named('zpopmin zpopmax zmpop bzpopmin bzpopmax bzmpop', [['RW', 'access', 'delete']]),
  ...named('zcard', [['RO']]),
  ...named('geoadd', [['RW', 'update']]),
  ...named('georadius georadiusbymember sort', [['RO', 'access']]),
  ...named('geosearchstore zrangestore zunionstore zinterstore zdiffstore', [
    ['OW', 'update'],
    ['RO', 'access'],
  ]),
  ...named('rename', [
    ['RW', 'access', 'delete'],
    ['OW', 'update'],
  ]),
  ...named('renamenx', [
    ['RW', 'access', 'delete'],
    ['OW', 'insert'],
  ]),
  ...named('copy', [
    ['RO', 'access'],
    ['OW', 'update'],
  ]),
]);

const allShards = 'request_policy:all_shards';
const allNodes = 'request_policy:all_nodes';
const multiShard = 'request_policy:multi_shard';
const allSucceeded = 'response_policy:all_succeeded';
const sum = 'response_policy:agg_sum';
const varies = 'nondeterministic_output';
const unordered = 'nondeterministic_output_order';

export const commandTips: ReadonlyMap<string, readonly string[]> = new Map([
  ...named('ping memory|purge', [allShards, allSucceeded]),
  ...named('client|info client|list time ttl pttl', [varies]),
  ...named('cluster|slots cluster|shards cluster|nodes cluster|info', [varies]),
  ...named('cluster|getkeysinslot cluster|replicas cluster|slaves', [varies]),
  ...named('cluster|count-failure-reports', [varies]),
  ...named('object|encoding object|refcount object|idletime object|freq dump', [varies]),
  ...named('command command|info command|docs command|list module|list', [unordered]),
  ...named('hgetall hkeys hvals smembers sinter sunion sdiff', [unordered]),
  ...named('hrandfield hscan spop srandmember sscan zrandmember zscan', [varies]),
  ...named('info', [varies, allShards, 'response_policy:special']),
  ...named('config|set', ['request_policy:all_nodes', allSucceeded]),
  ...named('slowlog|get', [allNodes, varies]),
  ...named('slowlog|len', [allNodes, sum, varies]),
  ...named('slowlog|reset latency|reset', [allNodes, allSucceeded]),
  ...named('latency|latest latency|history latency|doctor latency|histogram', [
    ...[varies, allNodes, 'response_policy:special'],
  ]),
  ...named('wait', [allShards, 'response_policy:agg_min']),
  ...named('xadd xtrim xpending xclaim xautoclaim xinfo|consumers', [varies]),
  ...named('mget', [multiShard]),
  ...named('mset', [multiShard, allSucceeded]),
  ...named('msetnx', [multiShard, 'response_policy:agg_min']),
  ...named('del unlink exists touch', [multiShard, sum]),
  ...named('scan', [varies, 'request_policy:special']),
  ...named('keys', [allShards, unordered]),
  ...named('randomkey', [allShards, varies]),
  ...named('dbsize', [allShards, sum]),
  ...named('flushdb flushall', [allShards, allSucceeded]),
  ...named('script|load script|flush', ['request_policy:all_nodes', allSucceeded]),
  ...named('function|load function|delete function|flush', [allShards, allSucceeded]),
  ...named('function|list', [unordered]),
  ...named('function|kill', [allShards, 'response_policy:one_succeeded']),
  ...named('function|stats', [varies, allShards, 'response_policy:special']),
  ...named('script|exists', [allShards, 'response_policy:agg_logical_and']),
  ...named('script|kill', [allShards, 'response_policy:one_succeeded']),
]);

/** ACL categories that override the default category of the command's group. */
export const groupCategories: ReadonlyMap<string, readonly string[]> = new Map([
  ...named('wait readonly readwrite asking command command|count', ['connection']),
  ...named('command|info command|docs command|list', ['connection']),
  ...named('command|getkeys command|getkeysandflags', ['connection']),
  ...named('command|help', ['connection']),
  ...named('sort sort_ro', ['set', 'sortedset', 'list', 'dangerous']),
  ...named('keys flushdb flushall restore restore-asking', ['keyspace', 'dangerous']),
  ...named('dbsize', ['keyspace']),
  ...named('info', ['dangerous']),
  ...named('role lastsave', ['admin', 'dangerous']),
  ...named('memory|usage memory|help', []),
]);

/** Time complexity for COMMAND DOCS. Commands that are not listed are O(1). */
export const complexities: ReadonlyMap<string, string> = new Map([
  ...named('client object memory config cluster debug xgroup xinfo', 'Depends on subcommand.'),
  ...named('client|list client|kill', 'O(N) where N is the number of client connections'),
  ...named('command command|list', 'O(N) where N is the total number of commands'),
  ...named('command|info command|docs', 'O(N) where N is the number of commands to look up'),
  ...named('config|get config|set', 'O(N) where N is the number of parameters'),
  ...named('exec', 'Depends on commands in the transaction'),
  ...named(
    'eval evalsha eval_ro evalsha_ro fcall fcall_ro',
    'Depends on the script that is executed.',
  ),
  ...named('script', 'Depends on subcommand.'),
  ...named('script|load', 'O(N) with N being the length in bytes of the script body.'),
  ...named('script|exists script|flush', 'O(N) with N being the number of scripts'),
  ...named('mget mset msetnx del unlink exists touch watch', 'O(N) where N is the number of keys'),
  ...named('lrange lpos', 'O(N) where N is the number of elements examined'),
  ...named('linsert lrem', 'O(N) where N is the length of the list'),
  ...named('lpush rpush lpushx rpushx', 'O(N) where N is the number of elements that are pushed'),
  ...named('lpop rpop lmpop ltrim', 'O(N) where N is the number of elements that are removed'),
  ...named('xadd', 'O(1), and O(N) where N is the number of entries that it trims'),
  ...named('xdel xack xclaim', 'O(1) for each id'),
  ...named('xtrim', 'O(N) where N is the number of entries that it deletes'),
  ...named(
    'xrange xrevrange xread xreadgroup xpending xautoclaim',
    'O(N) where N is the number of entries that it returns',
  ),
  ...named('xgroup|destroy xgroup|delconsumer', 'O(N) where N is the number of pending entries'),
  ...named('lcs', 'O(N*M) where N and M are the lengths of the values'),
  ...named('append setrange setbit', 'O(N) where N is the length of the value'),
  ...named('pfadd', 'O(1) for each element'),
  ...named('pfcount pfmerge', 'O(N) where N is the number of keys'),
  ...named('bitfield bitfield_ro', 'O(1) for each operation'),
  ...named('bitop', 'O(N) where N is the length of the longest value'),
  ...named('bitcount bitpos getrange substr', 'O(N) where N is the length of the value'),
  ...named('scan hscan sscan zscan', 'O(1) for every call, O(N) for a complete iteration'),
  ...named('hset hmset hmget hdel', 'O(N) where N is the number of specified fields'),
  ...named('hgetall hkeys hvals', 'O(N) where N is the size of the hash'),
  ...named('sadd srem smismember', 'O(N) where N is the number of specified members'),
  ...named('smembers', 'O(N) where N is the size of the set'),
  ...named('hrandfield srandmember spop', 'O(N) where N is the count'),
  ...named(
    'sinter sinterstore sintercard sdiff sdiffstore',
    'O(N*M) where N is the size of the scanned set and M is the number of sets',
  ),
  ...named('sunion sunionstore', 'O(N) where N is the number of members in all sets'),
  ...named(
    'zadd zrem',
    'O(M*log(N)) where N is the size of the sorted set and M the number of specified members',
  ),
  ...named('zmscore', 'O(N) where N is the number of specified members'),
  ...named('zincrby zrank zrevrank zcount zlexcount', 'O(log(N)) where N is the size of the set'),
  ...named(
    'geoadd',
    'O(M*log(N)) where N is the size of the index and M the number of specified members',
  ),
  ...named('geopos geohash', 'O(N) where N is the number of specified members'),
  ...named(
    'geosearch geosearchstore georadius georadiusbymember georadius_ro georadiusbymember_ro',
    'O(N+M*log(M)) where N is the number of members around the shape and M the number ' +
      'inside it',
  ),
  ...named('zrandmember', 'O(N) where N is the count'),
  ...named(
    'zrange zrevrange zrangebyscore zrevrangebyscore zrangebylex zrevrangebylex zrangestore',
    'O(log(N)+M) where N is the size of the sorted set, M the number of members in the range',
  ),
  ...named(
    'zremrangebyrank zremrangebyscore zremrangebylex zpopmin zpopmax zmpop',
    'O(M*log(N)) where N is the size of the sorted set, M the number of members removed',
  ),
  ...named(
    'zunion zunionstore zinter zinterstore zdiff zdiffstore zintercard',
    'O(N)+O(M*log(M)) where N is the total size of the input sets and M the size of the result',
  ),
  ...named('sort sort_ro', 'O(N*log(N)) where N is the number of elements'),
  ...named('dump restore restore-asking', 'O(N) where N is the size of the value'),
  ...named('keys dbsize', 'O(N) where N is the number of keys in the database'),
]);

function named<T>(names: string, fact: T): readonly (readonly [string, T])[] {
  return names.split(' ').map((name) => [name, fact]);
}
