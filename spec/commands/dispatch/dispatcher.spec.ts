import { expect } from 'chai';
import fc from 'fast-check';
import { AssertionFailure } from '../../../lib/base/assert.ts';
import { RedisError, StoreError } from '../../../lib/base/errors.ts';
import { Deferred, isPromise } from '../../../lib/base/later.ts';
import type { Command, Handler } from '../../../lib/commands/core/command.ts';
import { commandTable } from '../../../lib/commands/dispatch/table.ts';
import type { PipelineOverlap } from '../../../lib/commands/metadata/command-metadata.ts';
import { errorPrefixes } from '../../../lib/commands/protocol/error-prefixes.ts';
import type { Reply } from '../../../lib/redis/resp/reply.ts';
import { Frame, plain } from '../../support/fake-ports.ts';

/** Defines a test-only command. */
function command(name: string, handler: Handler, more: Partial<Command> = {}): Command {
  return {
    name,
    arity: -1,
    flags: [],
    group: 'server',
    since: '0.1.0',
    summary: 'For a spec',
    syntax: '',
    handler,
    ...more,
  };
}

function frameWith(...rows: readonly Command[]): Frame {
  return new Frame({ rows: [...commandTable, ...rows] });
}

describe('dispatcher', () => {
  it('matches command names case-insensitively', () => {
    const frame = new Frame();
    const session = frame.connect();
    for (const name of ['ping', 'PING', 'PiNg']) {
      expect(frame.now(session, name)).to.equal('+PONG');
    }
    expect(session.lastCommand).to.equal('ping');
  });

  it('quotes the name and arguments of an unknown command, with a trailing space', () => {
    const frame = new Frame();
    const session = frame.connect();
    expect(frame.now(session, 'FOO')).to.equal(
      "-ERR unknown command 'FOO', with args beginning with: ",
    );
    expect(frame.now(session, 'foo a b')).to.equal(
      "-ERR unknown command 'foo', with args beginning with: 'a' 'b' ",
    );
    expect(session.lastCommand).to.equal('');
  });

  it('truncates the unknown-command error at the same lengths as Redis', () => {
    const frame = new Frame();
    const session = frame.connect();
    const long = 'x'.repeat(300);
    expect(frame.now(session, long, long, 'b')).to.equal(
      `-ERR unknown command '${'x'.repeat(128)}', with args beginning with: '${'x'.repeat(128)}' `,
    );
    expect(frame.now(session, 'f', 'y'.repeat(120), 'abcdefgh', 'z')).to.equal(
      `-ERR unknown command 'f', with args beginning with: '${'y'.repeat(120)}' 'abcde' `,
    );
  });

  it('prefetches the keys of a pipeline, but not of a single request', () => {
    const frame = new Frame();
    const requests = [['get', 'a'], ['ping'], ['echo', 'x'.repeat(65)], ['set', 'b', '1']];
    const pipeline = requests.map((words) => words.map((word) => Buffer.from(word)));
    frame.dispatcher.prefetch(pipeline.slice(0, 1));
    expect(frame.prefetched).to.deep.equal([]);
    frame.dispatcher.prefetch(pipeline);
    expect(frame.prefetched).to.deep.equal(['a', 'b']);
  });

  it('rejects arbitrary bytes as an unknown command', () => {
    const frame = new Frame();
    const session = frame.connect();
    const known = new Set(commandTable.map(({ name }) => name));
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 80 }), (name) => {
        fc.pre(!known.has(Buffer.from(name).toString('latin1').toLowerCase()));
        const reply = plain(frame.start(session, '', Buffer.from(name)) as Reply);
        expect(reply).to.match(/^-ERR unknown command/);
      }),
    );
  });

  it('names the parent when a subcommand is unknown', () => {
    const frame = new Frame();
    expect(frame.now(frame.connect(), 'client Foo')).to.equal(
      "-ERR unknown subcommand 'Foo'. Try CLIENT HELP.",
    );
  });

  it('uses the full command name in arity errors', () => {
    const frame = new Frame();
    const session = frame.connect();
    expect(frame.now(session, 'GET')).to.equal("-ERR wrong number of arguments for 'get' command");
    expect(frame.now(session, 'ECHO a b')).to.match(/'echo' command$/);
    expect(frame.now(session, 'CONFIG GET')).to.match(/'config\|get' command$/);
    expect(frame.now(session, 'CONFIG')).to.match(/'config' command$/);
  });

  it('requires authentication for all commands except the handshake', () => {
    const frame = new Frame({ password: 'secret' });
    const session = frame.connect();
    expect(frame.now(session, 'GET k')).to.equal('-NOAUTH Authentication required.');
    expect(frame.now(session, 'MULTI')).to.equal('-NOAUTH Authentication required.');
    expect(frame.now(session, 'GET')).to.match(/wrong number/);
    expect(frame.now(session, 'AUTH secret')).to.equal('+OK');
    expect(frame.now(session, 'MULTI')).to.equal('+OK');
  });

  it('converts a RedisError to an error reply, whether thrown synchronously or asynchronously', async () => {
    const fails = new RedisError('TRYAGAIN later');
    const frame = frameWith(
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
    const session = frame.connect();
    expect(frame.now(session, 'throws')).to.equal('-TRYAGAIN later');
    expect(await frame.run(session, 'fails')).to.equal('-TRYAGAIN later');
    expect(await frame.run(session, 'rejects')).to.equal('-TRYAGAIN later');
  });

  it('avoids per-request error prefixes that client libraries retry or treat as a missing key', () => {
    const ofAllRequests = new Set(['CLUSTERDOWN', 'LOADING']);
    const goRedisRepeats = /^(TRYAGAIN|READONLY|MASTERDOWN|NOREPLICAS)/;
    const phpredisHides = /^(ERR|NOSCRIPT|NOQUORUM|NOGOODSLAVE|WRONGTYPE|BUSYGROUP|NOGROUP)/;
    for (const { code } of errorPrefixes.filter((row) => !ofAllRequests.has(row.code))) {
      expect(code).to.not.match(goRedisRepeats).and.not.match(phpredisHides);
    }
  });

  const storeErrors = [
    ['fenced', /^-MISCONF Errors writing to the data directory: .*; reads go on$/],
    ['full', /^-MISCONF .*no space left on device.*Writes are refused until/],
    ['unknown', /^-UNCERTAIN acknowledged by 0 of 1, the disk failed during the write$/],
    ['corrupt', /^-UNAVAILABLE need 1 replica, 0 usable: the record is corrupt on this node$/],
    ['closed', /^-ERR server is shutting down$/],
    ['io', /^-ERR failed to read from storage/],
  ] as const;
  for (const [code, text] of storeErrors) {
    it(`translates the storage error '${code}' to a client error`, () => {
      const frame = frameWith(
        command('breaks', () => {
          throw new StoreError(code);
        }),
      );
      expect(frame.now(frame.connect(), 'breaks')).to.match(text);
    });
  }

  it('propagates an assertion failure so that the node stops', async () => {
    const fault = new AssertionFailure('never');
    const frame = frameWith(
      command('faulty', () => {
        throw fault;
      }),
      command('later', () => Promise.reject(fault)),
    );
    const session = frame.connect();
    expect(() => frame.start(session, 'faulty')).to.throw(fault.message);
    const outcome = await Promise.resolve(frame.start(session, 'later')).catch((error) => error);
    expect(outcome).to.equal(fault);
  });

  it('reports which pipelined commands may start before earlier ones have replied', () => {
    const frame = new Frame();
    const session = frame.connect();
    const overlaps = (line: string): PipelineOverlap =>
      frame.dispatcher.overlaps(
        session,
        line.split(' ').map((word) => Buffer.from(word)),
      );
    expect(overlaps('GET k')).to.equal(true);
    expect(overlaps('SET k v')).to.equal(true);
    expect(overlaps('EXEC')).to.equal('when decided');
    for (const line of ['SELECT 1', 'CLIENT ID', 'CLIENT', 'NO SUCH']) {
      expect(overlaps(line), line).to.equal(false);
    }
  });
});

