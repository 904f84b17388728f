/**
 * Tests per-connection command ordering in a ring, where access paths differ in latency. A mock
 * coordinator with a separate delayed queue for each path is compared with a synchronous one.
 */

import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  Deferred,
  isPromise,
  type MaybePromise,
  noop,
  runWithCallbacks,
} from '../../../lib/base/maybe-promise.ts';
import type { AccessPath } from '../../../lib/commands/metadata/command-metadata.ts';
import { KeysInFlight } from '../../../lib/commands/session/keys-in-flight.ts';
import type { Session } from '../../../lib/commands/session/session.ts';
import type { Reply } from '../../../lib/redis/resp/reply.ts';
import { FakeNode, toPlainReply } from '../../support/fake-node.ts';

function words(line: string): Buffer[] {
  return line.split(' ').map((word) => Buffer.from(word));
}

/**
 * Pipelines commands as a connection does: a command that may not overlap waits for all earlier
 * replies.
 */
async function pipeline(frame: FakeNode, session: Session, lines: readonly string[]) {
  const replies: MaybePromise<Reply>[] = [];
  for (const line of lines) {
    if (!frame.dispatcher.overlaps(session, words(line))) await Promise.all(replies);
    const reply = frame.start(session, line);
    replies.push(frame.dispatcher.overlaps(session, words(line)) ? reply : await reply);
  }
  return (await Promise.all(replies)).map(toPlainReply);
}

/**
 * Simulates one FIFO queue per access path. `ticks` gives the delay of each successive operation.
 */
function lines(ticks: readonly number[]): (path: AccessPath) => PromiseLike<void> {
  const ends = new Map<AccessPath, Promise<void>>();
  let next = 0;
  return (path) => {
    const count = ticks[next % ticks.length] ?? 0;
    next += 1;
    const end = (ends.get(path) ?? Promise.resolve()).then(async () => {
      for (let turn = 0; turn < count; turn += 1) await new Promise(setImmediate);
    });
    ends.set(path, end);
    return end;
  };
}

/** True if the reply settles within the current event-loop tick. */
async function isSettled(reply: MaybePromise<Reply>): Promise<boolean> {
  let settled = false;
  runWithCallbacks(
    () => reply,
    () => {
      settled = true;
    },
    noop,
  );
  await new Promise(setImmediate);
  return settled;
}

const key = fc.constantFrom('a', 'b', 'c');
const two = fc.tuple(key, key);
const command = fc.oneof(
  key.map((k) => `GET ${k}`),
  fc.tuple(key, fc.nat(99)).map(([k, value]) => `SET ${k} ${value}`),
  key.map((k) => `SET ${k} 7 EX 100`),
  key.map((k) => `INCR ${k}`),
  key.map((k) => `SET ${k} 5 NX`),
  key.map((k) => `SET ${k} 6 get`),
  key.map((k) => `SETEX ${k} 100 1`),
  key.map((k) => `GETEX ${k}`),
  key.map((k) => `GETEX ${k} PERSIST`),
  key.map((k) => `TTL ${k}`),
  two.map(([k, l]) => `MGET ${k} ${l}`),
  two.map(([k, l]) => `MSET ${k} 1 ${l} 2`),
  two.map(([k, l]) => `DEL ${k} ${l}`),
  two.map(([k, l]) => `RENAME ${k} ${l}`),
  two.map(([k, l]) => `MSETNX ${k} 3 ${l} 4`),
);

