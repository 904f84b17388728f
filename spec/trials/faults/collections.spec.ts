import { expect } from 'chai';
import { checkQueue, checkSession, checkSet, sessionMs } from './collections.ts';
import type { Operation } from './history.ts';

const about = { node: 0, key: 'k', outcome: 'ok' } as const;

function added(value: string, more: Partial<Operation> = {}): Operation {
  return { ...about, action: 'write', value, atMs: 0, endMs: 1, ...more };
}

function removed(item: string, more: Partial<Operation> = {}): Operation {
  return { ...added('', more), seen: [item] };
}

function read(found: readonly string[], atMs: number): Operation {
  return { ...about, action: 'read', found, atMs, endMs: atMs + 1 };
}

describe('the set checker', () => {
  it('reports a missing member as lost if it was acknowledged and never removed', () => {
    const changes = [added('a'), added('b'), added('c', { outcome: 'uncertain' }), removed('b')];
    expect(checkSet([], changes).lost).to.deep.equal(['a']);
    expect(checkSet(['a'], changes).lost).to.deep.equal([]);
  });

  it('reports a removed member that reappears, unless its SADD was uncertain', () => {
    const inDoubt = added('c', { outcome: 'uncertain' });
    const changes = [added('a'), added('b'), inDoubt, removed('a'), removed('c')];
    expect(checkSet(['a', 'b', 'c'], changes).back).to.deep.equal(['a']);
  });

  it('reports a member that was never added or whose SADD was rejected', () => {
    const changes = [added('a'), added('b', { outcome: 'refused' })];
    expect(checkSet(['a', 'b', 'z'], changes).invented).to.deep.equal(['b', 'z']);
  });
});

describe('the queue checker', () => {
  const taken = (...found: readonly string[]): Operation => ({
    ...about,
    action: 'delete',
    found,
    atMs: 2,
    endMs: 3,
  });
  const inDoubt: Operation = { ...taken(), outcome: 'uncertain' };

  it('reports an item as lost if it is neither queued nor delivered', () => {
    const changes = [added('a'), added('b'), added('c', { outcome: 'uncertain' }), taken('b')];
    expect(checkQueue([], changes).lost).to.deep.equal(['a']);
    expect(checkQueue(['a'], changes).lost).to.deep.equal([]);
    expect(checkQueue([], [...changes, inDoubt]).lost).to.deep.equal([]);
  });

  it('reports items that were delivered more than twice or never pushed', () => {
    const twice = [added('a'), taken('a'), taken('a')];
    expect(checkQueue([], twice).repeated).to.deep.equal([]);
    expect(checkQueue([], [...twice, taken('a')]).repeated).to.deep.equal(['a']);
    expect(checkQueue(['z'], [taken('y')]).invented).to.deep.equal(['z', 'y']);
  });
});

describe('the session checker', () => {
  it('reports a session that outlives the TTL of its last refresh', () => {
    const refreshes = [added('a'), added('b', { atMs: 1000, endMs: 1001 })];
    expect(checkSession(read(['b'], sessionMs + 1500), refreshes)).to.equal('fine');
    expect(checkSession(read(['b'], sessionMs + 2500), refreshes)).to.equal('outlived');
    expect(checkSession(read([], sessionMs + 2500), refreshes)).to.equal('fine');
  });

  it('reports a read as stale if it lacks a recently written field', () => {
    expect(checkSession(read(['b'], 100), [added('a'), added('b')])).to.equal('stale');
    expect(checkSession(read(['a'], 100), [added('a')])).to.equal('fine');
    expect(checkSession(read([], sessionMs), [added('a')])).to.equal('fine');
  });
});
