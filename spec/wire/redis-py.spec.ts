/**
 * Compatibility tests with redis-py 4 (Debian's python3-redis). Each test is a Python script that
 * prints nothing on success.
 */
import { expect } from 'chai';
import { describeIfInstalled, run, useServer } from '../support/server-process.ts';

const scripts: { readonly [rule: string]: string } = {
  'connects, sets and gets': `
assert r.ping() is True
assert r.set('a', b'\\x00\\xff', ex=100) is True
assert r.get('a') == b'\\x00\\xff' and 0 < r.ttl('a') <= 100
assert r.set('a', 'x', nx=True) is None
assert r.mget('a', 'missing') == [b'\\x00\\xff', None]
assert r.delete('a', 'missing') == 1
assert r.info()['redis_version'].startswith('7.0.')
assert r.config_get('maxclients') == {'maxclients': '10000'}
assert r.client_list()[0]['name'] == ''
assert r.command()['get']['arity'] == 2`,

  'runs a pipeline without and with MULTI': `
for transaction in (False, True):
    r.flushall()
    with r.pipeline(transaction=transaction) as p:
        for n in range(100): p.incr('n')
        assert p.get('n').execute() == list(range(1, 101)) + [b'100']`,

  'retries a transaction whose watched key has changed': `
tries = []
def add(p):
    old = int(p.get('counter') or 0)
    tries.append(old)
    if len(tries) == 1: redis.Redis(port=port).set('counter', 10)
    p.multi()
    p.set('counter', old + 1)
assert r.transaction(add, 'counter') == [True]
assert tries == [0, 10] and r.get('counter') == b'11'`,

  'raises WatchError when a watched key has changed': `
with r.pipeline() as p:
    p.watch('k')
    r.set('k', 1)
    p.multi()
    p.set('k', 2)
    try:
        p.execute()
        assert False
    except redis.WatchError: pass`,

  'scans every key once': `
r.mset({'s:%d' % n: n for n in range(300)})
assert sorted(r.scan_iter('s:*', count=20)) == sorted(b's:%d' % n for n in range(300))`,

  'acquires an exclusive lock that only its holder can release': `
lock, other = r.lock('lock', timeout=1000), r.lock('lock', timeout=1000)
assert lock.acquire(blocking=False)
assert not other.acquire(blocking=False)
assert 0 < r.pttl('lock') <= 1000000
other.local.token = b'another'
try:
    other.release()
    assert False
except redis.exceptions.LockNotOwnedError: pass
lock.release()
assert other.acquire(blocking=False)`,

  'gets a clear error from RedisCluster when cluster mode is disabled': `
try:
    redis.RedisCluster(host='127.0.0.1', port=port)
    assert False
except redis.exceptions.RedisClusterException as e:
    assert 'Cluster mode is not enabled on this node' in str(e), e`,

  'sets a client name, authenticates and selects a database': `
r.config_set('requirepass', 'secret')
try:
    inside = redis.Redis(port=port, password='secret', db=3, client_name='py')
    assert inside.client_getname() == 'py'
    try:
        redis.Redis(port=port, password='wrong').ping()
        assert False
    except redis.RedisError as e: assert 'invalid username-password' in str(e), e
finally: inside.config_set('requirepass', '')`,
};

describeIfInstalled('python3-redis', 'redis-py', () => {
  const server = useServer();

  for (const [rule, script] of Object.entries(scripts)) {
    it(rule, async () => {
      const preamble = `import redis\nport = ${server().port}\nr = redis.Redis(port=port)\nr.flushall()`;
      const exit = await run('/usr/bin/python3', ['-W', 'ignore', '-'], `${preamble}${script}\n`);
      expect(exit).to.deep.equal({ code: 0, stdout: '', stderr: '' });
    });
  }
});
