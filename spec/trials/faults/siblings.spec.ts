import { expect } from 'chai';
import { judgeCart } from './cart.ts';
import type { Operation, Outcome } from './history.ts';
import { inventedValues, lostValues } from './siblings.ts';

function put(value: string, seen: readonly string[], outcome: Outcome = 'ok'): Operation {
  const about = { node: 0, action: 'write', key: 'siblings:1', atMs: 0, endMs: 1 } as const;
  return { ...about, value, seen, outcome };
}

describe('the sibling checker', () => {
  it('accepts a missing value if a later write observed and superseded it', () => {
    const writes = [put('a', []), put('b', ['a']), put('c', []), put('d', ['b', 'c'])];
    expect(lostValues(['d'], writes)).to.deep.equal([]);
    expect(lostValues(['a', 'd'], writes)).to.deep.equal([]);
  });

  it('reports a missing value as lost if no surviving write supersedes it', () => {
    const writes = [put('a', []), put('b', []), put('c', ['a'])];
    expect(lostValues(['c'], writes)).to.deep.equal(['b']);
    expect(lostValues([], writes)).to.deep.equal(['a', 'b', 'c']);
  });

  it('lets a surviving uncertain write supersede a value, but never a rejected write', () => {
    const doubtful = [put('a', []), put('b', ['a'], 'uncertain')];
    expect(lostValues(['b'], doubtful)).to.deep.equal([]);
    expect(lostValues([], doubtful)).to.deep.equal(['a']);
    const refused = [put('a', []), put('b', ['a'], 'refused')];
    expect(lostValues(['b'], refused)).to.deep.equal(['a']);
  });

  it('reports a value that was never written or whose write was rejected', () => {
    const writes = [put('a', []), put('b', [], 'refused'), put('c', [], 'uncertain')];
    expect(inventedValues(['a', 'b', 'c', 'd'], writes)).to.deep.equal(['b', 'd']);
  });
});

describe('the cart checker', () => {
  it('reports a missing item as lost if no client removed it', () => {
    const writes = [put('milk', []), put('beer', []), put('milk beer tea', ['milk', 'beer'])];
    expect(judgeCart(['milk beer tea'], writes).lost).to.deep.equal([]);
    expect(judgeCart(['milk tea'], writes).lost).to.deep.equal(['beer']);
  });

  it('allows a removed item to disappear or to reappear through a sibling', () => {
    const writes = [
      put('milk tea', []),
      put('tea', ['milk tea']),
      put('milk tea egg', ['milk tea']),
    ];
    expect(judgeCart(['tea'], writes)).to.deep.equal({ lost: ['egg'], back: [] });
    expect(judgeCart(['tea', 'milk tea egg'], writes)).to.deep.equal({ lost: [], back: ['milk'] });
  });
});
