import { expect } from 'chai';
import type { AppendOperation, AppendTransaction } from './append-history.ts';
import { checkAppendHistory } from './append-history.ts';

function transaction(id: number, operations: AppendOperation[], more = {}): AppendTransaction {
  return { id, operations, startMs: 0, endMs: 1, outcome: 'acknowledged', follows: [], ...more };
}

describe('checkAppendHistory', () => {
  const lists = new Map([
    ['a', [1]],
    ['b', [2]],
  ]);
  const [appendA, appendB] = [
    { key: 'a', value: 1 },
    { key: 'b', value: 2 },
  ];
  const unread = (key: string) => ({ key, seen: [] });
  const check = (...history: AppendTransaction[]) => checkAppendHistory(history, lists).join();

  it('accepts a serial history, and an unknown outcome that left nothing', () => {
    const lost = transaction(3, [{ key: 'a', value: 3 }], { outcome: 'unknown' });
    const second = transaction(2, [{ key: 'a', seen: [1] }, appendB]);
    expect(check(transaction(1, [appendA, unread('b')]), second, lost)).to.equal('');
  });

  it('finds write skew', () => {
    expect(
      check(transaction(1, [appendA, unread('b')]), transaction(2, [appendB, unread('a')])),
    ).to.equal('dependency cycle: T1 -rw b-> T2 -rw a-> T1');
  });

  it('finds a read that misses an earlier write', () => {
    const write = transaction(1, [appendA]);
    expect(check(write, transaction(2, [unread('a')], { startMs: 2 }))).to.include('-time->');
    expect(check(write, transaction(2, [unread('a')], { follows: [write] }))).to.include(
      'pipeline',
    );
  });

  it('finds lost, refused and partial appends, and wrong positions and reads', () => {
    const missing = { key: 'a', value: 3 };
    expect(check(transaction(1, [missing]))).to.include('acknowledged');
    expect(check(transaction(1, [appendA], { outcome: 'refused' }))).to.include('refused');
    expect(check(transaction(1, [missing, appendB], { outcome: 'unknown' }))).to.include('0,1');
    expect(check(transaction(1, [{ ...appendA, length: 2 }]))).to.include('position 2');
    expect(check(transaction(1, [{ key: 'a', seen: [3] }]))).to.include('read 3');
  });
});
