/**
 * Command attributes that are not part of the command table: key access flags, ACL categories, tips
 * for cluster clients and time complexity. Only exceptions are listed here. The defaults are in
 * `categories.ts`, `key-access.ts` and `server/command-info.ts`.
 */

/** The flags of a key specification, named as in the Redis documentation. */
export type KeyAccessFlags = readonly string[];

/**
 * Key specification flags by full command name. A command has two entries if it uses its keys in
 * different ways, such as source and destination.
 */
export const keyAccess: ReadonlyMap<string, readonly KeyAccessFlags[]> = new Map([
  ...forCommands('getdel', [['RW', 'access', 'delete']]),
  ...forCommands('setnx msetnx', [['OW', 'insert']]),
  ...forCommands('setex psetex mset msetex restore restore-asking', [['OW', 'update']]),
  ...forCommands('bitop', [
    ['OW', 'update'],
    ['RO', 'access'],
  ]),
  ...forCommands('bitfield', [['RW', 'access', 'update', 'variable_flags']]),
  ...forCommands('pfmerge', [
    ['RW', 'access', 'insert'],
    ['RO', 'access'],
  ]),
  ...forCommands('pfcount', [['RW', 'access']]),
  ...forCommands('append pfadd', [['RW', 'insert']]),
  ...forCommands('lpush rpush lpushx rpushx linsert', [['RW', 'insert']]),
  ...forCommands('lpop rpop lmpop blpop brpop blmpop', [['RW', 'access', 'delete']]),
  ...forCommands('lrem ltrim', [['RW', 'delete']]),
  ...forCommands('lmove rpoplpush blmove brpoplpush', [
    ['RW', 'access', 'delete'],
    ['RW', 'insert'],
  ]),
  ...forCommands('lset', [['RW', 'update']]),
  ...forCommands('llen', [['RO']]),
  ...forCommands('set', [['RW', 'access', 'update', 'variable_flags']]),
  ...forCommands('setrange expire pexpire expireat pexpireat persist dyn.put', [['RW', 'update']]),
  ...forCommands('del unlink delifeq dyn.del', [['RM', 'delete']]),
  ...forCommands('strlen exists touch type watch memory|usage dyn.explain', [['RO']]),
  ...forCommands('object|encoding object|refcount object|idletime object|freq', [['RO']]),
  ...forCommands('xlen', [['RO']]),
  ...forCommands('xadd xsetid xack xclaim xgroup|setid', [['RW', 'update']]),
  ...forCommands('xdel xdelex xtrim xautoclaim xgroup|destroy xgroup|delconsumer', [
    ['RW', 'delete'],
  ]),
  ...forCommands('xgroup|create xgroup|createconsumer', [['RW', 'insert']]),
  ...forCommands('ssubscribe sunsubscribe spublish', [['not_key']]),
  ...forCommands('hset hmset', [['RW', 'update']]),
  ...forCommands('hexpire hpexpire hexpireat hpexpireat hpersist hsetex', [['RW', 'update']]),
  ...forCommands('hgetdel', [['RW', 'access', 'delete']]),
  ...forCommands('delex', [['RW', 'delete', 'variable_flags']]),
  ...forCommands('xackdel', [['RW', 'update', 'delete']]),
  ...forCommands('sadd hsetnx', [['RW', 'insert']]),
  ...forCommands('srem hdel', [['RW', 'delete']]),
  ...forCommands('spop', [['RW', 'access', 'delete']]),
  ...forCommands('hlen hexists hstrlen scard sismember', [['RO']]),
  ...forCommands('smove', [
    ['RW', 'access', 'delete'],
    ['RW', 'insert'],
  ]),
  ...forCommands('sinterstore', [
    ['RW', 'update'],
    ['RO', 'access'],
  ]),
  ...forCommands('sunionstore sdiffstore', [
    ['OW', 'update'],
    ['RO', 'access'],
  ]),
  ...forCommands('zadd', [['RW', 'update']]),
  ...forCommands('zrem zremrangebyrank zremrangebyscore zremrangebylex', [['RW', 'delete']]),
  ...forCommands('zpopmin zpopmax zmpop bzpopmin bzpopmax bzmpop', [['RW', 'access', 'delete']]),
  ...forCommands('zcard', [['RO']]),
  ...forCommands('geoadd', [['RW', 'update']]),
  ...forCommands('georadius georadiusbymember sort', [['RO', 'access']]),
  ...forCommands('geosearchstore zrangestore zunionstore zinterstore zdiffstore', [
    ['OW', 'update'],
    ['RO', 'access'],
  ]),
  ...forCommands('rename', [
    ['RW', 'access', 'delete'],
    ['OW', 'update'],
  ]),
  ...forCommands('renamenx', [
    ['RW', 'access', 'delete'],
    ['OW', 'insert'],
  ]),
  ...forCommands('copy', [
    ['RO', 'access'],
    ['OW', 'update'],
  ]),
]);

