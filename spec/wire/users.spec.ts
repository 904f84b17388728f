/** Compares ACL rules, permission checks and their error messages with redis-server. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { compareWithRedis } from '../support/compare-with-redis.ts';
import { RawClient, type RawReply } from '../support/raw-client.ts';
import { describeIfInstalled, useRedis, useServer } from '../support/server-process.ts';

const { raw } = String;

/** Users persist between scenarios, so each scenario starts by deleting them. */
const deleteUsers = 'ACL DELUSER u v w';

const scenarios: { readonly [title: string]: string } = {
  'AUTH and HELLO with a user': raw`
    ${deleteUsers}
    ACL SETUSER u on >secret >other ~* &* +@all
    b: AUTH u wrong
    b: AUTH u secret
    b: ACL WHOAMI
    b: HELLO 2 AUTH u wrong
    b: ACL WHOAMI
    b: ?HELLO 2 AUTH u other
    b: AUTH default x
    b: ACL WHOAMI
    b: AUTH x
    b: AUTH nobody x
    a: ACL SETUSER u <other
    b: AUTH u other
    a: ACL SETUSER u off
    b: AUTH u secret
    a: ACL SETUSER u on nopass
    b: AUTH u anything
    b: RESET
    b: ACL WHOAMI
    a: ACL SETUSER u resetpass
    b: AUTH u anything
    a: ACL SETUSER u #2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b
    b: AUTH u secret
    a: ACL SETUSER u !2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b
    b: AUTH u secret
    a: ACL SETUSER u ">a \x00\xff b"
    b: AUTH u "a \x00\xff b"
    b: AUTH U "a \x00\xff b"`,
  'the password of the default user': raw`
    ${deleteUsers}
    ACL SETUSER u on nopass +@all
    CONFIG SET requirepass secret
    b: ACL WHOAMI
    b: AUTH u x
    b: ACL WHOAMI
    b: AUTH secret
    b: ACL WHOAMI
    a: ACL SETUSER default >more
    c: AUTH more
    c: AUTH secret
    c: CONFIG GET requirepass
    c: ACL GETUSER default
    CONFIG SET requirepass ""
    ACL GETUSER default`,
  'denied commands, keys and channels': raw`
    ${deleteUsers}
    ACL SETUSER u on nopass ~k* %R~r* %W~w* &c* +@all -config +config|get -set
    b: AUTH u x
    b: CONFIG GET port-nothing
    b: CONFIG SET a b
    b: CONFIG
    b: SET k 1
    b: GET k
    b: GET x
    b: MGET k x
    b: GET r
    b: APPEND r 1
    b: GET w
    b: SETEX w 100 1
    b: APPEND w 1
    b: STRLEN w
    b: COPY r k
    b: COPY k r
    b: RENAME r w
    b: PUBLISH c1 x
    b: PUBLISH d x
    b: SPUBLISH d x
    b: SORT k
    b: SORT k BY x* GET #
    b: SORT k GET #
    b: SORT k STORE r
    b: GEORADIUS k 1 1 1 m STORE x
    b: NOTHING
    b: GET
    b: KEYS x
    b: DEL w k
    b: DEL w r
    b: MULTI
    b: GET k
    b: GET x
    b: EXEC
    b: PING
    b: QUIT`,
  'scripts run with the permissions of the calling user': raw`
    ${deleteUsers}
    ACL SETUSER u on nopass ~k* &c* +@all -set
    b: AUTH u x
    b: EVAL "return redis.pcall('get', 'x')" 0
    b: EVAL "return redis.pcall('set', 'k', '1')" 0
    b: EVAL "return redis.pcall('publish', 'd', '1')" 0
    b: EVAL "return redis.pcall('get', 'k')" 0
    b: EVAL "return redis.pcall('sort', 'k', 'by', 'x*')" 0
    b: EVAL "return redis.acl_check_cmd('set', 'k', '1')" 0
    b: EVAL "return redis.acl_check_cmd('get', 'k')" 0
    b: EVAL "return redis.acl_check_cmd('get', 'x')" 0
    b: EVAL "return 1" 1 x
    a: ACL SETUSER u -eval
    b: EVAL "return 1" 0`,
  'ACL rules that change between MULTI and EXEC': raw`
    ${deleteUsers}
    ACL SETUSER u on nopass ~* &* +@all
    b: AUTH u x
    b: MULTI
    b: SET a 1
    b: GET a
    b: PING
    b: PUBLISH a b
    a: ACL SETUSER u -get resetkeys resetchannels
    b: EXEC
    b: MULTI
    b: PING
    a: ACL SETUSER u -ping
    b: EXEC`,
  'ACL SETUSER with invalid rules': raw`
    ${deleteUsers}
    ACL SETUSER
    ACL SETUSER "u v"
    ACL SETUSER u foo
    ACL SETUSER u on foo
    ACL GETUSER u
    ACL SETUSER u +
    ACL SETUSER u +@
    ACL SETUSER u +@nothing
    ACL SETUSER u +nothing
    ACL SETUSER u -nothing
    ACL SETUSER u +config|nothing
    ACL SETUSER u +config|get|port
    ACL SETUSER u +get|
    ACL SETUSER u -select|0
    ACL SETUSER u %
    ACL SETUSER u %~a
    ACL SETUSER u %RR~a
    ACL SETUSER u %X~a
    ACL SETUSER u "~a b"
    ACL SETUSER u "&a b"
    ACL SETUSER u ~* ~a
    ACL SETUSER u &* &a
    ACL SETUSER u <nothing
    ACL SETUSER u !12
    ACL SETUSER u #12
    ACL SETUSER u (+get
    ACL SETUSER u (+get ~a) (+set
    ACL SETUSER u (foo)
    ACL SETUSER u (on)
    ACL SETUSER u ()
    ACL SETUSER u ""
    ACL GETUSER u`,
  'the output of ACL GETUSER, USERS and LIST': raw`
    ${deleteUsers}
    ACL GETUSER u
    ACL SETUSER u
    ACL GETUSER u
    ACL SETUSER u on nopass %R~a %W~a ~b %R~b %W~c &d &e +@all -@write
    ACL GETUSER u
    ACL SETUSER u reset
    ACL GETUSER u
    ACL SETUSER u skip-sanitize-payload allkeys allchannels -@all +@read -get
    ACL GETUSER u
    ACL SETUSER u (+get ~a %RW~b) (+set &c)
    ACL GETUSER u
    ACL SETUSER u clearselectors +@all -@dangerous
    ACL GETUSER u
    ACL SETUSER u nocommands +select|0 +select|1 +select|0
    ACL GETUSER u
    ACL SETUSER u allcommands -psync
    ACL GETUSER u
    ACL SETUSER v >a
    ACL USERS
    ACL LIST
    ACL DELUSER u nobody v
    ACL USERS`,
  'acl-pubsub-default sets the channel permissions of new users': raw`
    ${deleteUsers}
    CONFIG SET acl-pubsub-default AllChannels
    CONFIG GET acl-pubsub-default
    ACL SETUSER u (+get) (resetchannels +set)
    ACL GETUSER u
    ACL SETUSER u resetchannels &a reset
    ACL GETUSER u
    ACL SETUSER u &a
    CONFIG SET acl-pubsub-default nothing
    CONFIG SET acl-pubsub-default resetchannels
    ACL SETUSER v
    ACL GETUSER v
    ACL SETUSER u reset
    ACL GETUSER u`,
  'user names that are not valid UTF-8': raw`
    ${deleteUsers}
    ACL SETUSER "\xe9\xff" on "~\xe9*" +get nopass
    ACL USERS
    ACL LIST
    ACL DRYRUN "\xe9\xff" get "\xe9a"
    b: AUTH "\xe9\xff" x
    b: ACL WHOAMI
    a: ACL WHOAMI
    ACL DELUSER "\xe9\xff"`,
  'rules that allow only a specific first argument or subcommand': raw`
    ${deleteUsers}
    ACL SETUSER u on nopass +select|1 +acl|whoami
    b: AUTH u x
    b: SELECT 0
    b: SELECT 1
    b: ACL WHOAMI
    b: ACL USERS`,
  'deleting a user that is logged in': raw`
    ${deleteUsers}
    ACL SETUSER u on nopass ~* &* +@all
    b: AUTH u x
    b: ACL DELUSER u
    a: ACL DELUSER default
    a: ACL DELUSER u
    a: CLIENT KILL USER u
    a: CLIENT KILL USER default`,
  'denied requests and the arguments of ACL LOG': raw`
    ${deleteUsers}
    ACL LOG RESET
    ACL SETUSER u on nopass ~k* &* +@all -set
    b: AUTH u x
    b: SET k 1
    b: SET k 1
    b: GET x
    b: MULTI
    b: GET x
    b: EXEC
    b: EVAL "return redis.pcall('get', 'x')" 0
    b: SORT k BY x*
    b: Auth nobody x
    b: ?HELLO 2 AUTH nobody x
    a: ?ACL LOG 0
    a: ACL LOG -1
    a: ACL LOG x
    a: ACL LOG 1 2
    a: CONFIG SET acllog-max-len 2
    b: SET k 1
    a: CONFIG SET acllog-max-len 128
    a: ACL LOG RESET
    a: ACL LOG`,
  'ACL WHOAMI, CAT, GENPASS and DRYRUN': raw`
    ACL
    ACL WHOAMI
    ACL WHOAMI x
    ACL CAT
    ACL CAT foo
    ACL CAT a b
    @ACL CAT bitmap
    @ACL CAT transaction
    ACL GENPASS 0
    ACL GENPASS x
    ACL GENPASS 4097
    ACL GENPASS 1 2
    ACL NOTHING
    ACL DRYRUN nobody GET a
    ACL DRYRUN default NOTHING
    ACL DRYRUN default GET
    ACL DRYRUN default GET a
    COMMAND GETKEYS ACL WHOAMI`,
};

