import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { largeRequestArguments } from '../../../lib/commands/metadata/command-metadata.ts';
import { FakeNode, toPlainReply } from '../../support/fake-node.ts';

const count = 2 * largeRequestArguments + 100;
const keys = Array.from({ length: count }, (_, index) => `k${index}`);
const pairs = keys.flatMap((key) => [key, `${key}!`]);

const requests = {
  mset: pairs,
  msetnx: pairs,
  mget: keys,
  exists: keys,
  touch: keys,
  del: keys,
  unlink: keys,
};

function bytes(words: readonly string[]): Buffer[] {
  return words.map((word) => Buffer.from(word));
}

describe('multi-key requests with thousands of keys', () => {
  for (const late of [false, true]) {
    it(`returns the same replies for large requests as for small ones${late ? ', with asynchronous storage' : ''}`, async () => {
      const frame = new FakeNode();
      frame.coordinator.asyncReplies = late;
      const session = frame.connect();
      expect(await frame.run(session, 'mset', ...pairs)).to.equal('+OK');
      expect(await frame.run(session, 'mget', ...keys)).to.deep.equal(keys.map((key) => `${key}!`));
      expect(await frame.run(session, 'exists', ...keys, 'no')).to.equal(count);
      expect(await frame.run(session, 'msetnx', ...pairs)).to.equal(0);
      expect(await frame.run(session, 'unlink', ...keys, 'no')).to.equal(count);
      expect(await frame.run(session, 'msetnx', ...pairs)).to.equal(1);
      expect(await frame.run(session, 'touch', ...keys, 'no')).to.equal(count);
      expect(await frame.run(session, 'del', ...keys, ...keys)).to.equal(count);
    });
  }

  it('writes a key only once when MSET repeats it', async () => {
    const frame = new FakeNode();
    const { coordinator } = frame;
    const update = coordinator.update.bind(coordinator);
    let writes = 0;
    coordinator.update = (...given) => {
      writes += 1;
      return update(...given);
    };
    const session = frame.connect();
    const repeatedPairs = Array.from({ length: count }, (_, at) => ['k', `${at}`]).flat();
    expect(await frame.run(session, 'mset', ...repeatedPairs, 'other', 'v')).to.equal('+OK');
    expect(await frame.run(session, 'mget', 'k', 'other')).to.deep.equal([`${count - 1}`, 'v']);
    expect(writes).to.equal(2);
  });

  for (const [name, args] of Object.entries(requests)) {
    it(`does not run a large ${name} concurrently with other commands of its connection`, () => {
      const frame = new FakeNode();
      const session = frame.connect();
      const overlaps = (...words: string[]) => frame.dispatcher.overlaps(session, bytes(words));
      expect(overlaps(name, ...args)).to.equal(false);
      expect(overlaps(name, 'k', 'v')).to.equal(name !== 'msetnx');
    });

    // MSETNX never runs key by key.
    if (name === 'msetnx') continue;
    it(`serves other clients while a large ${name} is running`, async () => {
      const frame = new FakeNode();
      frame.units.isCrossShard = true;
      const [session, other] = [frame.connect(), frame.connect()];
      const order: string[] = [];
      const reply = frame.run(session, name, ...args).then(() => order.push(name));
      setImmediate(() => order.push(String(frame.runSync(other, 'PING'))));
      await reply;
      expect(order).to.deep.equal(['+PONG', name]);
    });
  }

  it('has at most one slice of keys in flight at a time', async () => {
    const frame = new FakeNode();
    frame.coordinator.asyncReplies = true;
    const reply = frame.start(frame.connect(), 'del', ...keys);
    expect(frame.coordinator.recordedOptions.length).to.equal(largeRequestArguments);
    expect(toPlainReply(await reply)).to.equal(0);
    expect(frame.coordinator.recordedOptions.length).to.equal(count);
  });

  it('copies the arguments, so that the input buffer can be reused while the request runs', async () => {
    const frame = new FakeNode();
    const session = frame.connect();
    const args = bytes(pairs);
    const reply = frame.start(session, 'mset', ...args);
    for (const argument of args) argument.fill('x');
    await reply;
    expect(await frame.run(session, 'exists', ...keys)).to.equal(count);
    expect(await frame.run(session, 'GET', keys.at(-1) ?? '')).to.equal(`${keys.at(-1)}!`);
  });

  it('replies UNCERTAIN when only some keys are rejected, regardless of their slice', async () => {
    for (const refused of [keys.slice(0, 1), keys.slice(-1), keys.slice(10, -10)]) {
      const frame = new FakeNode();
      for (const key of refused)
        frame.coordinator.keyErrors.set(key, new RedisError('MISCONF full'));
      expect(await frame.run(frame.connect(), 'mset', ...pairs)).to.equal(
        `-UNCERTAIN ${count - refused.length} of ${count} keys written; first error: MISCONF full`,
      );
    }
  });

  it('returns the original error when every key is rejected', async () => {
    const frame = new FakeNode();
    for (const key of keys) frame.coordinator.keyErrors.set(key, new RedisError('MISCONF full'));
    expect(await frame.run(frame.connect(), 'mset', ...pairs)).to.equal('-MISCONF full');
  });

  it('completes a large request inside EXEC before starting the next command', async () => {
    const frame = new FakeNode();
    frame.coordinator.asyncReplies = true;
    const session = frame.connect();
    const last = keys.at(-1) ?? '';
    frame.runSync(session, 'multi');
    frame.runSync(session, 'SET', last, 'old');
    frame.runSync(session, 'mset', ...pairs);
    frame.runSync(session, 'GET', last);
    frame.runSync(session, 'del', ...keys);
    frame.runSync(session, 'GET', last);
    const replies = await frame.run(session, 'exec');
    expect(replies).to.deep.equal(['+OK', '+OK', `${last}!`, count, null]);
  });
});