const allShards = 'request_policy:all_shards';
const allNodes = 'request_policy:all_nodes';
const multiShard = 'request_policy:multi_shard';
const allSucceeded = 'response_policy:all_succeeded';
const sum = 'response_policy:agg_sum';
const nondeterministic = 'nondeterministic_output';
const unordered = 'nondeterministic_output_order';

export const commandTips: ReadonlyMap<string, readonly string[]> = new Map([
  ...forCommands('memory|stats memory|doctor', [
    nondeterministic,
    allShards,
    'response_policy:special',
  ]),
  ...forCommands('ping memory|purge', [allShards, allSucceeded]),
  ...forCommands('client|info client|list time ttl pttl', [nondeterministic]),
  ...forCommands('cluster|slots cluster|shards cluster|nodes cluster|info', [nondeterministic]),
  ...forCommands('cluster|getkeysinslot cluster|replicas cluster|slaves', [nondeterministic]),
  ...forCommands('cluster|count-failure-reports cluster|myshardid', [nondeterministic]),
  ...forCommands('object|encoding object|refcount object|idletime object|freq dump', [
    nondeterministic,
  ]),
  ...forCommands('command command|info command|docs command|list module|list', [unordered]),
  ...forCommands('hgetall hkeys hvals smembers sinter sunion sdiff', [unordered]),
  ...forCommands('hrandfield hscan spop srandmember sscan zrandmember zscan', [nondeterministic]),
  ...forCommands('info', [nondeterministic, allShards, 'response_policy:special']),
  ...forCommands('config|set', ['request_policy:all_nodes', allSucceeded]),
  ...forCommands('slowlog|get', [allNodes, nondeterministic]),
  ...forCommands('slowlog|len', [allNodes, sum, nondeterministic]),
  ...forCommands('slowlog|reset latency|reset', [allNodes, allSucceeded]),
  ...forCommands('latency|latest latency|history latency|doctor latency|histogram', [
    ...[nondeterministic, allNodes, 'response_policy:special'],
  ]),
  ...forCommands('wait waitaof', [allShards, 'response_policy:agg_min']),
  ...forCommands('xadd xtrim xpending xclaim xautoclaim xinfo|consumers', [nondeterministic]),
  ...forCommands('mget', [multiShard]),
  ...forCommands('mset msetex', [multiShard, allSucceeded]),
  ...forCommands('msetnx', [multiShard, 'response_policy:agg_min']),
  ...forCommands('del unlink exists touch', [multiShard, sum]),
  ...forCommands('scan', [nondeterministic, 'request_policy:special']),
  ...forCommands('keys', [allShards, unordered]),
  ...forCommands('randomkey', [allShards, nondeterministic]),
  ...forCommands('dbsize', [allShards, sum]),
  ...forCommands('flushdb flushall', [allShards, allSucceeded]),
  ...forCommands('script|load script|flush', ['request_policy:all_nodes', allSucceeded]),
  ...forCommands('function|load function|delete function|flush', [allShards, allSucceeded]),
  ...forCommands('function|list', [unordered]),
  ...forCommands('function|kill', [allShards, 'response_policy:one_succeeded']),
  ...forCommands('function|stats', [nondeterministic, allShards, 'response_policy:special']),
  ...forCommands('script|exists', [allShards, 'response_policy:agg_logical_and']),
  ...forCommands('script|kill', [allShards, 'response_policy:one_succeeded']),
]);

/** ACL categories that override the default category of the command's group. */
export const categoryOverrides: ReadonlyMap<string, readonly string[]> = new Map([
  ...forCommands('wait waitaof readonly readwrite asking command command|count', ['connection']),
  ...forCommands('command|info command|docs command|list', ['connection']),
  ...forCommands('command|getkeys command|getkeysandflags', ['connection']),
  ...forCommands('command|help', ['connection']),
  ...forCommands('sort sort_ro', ['set', 'sortedset', 'list', 'dangerous']),
  ...forCommands('keys flushdb flushall restore restore-asking', ['keyspace', 'dangerous']),
  ...forCommands('dbsize', ['keyspace']),
  ...forCommands('info', ['dangerous']),
  ...forCommands('role lastsave', ['admin', 'dangerous']),
  ...forCommands('memory|usage memory|help', []),
]);

