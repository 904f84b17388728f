import { expect } from 'chai';
import type { Operation } from './history.ts';
import { checkRead, counterBounds } from './single-value.ts';

/** Creates an operation on the test key with the given start and end times. */
function op(action: Operation['action'], [atMs, endMs]: [number, number], more = {}): Operation {
  return { node: 0, key: 'register:1', action, atMs, endMs, outcome: 'ok', ...more };
}

const write = (value: string, span: [number, number], more = {}): Operation =>
  op('write', span, { value, ...more });
const read = (found: string | undefined, span: [number, number]): Operation =>
  op('read', span, { found: found === undefined ? [] : [found] });

describe('the register checker', () => {
  const written = [write('a', [0, 1]), write('b', [2, 3])];

  it('accepts a read of the latest value or of a concurrent write', () => {
    expect(checkRead(read('b', [4, 5]), written)).to.equal('fine');
    expect(checkRead(read('a', [2, 5]), written)).to.equal('fine');
    expect(checkRead(read('b', [1, 2]), written)).to.equal('fine');
    expect(checkRead(read(undefined, [0, 5]), written)).to.equal('fine');
  });

  it('reports a read as stale if it returns a value that was already overwritten', () => {
    expect(checkRead(read('a', [4, 5]), written)).to.equal('stale');
  });

  it('reports a read as stale if it returns nil after an acknowledged write', () => {
    expect(checkRead(read(undefined, [4, 5]), written)).to.equal('stale');
  });

  it('reports a read as wrong if its value was never written, was rejected or was written later', () => {
    const refused = write('c', [4, 5], { outcome: 'refused' });
    expect(checkRead(read('x', [4, 5]), written)).to.equal('wrong');
    expect(checkRead(read('c', [6, 7]), [...written, refused])).to.equal('wrong');
    expect(checkRead(read('b', [0, 1]), written)).to.equal('wrong');
  });

  it('allows an uncertain write to become visible at any later time', () => {
    const doubtful = write('c', [0, 1], { outcome: 'uncertain' });
    expect(checkRead(read('c', [8, 9]), [...written, doubtful])).to.equal('fine');
    expect(checkRead(read('b', [8, 9]), [...written, doubtful])).to.equal('fine');
  });

  it('expects nil between a delete and the next write', () => {
    const deleted = [...written, op('delete', [4, 5])];
    expect(checkRead(read(undefined, [6, 7]), deleted)).to.equal('fine');
    expect(checkRead(read('b', [6, 7]), deleted)).to.equal('stale');
    const again = [...deleted, write('c', [6, 7])];
    expect(checkRead(read(undefined, [8, 9]), again)).to.equal('stale');
  });
});

describe('counter bounds', () => {
  it('require every acknowledged increment and allow every uncertain one', () => {
    const increments = (['ok', 'ok', 'uncertain', 'refused'] as const).map((outcome) =>
      op('increment', [0, 1], { outcome }),
    );
    expect(counterBounds(increments)).to.deep.equal([2, 3]);
  });
});
