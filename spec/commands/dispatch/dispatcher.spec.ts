import { expect } from 'chai';
import * as fc from 'fast-check';
import { AssertionFailure } from '../../../lib/base/assert.ts';
import { RedisError, StoreError } from '../../../lib/base/errors.ts';
import { Deferred, isPromise } from '../../../lib/base/maybe-promise.ts';
import type { Command, Handler } from '../../../lib/commands/core/command.ts';
import { commandTable } from '../../../lib/commands/dispatch/table.ts';
import type { PipelineOverlap } from '../../../lib/commands/metadata/command-metadata.ts';
import { errorPrefixes } from '../../../lib/commands/protocol/error-prefixes.ts';
import type { Reply } from '../../../lib/redis/resp/reply.ts';
import { FakeNode, toPlainReply } from '../../support/fake-node.ts';

/** Defines a test-only command. */
function command(name: string, handler: Handler, overrides: Partial<Command> = {}): Command {
  return {
    name,
    arity: -1,
    flags: [],
    group: 'server',
    since: '0.1.0',
    summary: 'For a spec',
    syntax: '',
    handler,
    ...overrides,
  };
}

function harnessWith(...rows: readonly Command[]): FakeNode {
  return new FakeNode({ rows: [...commandTable, ...rows] });
}

describe('dispatcher', () => {
  it('matches command names case-insensitively', () => {
    const harness = new FakeNode();
    const session = harness.connect();
    for (const name of ['ping', 'PING', 'PiNg']) {
      expect(harness.runSync(session, name)).to.equal('+PONG');
    }
    expect(session.lastCommand).to.equal('ping');
  });

  it('quotes the name and arguments of an unknown command, with a trailing space', () => {
    const harness = new FakeNode();
    const session = harness.connect();
    expect(harness.runSync(session, 'FOO')).to.equal(
      "-ERR unknown command 'FOO', with args beginning with: ",
    );
    expect(harness.runSync(session, 'foo a b')).to.equal(
      "-ERR unknown command 'foo', with args beginning with: 'a' 'b' ",
    );
    expect(session.lastCommand).to.equal('');
  });

  it('truncates the unknown-command error at the same lengths as Redis', () => {
    const harness = new FakeNode();
    const session = harness.connect();
    const long = 'x'.repeat(300);
    expect(harness.runSync(session, long, long, 'b')).to.equal(
      `-ERR unknown command '${'x'.repeat(128)}', with args beginning with: '${'x'.repeat(128)}' `,
    );
    expect(harness.runSync(session, 'f', 'y'.repeat(120), 'abcdefgh', 'z')).to.equal(
      `-ERR unknown command 'f', with args beginning with: '${'y'.repeat(120)}' 'abcde' `,
    );
  });

  it('prefetches the keys of a pipeline, but not of a single request', () => {
    const harness = new FakeNode();
    const requests = [['get', 'a'], ['ping'], ['echo', 'x'.repeat(65)], ['set', 'b', '1']];
    const pipeline = requests.map((words) => words.map((word) => Buffer.from(word)));
    harness.dispatcher.prefetch(pipeline.slice(0, 1));
    expect(harness.prefetched).to.deep.equal([]);
    harness.dispatcher.prefetch(pipeline);
    expect(harness.prefetched).to.deep.equal(['a', 'b']);
  });

  it('rejects arbitrary bytes as an unknown command', async () => {
    const harness = new FakeNode();
    const session = harness.connect();
    const known = new Set(commandTable.map(({ name }) => name));
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 80 }), (name) => {
        fc.pre(!known.has(Buffer.from(name).toString('latin1').toLowerCase()));
        const reply = toPlainReply(harness.start(session, '', Buffer.from(name)) as Reply);
        expect(reply).to.match(/^-ERR unknown command/);
      }),
    );
  });

  it('names the parent when a subcommand is unknown', () => {
    const harness = new FakeNode();
    expect(harness.runSync(harness.connect(), 'client Foo')).to.equal(
      "-ERR unknown subcommand 'Foo'. Try CLIENT HELP.",
    );
  });

  it('uses the full command name in arity errors', () => {
    const harness = new FakeNode();
    const session = harness.connect();
    expect(harness.runSync(session, 'GET')).to.equal(
      "-ERR wrong number of arguments for 'get' command",
    );
    expect(harness.runSync(session, 'ECHO a b')).to.match(/'echo' command$/);
    expect(harness.runSync(session, 'CONFIG GET')).to.match(/'config\|get' command$/);
    expect(harness.runSync(session, 'CONFIG')).to.match(/'config' command$/);
  });

  it('requires authentication for all commands except the handshake', () => {
    const harness = new FakeNode({ password: 'secret' });
    const session = harness.connect();
    expect(harness.runSync(session, 'GET k')).to.equal('-NOAUTH Authentication required.');
    expect(harness.runSync(session, 'MULTI')).to.equal('-NOAUTH Authentication required.');
    expect(harness.runSync(session, 'GET')).to.match(/wrong number/);
    expect(harness.runSync(session, 'AUTH secret')).to.equal('+OK');
    expect(harness.runSync(session, 'MULTI')).to.equal('+OK');
  });

  it('converts a RedisError to an error reply, whether thrown synchronously or asynchronously', async () => {
    const fails = new RedisError('TRYAGAIN later');
    const harness = harnessWith(
      command('throws', () => {
        throw fails;
      }),
      command('fails', () => {
        const outcome = new Deferred<Reply>();
        setImmediate(() => outcome.reject(fails));
        return outcome;
      }),
      command('rejects', () => Promise.reject(fails)),
    );
    const session = harness.connect();
    expect(harness.runSync(session, 'throws')).to.equal('-TRYAGAIN later');
    expect(await harness.run(session, 'fails')).to.equal('-TRYAGAIN later');
    expect(await harness.run(session, 'rejects')).to.equal('-TRYAGAIN later');
  });

  it('avoids per-request error prefixes that client libraries retry or treat as a missing key', () => {
    const nodeWidePrefixes = new Set(['CLUSTERDOWN', 'LOADING', 'READONLY']);
    const retriedByGoRedis = /^(TRYAGAIN|READONLY|MASTERDOWN|NOREPLICAS)/;
    const phpredisHides = /^(ERR|NOSCRIPT|NOQUORUM|NOGOODSLAVE|WRONGTYPE|BUSYGROUP|NOGROUP)/;
    for (const { code } of errorPrefixes.filter((row) => !nodeWidePrefixes.has(row.code))) {
      expect(code).to.not.match(retriedByGoRedis).and.not.match(phpredisHides);
    }
  });

  const storeErrors = [
    ['fenced', /^-MISCONF Errors writing to the data directory: .*; reads are still served$/],
    ['full', /^-MISCONF .*no space left on device.*Writes are refused until/],
    ['unknown', /^-UNCERTAIN acknowledged by 0 of 1, the disk failed during the write$/],
    ['corrupt', /^-UNAVAILABLE need 1 replica, 0 usable: the record is corrupt on this node$/],
    ['closed', /^-ERR server is shutting down$/],
    ['io', /^-ERR failed to read from storage/],
  ] as const;
  for (const [code, text] of storeErrors) {
    it(`translates the storage error '${code}' to a client error`, () => {
      const harness = harnessWith(
        command('breaks', () => {
          throw new StoreError(code);
        }),
      );
      expect(harness.runSync(harness.connect(), 'breaks')).to.match(text);
    });
  }

  it('propagates an assertion failure so that the node stops', async () => {
    const bug = new AssertionFailure('never');
    const harness = harnessWith(
      command('faulty', () => {
        throw bug;
      }),
      command('later', () => Promise.reject(bug)),
    );
    const session = harness.connect();
    expect(() => harness.start(session, 'faulty')).to.throw(bug.message);
    const outcome = await Promise.resolve(harness.start(session, 'later')).catch((error) => error);
    expect(outcome).to.equal(bug);
  });

  it('reports which pipelined commands may start before earlier ones have replied', () => {
    const harness = new FakeNode();
    const session = harness.connect();
    const overlaps = (line: string): PipelineOverlap =>
      harness.dispatcher.overlaps(
        session,
        line.split(' ').map((word) => Buffer.from(word)),
      );
    expect(overlaps('GET k')).to.equal(true);
    expect(overlaps('SET k v')).to.equal(true);
    expect(overlaps('EXEC')).to.equal('after-execution');
    for (const line of ['SELECT 1', 'CLIENT ID', 'CLIENT', 'NO SUCH']) {
      expect(overlaps(line), line).to.equal(false);
    }
  });
});

