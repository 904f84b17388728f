import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import type { Command } from '../../../lib/commands/core/command.ts';
import { commandTable } from '../../../lib/commands/dispatch/table.ts';
import { maxWatchedKeys } from '../../../lib/commands/transactions/transactions.ts';
import type { Reply } from '../../../lib/redis/resp/reply.ts';
import { FakeNode } from '../../support/fake-node.ts';

describe('MULTI', () => {
  it('queues commands and returns their replies in order on EXEC', async () => {
    const frame = new FakeNode();
    const session = frame.connect();
    expect(frame.runSync(session, 'multi')).to.equal('+OK');
    for (const line of ['SET k 1', 'INCR k', 'GET k', 'ECHO x']) {
      expect(frame.runSync(session, line)).to.equal('+QUEUED');
    }
    expect(await frame.run(session, 'exec')).to.deep.equal(['+OK', 2, '2', 'x']);
    expect(await frame.run(session, 'GET k')).to.equal('2');
  });

  it('copies the arguments of queued commands', async () => {
    const frame = new FakeNode();
    const session = frame.connect();
    frame.runSync(session, 'multi');
    const value = Buffer.from('kept');
    void frame.start(session, 'echo', value);
    value.fill('x');
    expect(await frame.run(session, 'exec')).to.deep.equal(['kept']);
  });

  it('discovers the undeclared keys of all queued scripts in a single speculative run', async () => {
    const frame = new FakeNode();
    const session = frame.connect();
    const script = "redis.call('SET', 'job:' .. ARGV[1], 1) return redis.call('PUBLISH', 'new', 1)";
    frame.runSync(session, 'multi');
    for (let job = 0; job < 10; job += 1) {
      frame.units.uncachedKeys.add(`job:${job}`);
      frame.runSync(session, 'eval', script, '0', `${job}`);
    }
    expect(await frame.run(session, 'exec')).to.deep.equal(new Array(10).fill(0));
    expect(frame.units.runs).to.equal(2);
  });

  it('returns an empty array for an empty transaction', async () => {
    const frame = new FakeNode();
    const session = frame.connect();
    frame.runSync(session, 'multi');
    expect(await frame.run(session, 'exec')).to.deep.equal([]);
  });

  it('rejects a nested MULTI or WATCH without aborting the transaction', async () => {
    const frame = new FakeNode();
    const session = frame.connect();
    frame.runSync(session, 'multi');
    expect(frame.runSync(session, 'multi')).to.equal('-ERR MULTI calls can not be nested');
    expect(frame.runSync(session, 'watch k')).to.equal('-ERR WATCH inside MULTI is not allowed');
    expect(await frame.run(session, 'exec')).to.deep.equal([]);
  });

  for (const line of ['GET', 'NO SUCH', 'CLIENT FOO', 'SHUTDOWN']) {
    it(`aborts EXEC after '${line}' was rejected while queueing`, async () => {
      const frame = new FakeNode();
      const session = frame.connect();
      frame.runSync(session, 'multi');
      frame.runSync(session, 'SET k v');
      expect(frame.runSync(session, line)).to.match(/^-ERR/);
      expect(frame.runSync(session, 'exec')).to.equal(
        '-EXECABORT Transaction discarded because of previous errors.',
      );
      expect(await frame.run(session, 'GET k')).to.equal(null);
    });
  }

  it('rejects SHUTDOWN inside a transaction', () => {
    const frame = new FakeNode();
    const session = frame.connect();
    frame.runSync(session, 'multi');
    expect(frame.runSync(session, 'shutdown')).to.equal(
      '-ERR Command not allowed inside a transaction',
    );
    expect(frame.shutdowns).to.equal(0);
  });

  it('reports a runtime error at its position in the EXEC reply and runs the remaining commands', async () => {
    const frame = new FakeNode();
    const session = frame.connect();
    frame.runSync(session, 'multi');
    for (const line of ['SET k x', 'INCR k', 'GET k']) frame.runSync(session, line);
    expect(await frame.run(session, 'exec')).to.deep.equal([
      '+OK',
      '-ERR value is not an integer or out of range',
      'x',
    ]);
  });

  it('discards the queued commands on DISCARD and RESET', async () => {
    const frame = new FakeNode();
    const session = frame.connect();
    for (const end of ['discard', 'reset']) {
      frame.runSync(session, 'multi');
      frame.runSync(session, 'SET k v');
      expect(frame.runSync(session, end)).to.match(/^\+/);
      expect(frame.runSync(session, 'exec')).to.equal('-ERR EXEC without MULTI');
    }
    expect(frame.runSync(session, 'discard')).to.equal('-ERR DISCARD without MULTI');
    expect(await frame.run(session, 'GET k')).to.equal(null);
  });

  it('applies a queued SELECT to the commands after it', async () => {
    const frame = new FakeNode();
    const session = frame.connect();
    frame.runSync(session, 'multi');
    for (const line of ['SELECT 3', 'SET k v']) frame.runSync(session, line);
    await frame.run(session, 'exec');
    expect(session.db).to.equal(3);
    expect(await frame.run(session, 'GET k')).to.equal('v');
  });

  it('disconnects a client whose MULTI queue exceeds client-query-buffer-limit', () => {
    const frame = new FakeNode();
    frame.settings.set([['client-query-buffer-limit', '1mb']]);
    const session = frame.connect();
    frame.runSync(session, 'multi');
    expect(frame.runSync(session, 'ECHO', 'x'.repeat(1024 ** 2 - 1024))).to.equal('+QUEUED');
    expect(frame.runSync(session, 'ECHO', 'x'.repeat(1024))).to.equal(undefined);
    expect(frame.clients[0]?.killed).to.equal('now');
    expect(frame.traffic.queryLimitDisconnections).to.equal(1);
  });
});

