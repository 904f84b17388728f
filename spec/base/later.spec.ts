import { expect } from 'chai';
import fc from 'fast-check';
import {
  addListener,
  awaitAll,
  Deferred,
  isPromise,
  andThen as onceHere,
} from '../../lib/base/later.ts';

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
    const cells = [new Deferred<void>(), new Deferred<void>(), new Deferred<void>()];
    const both = awaitAll([undefined, ...cells.slice(0, 2)], (cell) => cell);
    const all = awaitAll(cells, (cell) => cell);
    cells[0]?.resolve();
    cells[2]?.reject(new Error('the third'));
    expect(() => all.unwrapped).to.throw('the third');
    expect(both.pending).to.equal(true);
    cells[1]?.resolve();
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
    const cell = new Deferred<number>();
    const heard: string[] = [];
    for (const name of ['first', 'second', 'third']) {
      cell.listen(
        (value) => heard.push(`${name} ${value}`),
        () => heard.push('failed'),
      );
    }
    expect(cell.pending).to.equal(true);
    cell.resolve(5);
    expect(heard).to.deep.equal(['first 5', 'second 5', 'third 5']);
    expect(cell.pending).to.equal(false);
    void cell.then((value) => heard.push(`late ${value}`));
    expect(heard.at(-1)).to.equal('late 5');
  });

  it('notifies listener objects in order with callbacks, and supports native promises', async () => {
    const cell = new Deferred<number>();
    const heard: string[] = [];
    const listener = {
      onValue: (value: number) => void heard.push(`object ${value}`),
      onError: (error: unknown) => void heard.push(`object: ${error}`),
    };
    void cell.then((value) => heard.push(`callback ${value}`));
    addListener(cell, listener);
    cell.resolve(5);
    expect(heard).to.deep.equal(['callback 5', 'object 5']);
    const failed = new Deferred<number>();
    failed.reject('late');
    addListener(failed, listener);
    expect(heard.at(-1)).to.equal('object: late');
    addListener(Promise.resolve(7), listener);
    addListener(Promise.reject('broken'), listener);
    await new Promise(setImmediate);
    expect(heard.slice(-2)).to.deep.equal(['object 7', 'object: broken']);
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
    const cell = new Deferred<number>();
    const inner = new Deferred<number>();
    const chained = onceHere(cell, () => inner);
    const promised = onceHere(cell, async (value) => value * 2);
    const thrown = onceHere(cell, () => {
      throw new Error('of the listener');
    });
    cell.resolve(1);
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
    const cell = new Deferred<number>();
    const end = cell.then((value) => value + 1).then((value) => value + 1);
    cell.reject(new Error('lost'));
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
    const heard: unknown[] = [];
    const cells = [new Deferred<number>(), new Deferred<number>()] as const;
    for (const cell of cells) {
      cell.expect(1);
      cell.expect(2);
      cell.listen(
        (value) => heard.push(value),
        (error) => heard.push(`failed: ${error}`),
      );
      expect(cell.pending).to.equal(true);
    }
    expect(heard).to.deep.equal([]);
    cells[0].confirm();
    cells[0].reject('too late');
    cells[1].reject('lost');
    cells[1].confirm();
    expect(heard).to.deep.equal([1, 'failed: lost']);
  });

  const steps = ['expect', 'confirm', 'settle', 'fail', 'shape', 'shape with an error'] as const;

  it('gives the same result for `map` and `then` under any order of events', () => {
    const end = (shapes: 'shape' | 'then', order: readonly (typeof steps)[number][]): unknown => {
      const cell = new Deferred<string>();
      let formed = cell;
      const act = {
        expect: () => cell.expect('value'),
        confirm: () => cell.confirm(),
        settle: () => cell.resolve('value'),
        fail: () => cell.reject('error'),
        shape: () => (formed = formed[shapes]((value) => `(${value})`)),
        'shape with an error': () =>
          (formed = formed[shapes](
            (value) => `[${value}]`,
            (error) => `{${error}}`,
          )),
      };
      for (const step of order) act[step]();
      let outcome: unknown = 'pending';
      formed.listen(
        (value) => (outcome = value),
        (error) => (outcome = `failed: ${error}`),
      );
      return outcome;
    };
    fc.assert(
      fc.property(fc.array(fc.constantFrom(...steps), { maxLength: 8 }), (order) => {
        expect(end('shape', order)).to.equal(end('then', order));
      }),
    );
  });
});
