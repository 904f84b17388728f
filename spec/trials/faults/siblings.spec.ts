import { expect } from 'chai';
import { checkCart } from './cart.ts';
import type { Operation, Outcome } from './history.ts';
import { findLostValues, findPhantomValues } from './siblings.ts';

function put(value: string, seen: readonly string[], outcome: Outcome = 'ok'): Operation {
  const about = { node: 0, action: 'write', key: 'siblings:1', atMs: 0, endMs: 1 } as const;
  return { ...about, value, seen, outcome };
}

describe('the sibling checker', () => {
  it('accepts a missing value if a later write observed and superseded it', () => {
    const writes = [put('a', []), put('b', ['a']), put('c', []), put('d', ['b', 'c'])];
    expect(findLostValues(['d'], writes)).to.deep.equal([]);
    expect(findLostValues(['a', 'd'], writes)).to.deep.equal([]);
  });

  it('reports a missing value as lost if no surviving write supersedes it', () => {
    const writes = [put('a', []), put('b', []), put('c', ['a'])];
    expect(findLostValues(['c'], writes)).to.deep.equal(['b']);
    expect(findLostValues([], writes)).to.deep.equal(['a', 'b', 'c']);
  });

  it('lets a surviving uncertain write supersede a value, but never a rejected write', () => {
    const doubtful = [put('a', []), put('b', ['a'], 'uncertain')];
    expect(findLostValues(['b'], doubtful)).to.deep.equal([]);
    expect(findLostValues([], doubtful)).to.deep.equal(['a']);
    const refused = [put('a', []), put('b', ['a'], 'refused')];
    expect(findLostValues(['b'], refused)).to.deep.equal(['a']);
  });

  it('reports a value that was never written or whose write was rejected', () => {
    const writes = [put('a', []), put('b', [], 'refused'), put('c', [], 'uncertain')];
    expect(findPhantomValues(['a', 'b', 'c', 'd'], writes)).to.deep.equal(['b', 'd']);
  });
});

describe('the cart checker', () => {
  it('reports a missing item as lost if no client removed it', () => {
    const writes = [put('milk', []), put('beer', []), put('milk beer tea', ['milk', 'beer'])];
    expect(checkCart(['milk beer tea'], writes).lost).to.deep.equal([]);
    expect(checkCart(['milk tea'], writes).lost).to.deep.equal(['beer']);
  });

  it('allows a removed item to disappear or to reappear through a sibling', () => {
    const writes = [
      put('milk tea', []),
      put('tea', ['milk tea']),
      put('milk tea egg', ['milk tea']),
    ];
    expect(checkCart(['tea'], writes)).to.deep.equal({ lost: ['egg'], back: [] });
    expect(checkCart(['tea', 'milk tea egg'], writes)).to.deep.equal({ lost: [], back: ['milk'] });
  });
});