describe('atomic EXEC', () => {
  it('lets each command see the uncommitted writes of earlier commands', async () => {
    const frame = new FakeNode();
    const session = frame.connect();
    await frame.run(session, 'SET old 5');
    frame.runSync(session, 'multi');
    const lines = ['INCR old', 'SET new 1', 'DBSIZE', 'RENAME old older', 'MGET old older new'];
    for (const line of [...lines, 'KEYS old*']) frame.runSync(session, line);
    expect(await frame.run(session, 'exec')).to.deep.equal([
      6,
      '+OK',
      2,
      '+OK',
      [null, '6', '1'],
      ['older'],
    ]);
  });

  it('restarts when a key must be loaded, and counts each command only once in the statistics', async () => {
    const frame = new FakeNode();
    const session = frame.connect();
    await frame.run(session, 'SET cold 1');
    frame.units.uncachedKeys.add('cold');
    frame.runSync(session, 'multi');
    for (const line of ['INCR a', 'INCR cold', 'INCR a']) frame.runSync(session, line);
    expect(await frame.run(session, 'exec')).to.deep.equal([1, 2, 2]);
    expect(await frame.run(session, 'INFO commandstats')).to.match(/cmdstat_incr:calls=3,/);
  });

  it('leaves no writes from a command that fails', async () => {
    const frame = new FakeNode();
    const session = frame.connect();
    frame.runSync(session, 'multi');
    for (const line of ['MSET a 1 b', 'SET c x', 'INCR c']) frame.runSync(session, line);
    expect(await frame.run(session, 'exec')).to.deep.equal([
      "-ERR wrong number of arguments for 'mset' command",
      '+OK',
      '-ERR value is not an integer or out of range',
    ]);
    expect(await frame.run(session, 'MGET a b c')).to.deep.equal([null, null, 'x']);
  });

  it('replies UNCERTAIN for the whole transaction when its commit is uncertain', async () => {
    const frame = new FakeNode();
    const session = frame.connect();
    frame.coordinator.keyErrors.set('b', new RedisError('UNCERTAIN acknowledged by 1 of 2'));
    frame.runSync(session, 'multi');
    for (const line of ['SET a 1', 'SET b 1']) frame.runSync(session, line);
    expect(await frame.run(session, 'exec')).to.equal('-UNCERTAIN acknowledged by 1 of 2');
  });
});