describe('CLIENT REPLY', () => {
  it('OFF suppresses all replies until ON, which replies OK', async () => {
    const frame = new Frame();
    const session = frame.connect();
    frame.coordinator.late = true;
    expect(frame.now(session, 'client reply off')).to.equal(undefined);
    for (const line of ['PING', 'GET', 'NO SUCH', 'SET k v', 'CLIENT REPLY x']) {
      expect(await frame.run(session, line), line).to.equal(undefined);
    }
    expect(frame.now(session, 'client reply on')).to.equal('+OK');
    expect(await frame.run(session, 'GET k')).to.equal('v');
  });

  it('SKIP suppresses only the next reply, and can be chained', () => {
    const frame = new Frame();
    const session = frame.connect();
    expect(frame.now(session, 'client reply skip')).to.equal(undefined);
    expect(frame.now(session, 'PING')).to.equal(undefined);
    expect(frame.now(session, 'PING')).to.equal('+PONG');
    frame.now(session, 'client reply skip');
    expect(frame.now(session, 'client reply skip')).to.equal(undefined);
    expect(frame.now(session, 'PING')).to.equal(undefined);
    expect(frame.now(session, 'PING')).to.equal('+PONG');
  });

  it('ON replies even directly after SKIP', () => {
    const frame = new Frame();
    const session = frame.connect();
    frame.now(session, 'client reply skip');
    expect(frame.now(session, 'client reply on')).to.equal('+OK');
    expect(frame.now(session, 'PING')).to.equal('+PONG');
  });

  it('rejects an unknown reply mode', () => {
    const frame = new Frame();
    expect(frame.now(frame.connect(), 'client reply maybe')).to.equal('-ERR syntax error');
  });
});

