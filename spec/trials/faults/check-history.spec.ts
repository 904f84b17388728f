import { expect } from 'chai';
import { checkHistory } from './check-history.ts';
import type { Operation } from './history.ts';
import { longestOutage } from './outages.ts';

const acked = { node: 0, outcome: 'ok' } as const;

function written(key: string, value: string): Operation {
  return { ...acked, action: 'write', key, value, seen: [], atMs: 0, endMs: 1 };
}

function lastRead(key: string, ...found: readonly string[]): Operation {
  return { ...acked, action: 'read', key, found, atMs: 10, endMs: 11 };
}

describe('the history checker', () => {
  it('checks each key against the rules of its workload', () => {
    const keys = ['once:1', 'register:1', 'siblings:1', 'cart:1'];
    const history = keys.map((key) => written(key, 'a'));
    const intact = checkHistory(
      history,
      keys.map((key) => lastRead(key, 'a')),
    );
    expect(intact).to.include({ acknowledged: 4, stale: 0 });
    expect([intact.lost, intact.wrong]).to.deep.equal([[], []]);
    const empty = checkHistory(
      history,
      keys.map((key) => lastRead(key)),
    );
    expect(empty.lost).to.have.length(4);
  });

  it('distinguishes a temporarily stale read from a lost write', () => {
    const missed = { ...lastRead('once:1'), atMs: 2, endMs: 3 };
    const found = checkHistory([written('once:1', 'a'), missed], [lastRead('once:1', 'a')]);
    expect(found.stale).to.equal(1);
    expect([found.lost, found.wrong]).to.deep.equal([[], []]);
  });

  it('ignores a delete that found no key', () => {
    const idle = {
      ...written('once:1', 'a'),
      action: 'delete',
      found: [],
      atMs: 2,
      endMs: 3,
    } as const;
    expect(
      checkHistory([written('once:1', 'a'), idle], [lastRead('once:1', 'a')]).lost,
    ).to.deep.equal([]);
  });

  it('reports a counter whose final value is out of bounds', () => {
    const increment = {
      ...acked,
      action: 'increment',
      key: 'counter:1',
      atMs: 0,
      endMs: 1,
    } as const;
    expect(checkHistory([increment], [lastRead('counter:1', '1')])).to.deep.include({
      lost: [],
      wrong: [],
    });
    expect(checkHistory([increment], [lastRead('counter:1', '0')]).lost).to.have.length(1);
    expect(checkHistory([increment], [lastRead('counter:1', '2')]).wrong).to.have.length(1);
  });

  it('reports bank accounts whose total balance has changed', () => {
    const history = [written('bank:1', 'a'), lastRead('bank:1', '-3', '0', '3')];
    const found = checkHistory(history, [lastRead('bank:1', '-3', '1', '3')]);
    expect(found.lost).to.have.length(1);
    expect(checkHistory([lastRead('bank:1', '-3', '0')], []).miscounted).to.have.length(1);
  });
});

describe('outage measurement', () => {
  const request = (atMs: number, waitedMs: number, more = {}): Operation => ({
    ...lastRead('once:1', 'a'),
    ...{ atMs, endMs: atMs + waitedMs, ...more },
  });

  it('measures from the first failed or late request to the next timely reply', () => {
    const failed = { outcome: 'uncertain' };
    const requests = [
      request(0, 1),
      request(10, 1, failed),
      request(20, 300),
      request(30, 1),
      request(40, 1),
    ];
    expect(longestOutage(requests)).to.equal(20);
    expect(longestOutage([request(0, 1), request(10, 1)])).to.equal(0);
  });

  it('does not end the outage of one node when another node replies', () => {
    const requests = [request(0, 400), request(10, 1, { node: 1 }), request(90, 1)];
    expect(longestOutage(requests)).to.equal(90);
  });
});