/** Simulates a ring in which no node can update all keys atomically. */
function shardedRing(options: ConstructorParameters<typeof FakeNode>[0] = {}): FakeNode {
  const frame = new FakeNode(options);
  frame.units.isCrossShard = true;
  return frame;
}

describe('EXEC when no node owns all keys', () => {
  const started: string[] = [];
  const slow = (name: string, overlaps: boolean): Command => ({
    name,
    arity: 1,
    flags: [],
    group: 'server',
    since: '0.1.0',
    summary: 'For a spec',
    syntax: '',
    overlaps,
    handler: () => {
      started.push(name);
      const reply = new Deferred<Reply>();
      setImmediate(() => {
        started.push(`${name} ends`);
        reply.resolve(name);
      });
      return reply;
    },
  });
  const rows = [...commandTable, slow('point', true), slow('alone', false)];

  it('starts overlappable commands concurrently and runs all others exclusively', async () => {
    const frame = shardedRing({ rows });
    const session = frame.connect();
    frame.runSync(session, 'multi');
    for (const line of ['point', 'point', 'alone', 'point']) frame.runSync(session, line);
    started.length = 0;
    expect(await frame.run(session, 'exec')).to.deep.equal(['point', 'point', 'alone', 'point']);
    expect(started.join(', ')).to.equal(
      'point, point, point ends, point ends, alone, alone ends, point, point ends',
    );
  });

  it('serves other clients during a long EXEC and keeps its replies in order', async () => {
    const frame = shardedRing();
    const [session, other] = [frame.connect(), frame.connect()];
    frame.runSync(session, 'multi');
    for (let at = 0; at < 2500; at += 1) frame.runSync(session, 'INCR k');
    const order: unknown[] = [];
    const reply = frame.run(session, 'exec').then((replies) => {
      order.push('exec');
      return replies;
    });
    setImmediate(() => order.push(frame.runSync(other, 'PING')));
    expect(await reply).to.deep.equal(Array.from({ length: 2500 }, (_, index) => index + 1));
    expect(order).to.deep.equal(['+PONG', 'exec']);
  });

  it('replies UNCERTAIN for the whole batch when one write is uncertain', async () => {
    const frame = shardedRing();
    const session = frame.connect();
    frame.coordinator.keyErrors.set('b', new RedisError('UNCERTAIN acknowledged by 1 of 2'));
    frame.runSync(session, 'multi');
    for (const line of ['SET a 1', 'SET b 1']) frame.runSync(session, line);
    expect(await frame.run(session, 'exec')).to.equal('-UNCERTAIN acknowledged by 1 of 2');
  });

  it('reports a write that was definitely rejected at its position in the EXEC reply', async () => {
    const frame = shardedRing();
    const session = frame.connect();
    frame.coordinator.keyErrors.set(
      'b',
      new RedisError('CLUSTERDOWN need 2 replicas, 1 reachable'),
    );
    frame.runSync(session, 'multi');
    for (const line of ['SET a 1', 'SET b 1']) frame.runSync(session, line);
    expect(await frame.run(session, 'exec')).to.deep.equal([
      '+OK',
      '-UNAVAILABLE need 2 replicas, 1 reachable',
    ]);
  });
});