describe('pipelined commands in a ring', () => {
  it('returns the same replies as sequential execution', async () => {
    await fc.assert(
      fc.property(
        fc.array(command, { minLength: 2, maxLength: 12 }),
        fc.array(fc.nat(4), { minLength: 1, maxLength: 20 }),
        fc.boolean(),
        async (commands, ticks, batched) => {
          const script = batched ? ['MULTI', ...commands, 'EXEC'] : commands;
          const expected = new FakeNode({ n: 3 });
          const sequentialSession = expected.connect();
          const results: unknown[] = [];
          for (const line of script) results.push(await expected.run(sequentialSession, line));

          const frame = new FakeNode({ n: 3 });
          frame.coordinator.lag = lines(ticks);
          expect(await pipeline(frame, frame.connect(), script)).to.deep.equal(results);
        },
      ),
      { numRuns: 150 },
    );
  });

  const pairs: readonly (readonly [first: string, second: string, together: boolean])[] = [
    ['GET k', 'GET k', true],
    ['GET k', 'SET k v', false],
    ['GET k', 'SET other v', true],
    ['SET k v', 'GET k', false],
    ['SET k v', 'SET k w PX 5', true],
    ['SET k v', 'SET k w XX', false],
    ['SET k v', 'SET k w keepttl', false],
    ['SETEX k 1 v', 'PSETEX k 1 v', true],
    ['SET k v', 'INCR k', false],
    ['INCR k', 'DECRBY k 2', true],
    ['INCR k', 'APPEND k x', false],
    ['APPEND k x', 'INCR k', false],
    ['INCR k', 'DEL k', true],
    ['INCR k', 'DEL other k', false],
    ['INCR k', 'GETEX k', false],
    ['DEL k', 'PFADD other a', true],
    ['INCR k', 'PFADD k a', false],
    ['INCR k', 'BITFIELD k GET u8 0', false],
    ['GET k', 'GETEX k', true],
    ['MSET a 1 k 2', 'MSET k 1 b 2', false],
    ['MSET a 1 k 2', 'MSET b 1 c 2', true],
    ['MSET a 1 k 2', 'MGET x k', false],
    ['MSET k v k w', 'GET v', true],
    ['DYN.DEL k ctx', 'DEL k', false],
    ['DYN.DEL k ctx', 'DYN.PUT k ctx v', true],
    ['SET k v', 'DYN.GET k LOCAL', false],
    ['GET k', 'STRLEN k', true],
    ['GET k', 'OBJECT ENCODING k', false],
    ['SET k v', 'MEMORY USAGE k', false],
    ['SET k v', 'PING', true],
    ['GET k', 'RENAME a b', false],
  ];
  for (const [first, second, isConcurrent] of pairs) {
    const title = isConcurrent ? 'may run concurrently with' : 'is not overtaken by';
    it(`'${first}' ${title} '${second}'`, async () => {
      const frame = new FakeNode({ n: 3 });
      const session = frame.connect();
      const gate = new Deferred<void>();
      frame.coordinator.lag = () => gate;
      const context = frame.deps.keyspace.contexts.seal(0, Buffer.from('k'), [
        { actor: 1, timestamp: 1 },
      ]);
      const reply = frame.start(session, first.replace('ctx', context));
      expect(isPromise(reply)).to.equal(true);
      frame.coordinator.lag = undefined;
      if (!frame.dispatcher.overlaps(session, words(second))) {
        expect(isConcurrent).to.equal(false);
        return;
      }
      const next = frame.start(session, second.replace('ctx', context));
      expect(await isSettled(next)).to.equal(isConcurrent);
      gate.resolve();
      await Promise.all([reply, next]);
      expect(session.inFlight?.isEmpty).to.equal(true);
    });
  }

  it('runs commands on other keys while a command waits for its key', async () => {
    const frame = new FakeNode({ n: 3 });
    const session = frame.connect();
    const gate = new Deferred<void>();
    frame.coordinator.lag = () => gate;
    const first = frame.start(session, 'SET k v');
    frame.coordinator.lag = undefined;
    const replies = ['GET k', 'MGET k m', 'GET l', 'SET n v'].map((line) =>
      frame.start(session, line),
    );
    expect(await Promise.all(replies.map(isSettled))).to.deep.equal([false, false, true, true]);
    gate.resolve();
    const results = (await Promise.all([first, ...replies])).map(toPlainReply);
    expect(results).to.deep.equal(['+OK', 'v', ['v', null], null, '+OK']);
  });

  it('limits the memory held by waiting commands', async () => {
    const frame = new FakeNode({ n: 3 });
    const session = frame.connect();
    const gate = new Deferred<void>();
    frame.coordinator.lag = () => gate;
    const replies = [frame.start(session, 'GET k')];
    const value = 'v'.repeat(300_000);
    while (frame.dispatcher.overlaps(session, words('SET k v'))) {
      replies.push(frame.start(session, `SET k ${value}`));
      expect(replies).to.have.length.below(10);
    }
    gate.resolve();
    await Promise.all(replies);
    expect(frame.dispatcher.overlaps(session, words('SET k v'))).to.equal(true);
  });

  const expensiveCommands: readonly (readonly [what: string, line: string, most: number])[] = [
    ['large commands', `MSET ${'k v '.repeat(500).trim()}`, 20],
    ['transactions', 'HSET k field value', 400],
  ];
  for (const [what, line, limit] of expensiveCommands) {
    it(`limits the number of ${what} in flight, so that they do not time out`, async () => {
      const frame = new FakeNode({ n: 3 });
      const session = frame.connect();
      const gate = new Deferred<void>();
      frame.coordinator.lag = () => gate;
      const replies = [frame.start(session, 'SET k v')];
      while (frame.dispatcher.overlaps(session, words(line))) {
        replies.push(frame.start(session, line));
        expect(replies).to.have.length.below(limit);
      }
      gate.resolve();
      await Promise.all(replies);
      expect(frame.dispatcher.overlaps(session, words(line))).to.equal(true);
    });
  }

  it('drains 10,000 dependent commands without overflowing the stack', async () => {
    const frame = new FakeNode({ n: 3 });
    const session = frame.connect();
    const gate = new Deferred<void>();
    frame.coordinator.lag = () => gate;
    const replies = [frame.start(session, 'SET k 0')];
    frame.coordinator.lag = undefined;
    for (let count = 0; count < 5000; count += 1) {
      replies.push(frame.start(session, 'GET k'), frame.start(session, 'INCR k'));
    }
    gate.resolve();
    expect(toPlainReply((await Promise.all(replies)).at(-1) as Reply)).to.equal(5000);
  });

  it('holds a read behind a write that CLIENT PAUSE has blocked', async () => {
    const frame = new FakeNode({ n: 3 });
    const [session, other] = [frame.connect(), frame.connect()];
    expect(frame.runSync(other, 'client pause 100 write')).to.equal('+OK');
    const written = frame.start(session, 'SET k v');
    const read = frame.start(session, 'GET k');
    expect(await isSettled(read)).to.equal(false);
    expect(frame.runSync(other, 'GET k')).to.equal(null);
    await frame.time.advance(100);
    expect([await written, await read].map(toPlainReply)).to.deep.equal(['+OK', 'v']);
  });

  it('does not track in-flight or written keys on a single node', async () => {
    const frame = new FakeNode();
    const session = frame.connect();
    frame.coordinator.asyncReplies = true;
    const reply = frame.start(session, 'SET k v');
    expect(frame.dispatcher.overlaps(session, words('GET k'))).to.equal(true);
    await reply;
    expect([session.inFlight, session.written]).to.deep.equal([undefined, undefined]);
  });
});

describe('KeysInFlight', () => {
  it('starts commands that waited for the same predecessor together, so routing cannot change in between', async () => {
    const inFlight = new KeysInFlight();
    const keys = words('key');
    const earlier = new Deferred<void>();
    inFlight.add({ path: 'read', routingVersion: 0 }, keys, earlier, undefined);
    const route = { path: 'transaction', routingVersion: 0 } as const;
    const events: unknown[] = [];
    for (const number of [1, 2, 3]) {
      const turn = inFlight.barrierFor(route, keys);
      turn?.then(() => {
        events.push(number);
        queueMicrotask(() => events.push('other'));
      });
      inFlight.add(route, keys, new Deferred(), turn);
    }
    earlier.resolve();
    await new Promise(setImmediate);
    expect(events).to.deep.equal([1, 2, 3, 'other', 'other', 'other']);
  });
});