describe('CLIENT REPLY', () => {
  it('OFF suppresses all replies until ON, which replies OK', async () => {
    const harness = new FakeNode();
    const session = harness.connect();
    harness.coordinator.asyncReplies = true;
    expect(harness.runSync(session, 'client reply off')).to.equal(undefined);
    for (const line of ['PING', 'GET', 'NO SUCH', 'SET k v', 'CLIENT REPLY x']) {
      expect(await harness.run(session, line), line).to.equal(undefined);
    }
    expect(harness.runSync(session, 'client reply on')).to.equal('+OK');
    expect(await harness.run(session, 'GET k')).to.equal('v');
  });

  it('SKIP suppresses only the next reply, and can be chained', () => {
    const harness = new FakeNode();
    const session = harness.connect();
    expect(harness.runSync(session, 'client reply skip')).to.equal(undefined);
    expect(harness.runSync(session, 'PING')).to.equal(undefined);
    expect(harness.runSync(session, 'PING')).to.equal('+PONG');
    harness.runSync(session, 'client reply skip');
    expect(harness.runSync(session, 'client reply skip')).to.equal(undefined);
    expect(harness.runSync(session, 'PING')).to.equal(undefined);
    expect(harness.runSync(session, 'PING')).to.equal('+PONG');
  });

  it('ON replies even directly after SKIP', () => {
    const harness = new FakeNode();
    const session = harness.connect();
    harness.runSync(session, 'client reply skip');
    expect(harness.runSync(session, 'client reply on')).to.equal('+OK');
    expect(harness.runSync(session, 'PING')).to.equal('+PONG');
  });

  it('rejects an unknown reply mode', () => {
    const harness = new FakeNode();
    expect(harness.runSync(harness.connect(), 'client reply maybe')).to.equal('-ERR syntax error');
  });
});