describe('WATCH', () => {
  async function execAfter(...between: readonly string[]): Promise<unknown> {
    const frame = new FakeNode();
    const [session, other] = [frame.connect(), frame.connect()];
    await frame.run(other, 'SET old 1');
    await frame.run(other, 'SET brief 1 PX 50');
    expect(await frame.run(session, 'watch old new brief')).to.equal('+OK');
    for (const line of between) {
      if (line === 'wait') await frame.time.advance(50);
      else await frame.run(other, line);
    }
    frame.runSync(session, 'multi');
    frame.runSync(session, 'SET mine 1');
    return await frame.run(session, 'exec');
  }

  it('lets EXEC run when no watched key has changed', async () => {
    expect(await execAfter()).to.deep.equal(['+OK']);
    expect(await execAfter('SET another 1', 'GET old', 'DEL new')).to.deep.equal(['+OK']);
  });

  const changes = ['SET old 2', 'SET old 1', 'DEL old', 'SET new 1', 'EXPIRE old 100', 'wait'];
  for (const change of changes) {
    it(`aborts EXEC with a null array after '${change}'`, async () => {
      expect(await execAfter(change)).to.equal('*nil');
    });
  }

  it('aborts EXEC when a watched key was created and deleted again', async () => {
    expect(await execAfter('SET new 1', 'DEL new')).to.equal('*nil');
  });

  it('does not abort EXEC when a returning owner adds only older writes to the version vector', async () => {
    const frame = new FakeNode({ n: 3 });
    const session = frame.connect();
    for (const line of ['SET k 1', 'SET gone 1', 'DEL gone']) await frame.run(session, line);
    await frame.run(session, 'watch k gone');
    for (const key of [Buffer.from('k'), Buffer.from('gone')]) {
      const { record } = frame.coordinator.open(0, key);
      const vv = [{ actor: 0, timestamp: 1 }, ...record.vv];
      frame.coordinator.storeAll([{ db: 0, key, record: { ...record, vv } }]);
    }
    frame.runSync(session, 'multi');
    frame.runSync(session, 'GET k');
    expect(await frame.run(session, 'exec')).to.deep.equal(['1']);
  });

  it('aborts EXEC when a missing key was written by a node whose clock is behind', async () => {
    const frame = new FakeNode({ n: 3 });
    const session = frame.connect();
    for (const line of ['SET k 1', 'DEL k', 'watch k']) await frame.run(session, line);
    const key = Buffer.from('k');
    const { record } = frame.coordinator.open(0, key);
    const vv = [{ actor: 0, timestamp: (record.vv[0]?.timestamp ?? 0) - 1 }, ...record.vv];
    frame.coordinator.storeAll([{ db: 0, key, record: { ...record, vv } }]);
    frame.runSync(session, 'multi');
    expect(await frame.run(session, 'exec')).to.equal('*nil');
  });

  it('watches the key in the database that was selected at the time of WATCH', async () => {
    const frame = new FakeNode();
    const [session, other] = [frame.connect(), frame.connect()];
    await frame.run(session, 'watch k');
    frame.runSync(session, 'select 1');
    frame.runSync(other, 'select 1');
    await frame.run(other, 'SET k v');
    frame.runSync(session, 'multi');
    expect(await frame.run(session, 'exec')).to.deep.equal([]);
    frame.runSync(session, 'select 0');
    frame.runSync(other, 'select 0');
    await frame.run(session, 'watch k');
    await frame.run(other, 'SET k v');
    frame.runSync(session, 'select 1');
    frame.runSync(session, 'multi');
    expect(await frame.run(session, 'exec')).to.equal('*nil');
  });

  it('keeps the original version when a key is watched twice', async () => {
    const frame = new FakeNode();
    const [session, other] = [frame.connect(), frame.connect()];
    await frame.run(session, 'watch k');
    await frame.run(other, 'SET k v');
    await frame.run(session, 'watch k');
    frame.runSync(session, 'multi');
    expect(await frame.run(session, 'exec')).to.equal('*nil');
  });

  for (const end of ['unwatch', 'exec', 'discard']) {
    it(`unwatches all keys on ${end.toUpperCase()}`, async () => {
      const frame = new FakeNode();
      const [session, other] = [frame.connect(), frame.connect()];
      await frame.run(session, 'watch k');
      if (end !== 'unwatch') frame.runSync(session, 'multi');
      await frame.run(session, end);
      await frame.run(other, 'SET k v');
      frame.runSync(session, 'multi');
      expect(await frame.run(session, 'exec')).to.deep.equal([]);
    });
  }

  it('limits the number of watched keys per connection', async () => {
    const frame = new FakeNode();
    const session = frame.connect();
    const keys = Array.from({ length: maxWatchedKeys }, (_, index) => `k${index}`);
    expect(await frame.run(session, 'watch', ...keys)).to.equal('+OK');
    expect(await frame.run(session, 'watch k1')).to.equal('+OK');
    expect(await frame.run(session, 'watch one-more')).to.match(/^-ERR a connection may watch/);
  });
});
