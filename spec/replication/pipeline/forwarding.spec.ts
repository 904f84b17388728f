import { expect } from 'chai';
import { peerErrorTexts } from '../../../lib/base/error-codes.ts';
import { RedisError } from '../../../lib/base/errors.ts';
import { Deferred, noop } from '../../../lib/base/maybe-promise.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import { decodeReply } from '../../../lib/redis/resp/reply-codec.ts';
import { maxMessageBytes } from '../../../lib/replication/messaging/outbox.ts';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';
import { ReplicationHarness, type ReplicationTestNode } from '../replication-harness.ts';
import {
  countHandled,
  executeOn,
  holdKey,
  increment,
  outcomeOf,
  ownersOf,
  setTo,
  storedValue,
} from './pipeline-harness.ts';

const recordKey = recordKeyOf('k');
const { key } = recordKey;

describe('forwarding', () => {
  let harness: ReplicationHarness;
  let coordinator: ReplicationTestNode;
  let origin: ReplicationTestNode;

  beforeEach(async () => {
    harness = await ReplicationHarness.of(1, 'abc');
    [coordinator, origin] = ownersOf(harness, recordKey);
  });
  afterEach(() => harness.end());

  const run = (start: () => unknown): Promise<string> => harness.time.run(outcomeOf(start));

  it('sends one message per coordinator for all requests of a tick', async () => {
    harness.isUnfenced = true;
    const keys = Array.from({ length: 30 }, (_, at) => recordKeyOf(`k${at}`));
    const { operations } = origin;
    const writes = keys.map((one, at) =>
      operations.coordinator.update(0, one.key, at % 2 === 0 ? increment : setTo('1')),
    );
    await harness.time.run(Promise.all([...writes, operations.runOn(coordinator.id, key)]));
    expect(countHandled(harness, peerKinds.forward)).to.equal(2);
    for (const one of keys) expect(await storedValue(harness, one)).to.equal('1');
  });

  it('does not let a slow or failed request affect the others in its message', async () => {
    harness.isUnfenced = true;
    const slow = new Deferred<Buffer>();
    coordinator.runCommands = (commands) => {
      if (`${commands}` === 'bad') throw new RedisError('ERR not this one');
      return slow;
    };
    const { operations } = origin;
    const first = operations.runOn(coordinator.id, key);
    const others = [
      () => operations.runOn(coordinator.id, Buffer.from('bad')),
      () => operations.coordinator.update(0, key, increment),
    ];
    expect(await harness.time.run(Promise.all(others.map(outcomeOf)))).to.deep.equal([
      'ERR not this one',
      'ok',
    ]);
    slow.resolve(Buffer.from('late'));
    expect(`${await harness.time.run(first)}`).to.equal('late');
    expect(countHandled(harness, peerKinds.forward)).to.equal(1);
  });

  it('fails only the unanswered requests of a message when the link breaks', async () => {
    const slow = new Deferred<Buffer>();
    coordinator.runCommands = () => slow;
    const first = outcomeOf(() => origin.operations.runOn(coordinator.id, key));
    expect(await run(() => origin.operations.coordinator.update(0, key, increment))).to.equal('ok');
    harness.down.add(coordinator.id);
    slow.resolve(key);
    expect(await harness.time.run(first)).to.match(/^UNCERTAIN/);
  });

  it('matches results to requests when they need several replies', async () => {
    const expand = (name: Buffer): Buffer => Buffer.alloc(maxMessageBytes / 2, name);
    coordinator.runCommands = expand;
    const names = [...'abcde'].map((name) => Buffer.from(name));
    const results = names.map((name) => origin.operations.runOn(coordinator.id, name));
    expect((await harness.time.run(Promise.all(results))).map(String)).to.deep.equal(
      names.map(expand).map(String),
    );
  });

  it('reports UNCERTAIN when a result or a whole reply cannot be decoded', async () => {
    harness.isUnfenced = true;
    const remote = { encode: () => Buffer.of(99), decode: (reply: Buffer) => decodeReply(reply) };
    const start = () =>
      origin.operations.transactions.run(
        { keys: [{ db: 0, key }], recipient: { addPop: noop }, remote },
        () => null,
      );
    expect(await run(start)).to.match(/^UNCERTAIN the reply .* cannot be read/);
    coordinator.handlers.set(peerKinds.forward, () => Buffer.of(0));
    expect(await run(start)).to.match(/^UNCERTAIN/);
  });

  it('drops a write that has timed out waiting for its key', async () => {
    const release = await holdKey(harness, recordKey);
    const outcome = await run(() => origin.operations.coordinator.update(0, key, increment));
    await harness.time.advance(10);
    release();
    await harness.time.advance(100);
    expect(outcome).to.match(/^UNCERTAIN/);
    expect(await storedValue(harness, recordKey)).to.equal(undefined);
  });

  for (const [what, message, expected] of [
    ['whose sender has timed out', { ageMs: 1000 }, 'timed out before it could start'],
    ['that a stall has delayed', { delayedMs: 700 }, peerErrorTexts.notCoordinator],
  ] as const) {
    it(`refuses a write ${what}`, async () => {
      expect(await run(() => executeOn(coordinator, recordKey, increment, {}, message))).to.include(
        expected,
      );
      expect(await storedValue(harness, recordKey)).to.equal(undefined);
    });
  }

  it('starts a write after leadership is acquired, unless it has timed out by then', async () => {
    const acquired = new Deferred<void>();
    Object.assign(coordinator.deps.leadership, {
      isServing: false,
      run: (start: () => unknown) => acquired.then(start),
    });
    const outcomes = [50, 400].map((timeoutMs) =>
      outcomeOf(() => executeOn(coordinator, recordKey, increment, { timeoutMs })),
    );
    await harness.time.advance(100);
    acquired.resolve();
    expect(await harness.time.run(Promise.all(outcomes))).to.deep.equal([
      'CLUSTERDOWN the request timed out before it could start',
      'ok',
    ]);
    expect(await storedValue(harness, recordKey)).to.equal('1');
  });

  for (const [event, state] of [
    ['steps down', { isServing: false, grantsLeases: false }],
    ['stalls', { stalledSince: () => true }],
  ] as const) {
    it(`refuses a write if its coordinator ${event} while the key is locked`, async () => {
      const release = await holdKey(harness, recordKey);
      const outcome = outcomeOf(() => executeOn(coordinator, recordKey, setTo('old')));
      Object.assign(coordinator.deps.leadership, state);
      release();
      expect(await harness.time.run(outcome)).to.match(/^CLUSTERDOWN/);
      expect(await storedValue(harness, recordKey)).to.equal(undefined);
    });
  }
});
