import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  addListener,
  awaitAll,
  Deferred,
  isPromise,
  andThen as onceHere,
} from '../../lib/base/maybe-promise.ts';

describe('MaybePromise and Deferred', () => {
  it('runs the callback synchronously for a plain value', () => {
    expect(onceHere(3, (value) => value + 1)).to.equal(4);
    expect(() =>
      onceHere(3, () => {
        throw new Error('at once');
      }),
    ).to.throw('at once');
  });

  it('waits for all results but rejects on the first error', () => {
    const deferreds = [new Deferred<void>(), new Deferred<void>(), new Deferred<void>()];
    const both = awaitAll([undefined, ...deferreds.slice(0, 2)], (deferred) => deferred);
    const all = awaitAll(deferreds, (deferred) => deferred);
    deferreds[0]?.resolve();
    deferreds[2]?.reject(new Error('the third'));
    expect(() => all.unwrapped).to.throw('the third');
    expect(both.pending).to.equal(true);
    deferreds[1]?.resolve();
    expect([both.pending, awaitAll([], () => 1).pending]).to.deep.equal([false, false]);
  });

  it('does not treat a plain object with a `then` property as a promise', () => {
    // biome-ignore lint/suspicious/noThenProperty: this is the case under test.
    expect(isPromise<unknown>({ then: () => 1 })).to.equal(false);
    expect(isPromise<unknown>(null)).to.equal(false);
    expect(isPromise(new Deferred())).to.equal(true);
    expect(isPromise(Promise.resolve(1))).to.equal(true);
  });

  it('calls listeners synchronously on resolution, in registration order', () => {
    const deferred = new Deferred<number>();
    const events: string[] = [];
    for (const name of ['first', 'second', 'third']) {
      deferred.listen(
        (value) => events.push(`${name} ${value}`),
        () => events.push('failed'),
      );
    }
    expect(deferred.pending).to.equal(true);
    deferred.resolve(5);
    expect(events).to.deep.equal(['first 5', 'second 5', 'third 5']);
    expect(deferred.pending).to.equal(false);
    void deferred.then((value) => events.push(`late ${value}`));
    expect(events.at(-1)).to.equal('late 5');
  });

  it('notifies listener objects in order with callbacks, and supports native promises', async () => {
    const deferred = new Deferred<number>();
    const events: string[] = [];
    const listener = {
      onValue: (value: number) => void events.push(`object ${value}`),
      onError: (error: unknown) => void events.push(`object: ${error}`),
    };
    void deferred.then((value) => events.push(`callback ${value}`));
    addListener(deferred, listener);
    deferred.resolve(5);
    expect(events).to.deep.equal(['callback 5', 'object 5']);
    const failed = new Deferred<number>();
    failed.reject('late');
    addListener(failed, listener);
    expect(events.at(-1)).to.equal('object: late');
    addListener(Promise.resolve(7), listener);
    addListener(Promise.reject('broken'), listener);
    await new Promise(setImmediate);
    expect(events.slice(-2)).to.deep.equal(['object 7', 'object: broken']);
  });

  it('ignores resolve and reject once it has settled', async () => {
    const settled = new Deferred<number>();
    settled.resolve(1);
    settled.resolve(2);
    settled.reject(new Error('too late'));
    expect(await settled).to.equal(1);
    const failed = new Deferred<number>();
    failed.reject(new Error('first'));
    failed.resolve(1);
    expect(await failed.then(undefined, String)).to.equal('Error: first');
  });

  it('adopts a Deferred or promise returned by a callback, and rejects if it throws', async () => {
    const deferred = new Deferred<number>();
    const inner = new Deferred<number>();
    const chained = onceHere(deferred, () => inner);
    const promised = onceHere(deferred, async (value) => value * 2);
    const thrown = onceHere(deferred, () => {
      throw new Error('of the listener');
    });
    deferred.resolve(1);
    expect(isPromise(chained) && (chained as Deferred<number>).pending).to.equal(true);
    inner.resolve(7);
    expect(await chained).to.equal(7);
    expect(await promised).to.equal(2);
    const failure = (error: unknown): string => String(error);
    expect(await (thrown as Deferred<never>).then(undefined, failure)).to.equal(
      'Error: of the listener',
    );
  });

  it('propagates a rejection to the first error handler in the chain', async () => {
    const deferred = new Deferred<number>();
    const end = deferred.then((value) => value + 1).then((value) => value + 1);
    deferred.reject(new Error('lost'));
    let caught: unknown;
    try {
      await end;
    } catch (error) {
      caught = error;
    }
    expect(caught).to.be.an('error').with.property('message', 'lost');
    expect(await end.then(undefined, () => 0)).to.equal(0);
  });

  it('withholds an expected value until it is confirmed, and can still be rejected', () => {
    const events: unknown[] = [];
    const deferreds = [new Deferred<number>(), new Deferred<number>()] as const;
    for (const deferred of deferreds) {
      deferred.expect(1);
      deferred.expect(2);
      deferred.listen(
        (value) => events.push(value),
        (error) => events.push(`failed: ${error}`),
      );
      expect(deferred.pending).to.equal(true);
    }
    expect(events).to.deep.equal([]);
    deferreds[0].confirm();
    deferreds[0].reject('too late');
    deferreds[1].reject('lost');
    deferreds[1].confirm();
    expect(events).to.deep.equal([1, 'failed: lost']);
  });

  const steps = ['expect', 'confirm', 'settle', 'fail', 'map', 'map with an error'] as const;

  it('gives the same result for `map` and `then` under any order of events', async () => {
    const end = (method: 'map' | 'then', order: readonly (typeof steps)[number][]): unknown => {
      const deferred = new Deferred<string>();
      let mapped = deferred;
      const act = {
        expect: () => deferred.expect('value'),
        confirm: () => deferred.confirm(),
        settle: () => deferred.resolve('value'),
        fail: () => deferred.reject('error'),
        map: () => (mapped = mapped[method]((value) => `(${value})`)),
        'map with an error': () =>
          (mapped = mapped[method](
            (value) => `[${value}]`,
            (error) => `{${error}}`,
          )),
      };
      for (const step of order) act[step]();
      let outcome: unknown = 'pending';
      mapped.listen(
        (value) => (outcome = value),
        (error) => (outcome = `failed: ${error}`),
      );
      return outcome;
    };
    await fc.assert(
      fc.property(fc.array(fc.constantFrom(...steps), { maxLength: 8 }), (order) => {
        expect(end('map', order)).to.equal(end('then', order));
      }),
    );
  });
});