describe('CLIENT PAUSE', () => {
  it('delays all commands until the pause ends, then runs them in order', async () => {
    const harness = new FakeNode();
    const [pausing, other] = [harness.connect(), harness.connect()];
    expect(harness.runSync(pausing, 'client pause 100')).to.equal('+OK');
    const replies = ['SET k 1', 'INCR k', 'GET k'].map((line) => harness.run(other, line));
    expect(isPromise(harness.start(pausing, 'client unpause'))).to.equal(true);
    await harness.time.advance(100);
    expect(await Promise.all(replies)).to.deep.equal(['+OK', 2, '2']);
    expect(harness.runSync(other, 'PING')).to.equal('+PONG');
  });

  it('sends the reply of a paused command that turns replies back on', async () => {
    for (const [line, expected] of [
      ['client reply on', '+OK'],
      ['reset', '+RESET'],
    ] as const) {
      const harness = new FakeNode();
      const quiet = harness.connect();
      void harness.start(quiet, 'client reply off');
      harness.runSync(harness.connect(), 'client pause 100');
      const reply = harness.run(quiet, line);
      await harness.time.advance(100);
      expect(await reply).to.equal(expected);
    }
  });

  it('WRITE delays writes and any later commands of the same client', async () => {
    const harness = new FakeNode();
    const [one, two] = [harness.connect(), harness.connect()];
    harness.runSync(one, 'client pause 100 write');
    const write = harness.run(one, 'SET k v');
    const behind = harness.run(one, 'GET k');
    expect(await harness.run(two, 'GET k')).to.equal(null);
    expect(harness.runSync(two, 'client unpause')).to.equal('+OK');
    expect(await write).to.equal('+OK');
    expect(await behind).to.equal('v');
  });

  it('disables concurrent pipelining during a pause, so that earlier replies count as delivered', () => {
    const harness = new FakeNode();
    const session = harness.connect();
    const overlaps = () =>
      harness.dispatcher.overlaps(
        session,
        ['SET', 'k', 'v'].map((word) => Buffer.from(word)),
      );
    harness.runSync(session, 'client pause 100 write');
    expect(overlaps()).to.equal(false);
    harness.runSync(session, 'client unpause');
    expect(overlaps()).to.equal(true);
  });

  it('WRITE delays PUBLISH, SPUBLISH and PFCOUNT, which Redis may replicate', async () => {
    for (const line of ['PUBLISH news 1', 'SPUBLISH news 1', 'PFCOUNT visitors']) {
      const harness = new FakeNode();
      const [one, two] = [harness.connect(), harness.connect()];
      harness.runSync(two, 'client pause 100 write');
      const held = harness.run(one, line);
      expect(await harness.run(two, 'INFO clients'), line).to.include('blocked_clients:1');
      harness.runSync(two, 'client unpause');
      expect(await held, line).to.equal(0);
    }
  });

  it('drops a paused request when its client disconnects', async () => {
    const harness = new FakeNode();
    const [one, two] = [harness.connect(), harness.connect()];
    harness.runSync(two, 'client pause 100 write');
    const write = harness.run(one, 'SET k v');
    one.disconnect();
    harness.runSync(two, 'client unpause');
    await write;
    expect(await harness.run(two, 'GET k')).to.equal(null);
  });

  it('drops a request instead of pausing it when the client has half-closed its connection', async () => {
    const harness = new FakeNode();
    const [one, two] = [harness.connect(), harness.connect()];
    harness.runSync(two, 'client pause 100 write');
    one.mayBlock = false;
    const write = harness.start(one, 'SET k v');
    harness.runSync(two, 'client unpause');
    await write;
    expect([one.closing, await harness.run(two, 'GET k')]).to.deep.equal([true, null]);
  });

  it('WRITE delays an EXEC that contains a write', async () => {
    const harness = new FakeNode();
    const [one, two] = [harness.connect(), harness.connect()];
    harness.runSync(one, 'multi');
    harness.runSync(one, 'set k v');
    harness.runSync(two, 'client pause 1000 write');
    const exec = harness.start(one, 'exec');
    expect(isPromise(exec)).to.equal(true);
    harness.runSync(two, 'client unpause');
    expect(toPlainReply(await exec)).to.deep.equal(['+OK']);
  });

  it('WRITE delays scripts that may write, and INFO counts their clients as blocked', async () => {
    const harness = new FakeNode();
    const [one, two] = [harness.connect(), harness.connect()];
    const blocked = async (): Promise<string | undefined> =>
      /blocked_clients:(\d+)/.exec(String(await harness.run(two, 'info clients')))?.[1];
    harness.runSync(two, 'client pause 1000 write');
    expect(await harness.run(two, 'eval_ro x 0')).to.be.a('string');
    const script = harness.start(one, 'eval x 0');
    expect(isPromise(script)).to.equal(true);
    expect(await blocked()).to.equal('1');
    harness.runSync(two, 'client unpause');
    await script;
    expect(await blocked()).to.equal('0');
  });

  it('copies the arguments of a paused request', async () => {
    const harness = new FakeNode();
    const session = harness.connect();
    harness.runSync(session, 'client pause 10');
    const value = Buffer.from('kept');
    const reply = harness.start(session, 'echo', value);
    value.fill('x');
    await harness.time.advance(10);
    expect(toPlainReply(await reply)).to.equal('kept');
  });

  it('uses the later deadline and the stricter mode when pauses overlap', async () => {
    const harness = new FakeNode();
    const session = harness.connect();
    harness.runSync(session, 'client pause 100 write');
    harness.runSync(session, 'client pause 10 all');
    const reply = harness.start(session, 'PING');
    await harness.time.advance(99);
    expect(isPromise(reply) && (reply as Deferred<Reply>).pending).to.equal(true);
    await harness.time.advance(1);
    expect(toPlainReply(await reply)).to.equal('+PONG');
    expect(harness.time.pendingTimers).to.equal(0);
  });

  const errorCases = [
    ['client pause x', '-ERR timeout is not an integer or out of range'],
    ['client pause -1', '-ERR timeout is negative'],
    ['client pause x foo', '-ERR CLIENT PAUSE mode must be WRITE or ALL'],
    [
      'client pause 1 all more',
      "-ERR unknown subcommand or wrong number of arguments for 'pause'. Try CLIENT HELP.",
    ],
  ] as const;
  for (const [line, text] of errorCases) {
    it(`rejects '${line}'`, () => {
      const harness = new FakeNode();
      expect(harness.runSync(harness.connect(), line)).to.equal(text);
    });
  }
});