const rules = fc.array(
  fc.constantFrom(
    ...['+@all', '-@all', '+@read', '-@read', '+@write', '-@write', '+@fast', '-@slow', '+@list'],
    ...['-@dangerous', '+@admin', '+@connection', '+get', '-get', '+set', '-set', '+config|get'],
    ...['-config|get', '-config', '+config', '+select|0', '-select', '+client', '-client|list'],
    ...['~k*', '~a', '%R~b*', '%W~b*', '%RW~c', '~*', 'resetkeys', '&k*', '&a', '&*'],
    ...[
      'resetchannels',
      'allkeys',
      'reset',
      '(+get ~a)',
      '(+@all %R~a ~c &c)',
      '(-@all +@write ~b)',
    ],
    ...['clearselectors', '(+publish &b*)', '+sort', '+eval', '-@scripting', '+@pubsub'],
  ),
  { minLength: 1, maxLength: 8 },
);

const name = fc.constantFrom('a', 'b', 'c', 'k1', 'x', '""');
const numbered = (words: readonly string[]): fc.Arbitrary<string> =>
  fc
    .tuple(fc.constantFrom(...words), name, name)
    .map(([command, first, second]) => command.replaceAll('A', first).replaceAll('B', second));

const requests = fc.array(
  numbered([
    ...['get A', 'set A 1', 'set A 1 get', 'mget A B', 'mset A 1 B 2', 'del A B', 'exists A B'],
    ...['lmove A B left left', 'rename A B', 'copy A B', 'sort A', 'sort A store B', 'sort_ro A'],
    ...['bitfield A get u8 0', 'bitfield A set u8 0 1', 'strlen A', 'touch A', 'zunionstore A 1 B'],
    ...['xread streams A B 0 0', 'xreadgroup group g c streams A >', 'eval x 1 A', 'eval_ro x 1 A'],
    ...['fcall f 2 A B', 'georadius A 1 1 1 m store B', 'publish A x', 'subscribe A B'],
    ...['psubscribe k*', 'psubscribe A', 'ssubscribe A', 'spublish A x', 'unsubscribe A'],
    ...[
      'config get A',
      'config set A B',
      'config resetstat',
      'select 0',
      'select 1',
      'client list',
    ],
    ...['client id', 'ping', 'auth x', 'hello', 'keys A', 'scan 0', 'flushall', 'watch A', 'multi'],
    ...['object encoding A', 'memory usage A', 'pfcount A B', 'pfmerge A B', 'lmpop 2 A B left'],
    ...['acl whoami', 'acl list', 'dump A', 'restore A 0 x', 'getdel A', 'hset A f v', 'spop A'],
  ]),
  { minLength: 5, maxLength: 40 },
);