/** Time complexity for COMMAND DOCS. Commands that are not listed are O(1). */
export const commandComplexities: ReadonlyMap<string, string> = new Map([
  ...forCommands(
    'client object memory config cluster debug xgroup xinfo',
    'Depends on subcommand.',
  ),
  ...forCommands('client|list client|kill', 'O(N) where N is the number of client connections'),
  ...forCommands('command command|list', 'O(N) where N is the total number of commands'),
  ...forCommands('command|info command|docs', 'O(N) where N is the number of commands to look up'),
  ...forCommands('config|get config|set', 'O(N) where N is the number of parameters'),
  ...forCommands('exec', 'Depends on commands in the transaction'),
  ...forCommands(
    'eval evalsha eval_ro evalsha_ro fcall fcall_ro',
    'Depends on the script that is executed.',
  ),
  ...forCommands('script', 'Depends on subcommand.'),
  ...forCommands('script|load', 'O(N) with N being the length in bytes of the script body.'),
  ...forCommands('script|exists script|flush', 'O(N) with N being the number of scripts'),
  ...forCommands(
    'mget mset msetnx msetex del unlink exists touch watch',
    'O(N) where N is the number of keys',
  ),
  ...forCommands('lrange lpos', 'O(N) where N is the number of elements examined'),
  ...forCommands('linsert lrem', 'O(N) where N is the length of the list'),
  ...forCommands(
    'lpush rpush lpushx rpushx',
    'O(N) where N is the number of elements that are pushed',
  ),
  ...forCommands(
    'lpop rpop lmpop ltrim',
    'O(N) where N is the number of elements that are removed',
  ),
  ...forCommands('xadd', 'O(1), and O(N) where N is the number of entries that it trims'),
  ...forCommands('xdel xdelex xack xackdel xclaim', 'O(1) for each id'),
  ...forCommands('xtrim', 'O(N) where N is the number of entries that it deletes'),
  ...forCommands(
    'xrange xrevrange xread xreadgroup xpending xautoclaim',
    'O(N) where N is the number of entries that it returns',
  ),
  ...forCommands(
    'xgroup|destroy xgroup|delconsumer',
    'O(N) where N is the number of pending entries',
  ),
  ...forCommands('lcs', 'O(N*M) where N and M are the lengths of the values'),
  ...forCommands('append setrange setbit digest', 'O(N) where N is the length of the value'),
  ...forCommands('pfadd', 'O(1) for each element'),
  ...forCommands('pfcount pfmerge', 'O(N) where N is the number of keys'),
  ...forCommands('bitfield bitfield_ro', 'O(1) for each operation'),
  ...forCommands('bitop', 'O(N) where N is the length of the longest value'),
  ...forCommands('bitcount bitpos getrange substr', 'O(N) where N is the length of the value'),
  ...forCommands('scan hscan sscan zscan', 'O(1) for every call, O(N) for a complete iteration'),
  ...forCommands('hset hmset hmget hdel', 'O(N) where N is the number of specified fields'),
  ...forCommands(
    'hexpire hpexpire hexpireat hpexpireat hpersist httl hpttl hexpiretime hpexpiretime hgetex hsetex hgetdel',
    'O(N) where N is the number of specified fields',
  ),
  ...forCommands('hgetall hkeys hvals', 'O(N) where N is the size of the hash'),
  ...forCommands('sadd srem smismember', 'O(N) where N is the number of specified members'),
  ...forCommands('smembers', 'O(N) where N is the size of the set'),
  ...forCommands('hrandfield srandmember spop', 'O(N) where N is the count'),
  ...forCommands(
    'sinter sinterstore sintercard sdiff sdiffstore',
    'O(N*M) where N is the size of the scanned set and M is the number of sets',
  ),
  ...forCommands('sunion sunionstore', 'O(N) where N is the number of members in all sets'),
  ...forCommands(
    'zadd zrem',
    'O(M*log(N)) where N is the size of the sorted set and M the number of specified members',
  ),
  ...forCommands('zmscore', 'O(N) where N is the number of specified members'),
  ...forCommands(
    'zincrby zrank zrevrank zcount zlexcount',
    'O(log(N)) where N is the size of the set',
  ),
  ...forCommands(
    'geoadd',
    'O(M*log(N)) where N is the size of the index and M the number of specified members',
  ),
  ...forCommands('geopos geohash', 'O(N) where N is the number of specified members'),
  ...forCommands(
    'geosearch geosearchstore georadius georadiusbymember georadius_ro georadiusbymember_ro',
    'O(N+M*log(M)) where N is the number of members around the shape and M the number ' +
      'inside it',
  ),
  ...forCommands('zrandmember', 'O(N) where N is the count'),
  ...forCommands(
    'zrange zrevrange zrangebyscore zrevrangebyscore zrangebylex zrevrangebylex zrangestore',
    'O(log(N)+M) where N is the size of the sorted set, M the number of members in the range',
  ),
  ...forCommands(
    'zremrangebyrank zremrangebyscore zremrangebylex zpopmin zpopmax zmpop',
    'O(M*log(N)) where N is the size of the sorted set, M the number of members removed',
  ),
  ...forCommands(
    'zunion zunionstore zinter zinterstore zdiff zdiffstore zintercard',
    'O(N)+O(M*log(M)) where N is the total size of the input sets and M the size of the result',
  ),
  ...forCommands('sort sort_ro', 'O(N*log(N)) where N is the number of elements'),
  ...forCommands('dump restore restore-asking', 'O(N) where N is the size of the value'),
  ...forCommands('keys dbsize', 'O(N) where N is the number of keys in the database'),
]);

function forCommands<T>(names: string, value: T): readonly (readonly [string, T])[] {
  return names.split(' ').map((name) => [name, value]);
}