describe('command statistics', () => {
  it('counts calls, rejections and failures per command, and errors by prefix', async () => {
    const harness = new FakeNode();
    const session = harness.connect();
    for (const line of ['SET k v', 'GET k', 'GET missing', 'GET', 'INCR k', 'NO SUCH']) {
      await harness.run(session, line);
    }
    const text = String(await harness.run(session, 'info commandstats errorstats stats'));
    expect(text).to.match(/cmdstat_get:calls=2,.*,rejected_calls=1,failed_calls=0\r\n/);
    expect(text).to.match(/cmdstat_incr:calls=1,.*,rejected_calls=0,failed_calls=1\r\n/);
    expect(text).to.contain('errorstat_ERR:count=3\r\n');
    expect(text).to.contain('total_error_replies:3\r\n');
    expect(text).to.contain('keyspace_hits:1\r\nkeyspace_misses:1\r\n');
    expect(text).to.contain('total_commands_processed:5\r\n');
  });

  it('reports p50, p99 and p99.9 latency per command', async () => {
    const harness = new FakeNode();
    const session = harness.connect();
    harness.runSync(session, 'PING');
    const text = String(await harness.run(session, 'info latencystats'));
    expect(text).to.match(
      /^# Latencystats\r\nlatency_percentiles_usec_ping:p50=1.000,p99=1.000,p99.9=1.000\r\n$/,
    );
  });

  it('computes instantaneous_ops_per_sec over a sliding window', async () => {
    const harness = new FakeNode();
    const session = harness.connect();
    for (let at = 0; at < 160; at += 1) harness.runSync(session, 'PING');
    expect(await harness.run(session, 'info stats')).to.match(/instantaneous_ops_per_sec:101\r/);
    await harness.time.advance(5000);
    expect(await harness.run(session, 'info stats')).to.match(/instantaneous_ops_per_sec:1\r/);
  });

  it('clears all counters on CONFIG RESETSTAT', async () => {
    const harness = new FakeNode();
    const session = harness.connect();
    harness.runSync(session, 'GET');
    expect(harness.runSync(session, 'config resetstat')).to.equal('+OK');
    const text = String(await harness.run(session, 'info commandstats errorstats stats'));
    expect(text).to.match(/# Commandstats\r\ncmdstat_config\|resetstat:calls=1,[^\r]*\r\n\r\n/);
    expect(text).not.to.contain('errorstat_');
    expect(text).to.contain('total_connections_received:0\r\n');
    expect(harness.resets).to.equal(1);
  });
});