const random = fc
  .tuple(fc.array(rules, { minLength: 1, maxLength: 3 }), requests)
  .map(([changes, lines]) => [
    deleteUsers,
    ...changes.map((words) => `ACL SETUSER u ${words.join(' ')}`),
    ...lines.map((line) => `ACL DRYRUN u ${line}`),
  ]);

compareWithRedis('Users', { scenarios, random });

describeIfInstalled('redis-server', 'ACL LOG compared with redis-server', () => {
  const server = useServer();
  const redis = useRedis();

  const requests = [
    ...['ACL SETUSER u on nopass ~k* &* +@all -set -acl', 'AUTH u x', 'SET k 1', 'SET k 1'],
    ...['GET x', 'GET y', 'MULTI', 'GET x', 'DISCARD', "EVAL return(redis.pcall('get','x')) 0"],
    ...['PUBLISH k x', 'ACL WHOAMI', 'SORT k BY x*', 'auth nobody x', 'HELLO 2 AUTH u', 'GET x'],
    ...['RESET', 'AUTH nobody x'],
  ];

  async function logOf(port: number): Promise<readonly RawReply[]> {
    const client = await RawClient.connect(port);
    for (const request of requests) await client.command(...request.split(' '));
    const entries = await client.command('ACL', 'LOG');
    await client.close();
    expect(entries).to.be.an('array').with.length.above(5);
    return (entries as readonly RawReply[][]).map((entry) => {
      expect(entry.slice(10, 13).filter((_, at) => at !== 1)).to.deep.equal([
        'age-seconds',
        'client-info',
      ]);
      expect(String(entry[13])).to.match(/^id=\d+ addr=127.0.0.1:.* user=(u|default) /);
      return entry.slice(0, 10);
    });
  }

  it('records the same denials in the same order', async () => {
    expect(await logOf(server().port)).to.deep.equal(await logOf(redis().port));
  });
});