describe('CLIENT PAUSE', () => {
  it('delays all commands until the pause ends, then runs them in order', async () => {
    const frame = new Frame();
    const [pausing, other] = [frame.connect(), frame.connect()];
    expect(frame.now(pausing, 'client pause 100')).to.equal('+OK');
    const replies = ['SET k 1', 'INCR k', 'GET k'].map((line) => frame.run(other, line));
    expect(isPromise(frame.start(pausing, 'client unpause'))).to.equal(true);
    await frame.time.advance(100);
    expect(await Promise.all(replies)).to.deep.equal(['+OK', 2, '2']);
    expect(frame.now(other, 'PING')).to.equal('+PONG');
  });

  it('sends the reply of a paused command that turns replies back on', async () => {
    for (const [line, wanted] of [
      ['client reply on', '+OK'],
      ['reset', '+RESET'],
    ] as const) {
      const frame = new Frame();
      const quiet = frame.connect();
      void frame.start(quiet, 'client reply off');
      frame.now(frame.connect(), 'client pause 100');
      const reply = frame.run(quiet, line);
      await frame.time.advance(100);
      expect(await reply).to.equal(wanted);
    }
  });

  it('WRITE delays writes and any later commands of the same client', async () => {
    const frame = new Frame();
    const [one, two] = [frame.connect(), frame.connect()];
    frame.now(one, 'client pause 100 write');
    const write = frame.run(one, 'SET k v');
    const behind = frame.run(one, 'GET k');
    expect(await frame.run(two, 'GET k')).to.equal(null);
    expect(frame.now(two, 'client unpause')).to.equal('+OK');
    expect(await write).to.equal('+OK');
    expect(await behind).to.equal('v');
  });

  it('disables concurrent pipelining during a pause, so that earlier replies count as delivered', () => {
    const frame = new Frame();
    const session = frame.connect();
    const overlaps = () =>
      frame.dispatcher.overlaps(
        session,
        ['SET', 'k', 'v'].map((word) => Buffer.from(word)),
      );
    frame.now(session, 'client pause 100 write');
    expect(overlaps()).to.equal(false);
    frame.now(session, 'client unpause');
    expect(overlaps()).to.equal(true);
  });

  it('WRITE delays PUBLISH, SPUBLISH and PFCOUNT, which Redis may replicate', async () => {
    for (const line of ['PUBLISH news 1', 'SPUBLISH news 1', 'PFCOUNT visitors']) {
      const frame = new Frame();
      const [one, two] = [frame.connect(), frame.connect()];
      frame.now(two, 'client pause 100 write');
      const held = frame.run(one, line);
      expect(await frame.run(two, 'INFO clients'), line).to.include('blocked_clients:1');
      frame.now(two, 'client unpause');
      expect(await held, line).to.equal(0);
    }
  });

  it('drops a paused request when its client disconnects', async () => {
    const frame = new Frame();
    const [one, two] = [frame.connect(), frame.connect()];
    frame.now(two, 'client pause 100 write');
    const write = frame.run(one, 'SET k v');
    one.disconnect();
    frame.now(two, 'client unpause');
    await write;
    expect(await frame.run(two, 'GET k')).to.equal(null);
  });

  it('drops a request instead of pausing it when the client has half-closed its connection', async () => {
    const frame = new Frame();
    const [one, two] = [frame.connect(), frame.connect()];
    frame.now(two, 'client pause 100 write');
    one.mayBlock = false;
    const write = frame.start(one, 'SET k v');
    frame.now(two, 'client unpause');
    await write;
    expect([one.closing, await frame.run(two, 'GET k')]).to.deep.equal([true, null]);
  });

  it('WRITE delays an EXEC that contains a write', async () => {
    const frame = new Frame();
    const [one, two] = [frame.connect(), frame.connect()];
    frame.now(one, 'multi');
    frame.now(one, 'set k v');
    frame.now(two, 'client pause 1000 write');
    const exec = frame.start(one, 'exec');
    expect(isPromise(exec)).to.equal(true);
    frame.now(two, 'client unpause');
    expect(plain(await exec)).to.deep.equal(['+OK']);
  });

  it('WRITE delays scripts that may write, and INFO counts their clients as blocked', async () => {
    const frame = new Frame();
    const [one, two] = [frame.connect(), frame.connect()];
    const blocked = async (): Promise<string | undefined> =>
      /blocked_clients:(\d+)/.exec(String(await frame.run(two, 'info clients')))?.[1];
    frame.now(two, 'client pause 1000 write');
    expect(await frame.run(two, 'eval_ro x 0')).to.be.a('string');
    const script = frame.start(one, 'eval x 0');
    expect(isPromise(script)).to.equal(true);
    expect(await blocked()).to.equal('1');
    frame.now(two, 'client unpause');
    await script;
    expect(await blocked()).to.equal('0');
  });

  it('copies the arguments of a paused request', async () => {
    const frame = new Frame();
    const session = frame.connect();
    frame.now(session, 'client pause 10');
    const value = Buffer.from('kept');
    const reply = frame.start(session, 'echo', value);
    value.fill('x');
    await frame.time.advance(10);
    expect(plain(await reply)).to.equal('kept');
  });

  it('uses the later deadline and the stricter mode when pauses overlap', async () => {
    const frame = new Frame();
    const session = frame.connect();
    frame.now(session, 'client pause 100 write');
    frame.now(session, 'client pause 10 all');
    const reply = frame.start(session, 'PING');
    await frame.time.advance(99);
    expect(isPromise(reply) && (reply as Deferred<Reply>).pending).to.equal(true);
    await frame.time.advance(1);
    expect(plain(await reply)).to.equal('+PONG');
    expect(frame.time.pendingTimers).to.equal(0);
  });

  const refusals = [
    ['client pause x', '-ERR timeout is not an integer or out of range'],
    ['client pause -1', '-ERR timeout is negative'],
    ['client pause x foo', '-ERR CLIENT PAUSE mode must be WRITE or ALL'],
    [
      'client pause 1 all more',
      "-ERR unknown subcommand or wrong number of arguments for 'pause'. Try CLIENT HELP.",
    ],
  ] as const;
  for (const [line, text] of refusals) {
    it(`rejects '${line}'`, () => {
      const frame = new Frame();
      expect(frame.now(frame.connect(), line)).to.equal(text);
    });
  }
});

describe('command statistics', () => {
  it('counts calls, rejections and failures per command, and errors by prefix', async () => {
    const frame = new Frame();
    const session = frame.connect();
    for (const line of ['SET k v', 'GET k', 'GET missing', 'GET', 'INCR k', 'NO SUCH']) {
      await frame.run(session, line);
    }
    const text = String(await frame.run(session, 'info commandstats errorstats stats'));
    expect(text).to.match(/cmdstat_get:calls=2,.*,rejected_calls=1,failed_calls=0\r\n/);
    expect(text).to.match(/cmdstat_incr:calls=1,.*,rejected_calls=0,failed_calls=1\r\n/);
    expect(text).to.contain('errorstat_ERR:count=3\r\n');
    expect(text).to.contain('total_error_replies:3\r\n');
    expect(text).to.contain('keyspace_hits:1\r\nkeyspace_misses:1\r\n');
    expect(text).to.contain('total_commands_processed:5\r\n');
  });

  it('reports p50, p99 and p99.9 latency per command', async () => {
    const frame = new Frame();
    const session = frame.connect();
    frame.now(session, 'PING');
    const text = String(await frame.run(session, 'info latencystats'));
    expect(text).to.match(
      /^# Latencystats\r\nlatency_percentiles_usec_ping:p50=1.000,p99=1.000,p99.9=1.000\r\n$/,
    );
  });

  it('computes instantaneous_ops_per_sec over a sliding window', async () => {
    const frame = new Frame();
    const session = frame.connect();
    for (let at = 0; at < 160; at += 1) frame.now(session, 'PING');
    expect(await frame.run(session, 'info stats')).to.match(/instantaneous_ops_per_sec:101\r/);
    await frame.time.advance(5000);
    expect(await frame.run(session, 'info stats')).to.match(/instantaneous_ops_per_sec:1\r/);
  });

  it('clears all counters on CONFIG RESETSTAT', async () => {
    const frame = new Frame();
    const session = frame.connect();
    frame.now(session, 'GET');
    expect(frame.now(session, 'config resetstat')).to.equal('+OK');
    const text = String(await frame.run(session, 'info commandstats errorstats stats'));
    expect(text).to.match(/# Commandstats\r\ncmdstat_config\|resetstat:calls=1,[^\r]*\r\n\r\n/);
    expect(text).not.to.contain('errorstat_');
    expect(text).to.contain('total_connections_received:0\r\n');
    expect(frame.resets).to.equal(1);
  });
});
